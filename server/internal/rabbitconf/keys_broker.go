package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// brokerRules are the keys for users, limits, queues and definitions.
var brokerRules = []rule{
	{"default_user", setting("default-user")},
	{"default_pass", setting("default-pass")},
	{"default_vhost", setting("default-vhost")},
	{"default_permissions.configure", setting("default-configure")},
	{"default_permissions.write", setting("default-write")},
	{"default_permissions.read", setting("default-read")},
	{"default_user_tags.*", members("default-tags")},
	{"loopback_users.*", members("loopback-users")},
	{"credential_validator.validation_backend", setPasswordPattern},
	{"credential_validator.min_length credential_validator.regexp", usedBy("credential_validator.validation_backend")},
	{"password_hashing_module", only("rabbit_password_hashing_sha256",
		"FireMQ hashes new passwords with SHA-256; give each imported password_hash its hashing_algorithm")},

	{"heartbeat", setting("heartbeat")},
	{"frame_max", setFrameMax},
	{"max_message_size", setting("max-message-size")},
	{"channel_max max_channels_per_connection", mapping{flag: "channel-max", aliases: spellings{"0": "65535"}}.apply},
	{"handshake_timeout", mapping{flag: "handshake-timeout", unit: "ms", aliases: spellings{"infinity": "10m"}}.apply},
	{"consumer_timeout", setConsumerTimeout},
	{"connection_max max_connections", mapping{flag: "max-connections", aliases: spellings{"infinity": "0"}}.apply},
	{"ranch_connection_max", unless("connection_max", unless("max_connections", limit("max-connections")))},
	{"channel_tx_message_max", limit("max-tx-messages")},
	{"consumer_disconnected_timeout", always(Irrelevant, "the consumers of a node that loses its leader are disconnected at once")},
	{"channel_interceptor.priorities.* channel_interceptor_priorities.*", always(Irrelevant, "FireMQ runs no channel interceptors")},
	{"vhost_max", limit("max-vhosts")},
	{"cluster_queue_limit", limit("max-queues")},
	{"cluster_exchange_limit", limit("max-exchanges")},
	{"channel_max_per_node", limit("max-channels")},
	{"consumer_max_per_channel", limit("max-consumers")},
	{"runtime_parameters.limits.shovel", always(Refused, "FireMQ does not limit the number of shovels; restrict the policymaker tag")},
	// Released versions start with these limits, so a refusal would stop an upgrade.
	{"runtime_parameters.limits.$category", always(Irrelevant, "FireMQ does not limit federation upstreams or other parameters; restrict the policymaker tag")},
	{"session_max_per_connection link_max_per_session", always(Irrelevant, "--channel-max limits sessions, and each has up to 1,024 links")},

	{"vm_memory_high_watermark.absolute", setting("memory-limit")},
	{"vm_memory_high_watermark.relative " + totalMemory, unless("vm_memory_high_watermark.absolute", setRelativeMemory)},
	{"disk_free_limit.absolute", setting("disk-free-limit")},
	{"disk_free_limit.relative", unless("disk_free_limit.absolute", setRelativeDisk)},
	{"vm_memory_calculation_strategy", matching("rss", "FireMQ measures resident memory")},

	{"default_queue_type", mapping{flag: "default-queue-type", aliases: spellings{
		"rabbit_classic_queue": "classic", "rabbit_quorum_queue": "quorum", "rabbit_stream_queue": "stream",
	}}.apply},
	{"quorum_queue.property_equivalence.relaxed_checks_on_redeclaration quorum_relaxed_checks_on_redeclaration", setting("relaxed-redeclare")},
	{`queue_types.classic.enabled queue_types.quorum.enabled queue_types.stream.enabled exchange_types.local_random.enabled
		classic_queues_enabled quorum_queues_enabled stream_queues_enabled local_random_exchange_enabled`,
		only("true", "FireMQ cannot disable a type; restrict the configure permission and declare the objects in definitions")},
	{"deprecated_features.permit.transient_nonexcl_queues permit_deprecated_features.transient_nonexcl_queues",
		only("true", "FireMQ always permits non-durable queues; restrict the configure permission")},
	{"deprecated_features.permit.$name permit_deprecated_features.$name", matching("true", "FireMQ has no switches for deprecated features")},
	{"message_interceptors.* incoming_message_interceptors.*", always(Irrelevant, "FireMQ adds no timestamp or node header; set them in the publisher")},
	{"default_consumer_prefetch.*", matching("0", "consumers have no prefetch limit until they set one with basic.qos")},

	{"load_definitions management.load_definitions definitions.local.path definitions.local_path", setImport},
	{"definitions.import_backend", checkImportBackend},
	{"definitions.skip_if_unchanged", setting("import-if-changed")},
	{"definitions.hashing.algorithm definitions.hashing_algorithm", matching("sha256", "FireMQ compares definitions with SHA-256")},
	{"definitions.https.url definitions.url definitions.tls.* definitions.ssl_options.*", always(Irrelevant, "FireMQ imports only local files")},

	{`raft.data_dir ra.data_dir ra.wal_data_dir stream.data_dir osiris.data_dir mnesia.dir data_dir
		RABBITMQ_QUORUM_DIR RABBITMQ_STREAM_DIR`, requireDataDirectory},
	{"RABBITMQ_MNESIA_BASE RABBITMQ_MNESIA_DIR", reportDataVariable},
	{"prevent_startup_if_node_was_reset", only("false", "FireMQ starts with an empty data directory; have the service manager require its volume")},

	{"cluster_name", setting("cluster-name")},
	{"product.name product_name", setting("product")},
	{"log.console.level", logLevel.apply},
	{"log.default.level log.file.level log.categories.default.level", unless("log.console.level", logLevel.apply)},
	{"log.console.formatter", mapping{flag: "log-format", aliases: spellings{"plaintext": "text"}}.apply},
	{"log.console log.console.enabled", matching("true", standardError)},
	{"log.file log.file.file", matching("false", standardError)},
	{"RABBITMQ_LOG_BASE", always(Irrelevant, standardError+"; only rabbitmq-server -detached writes a log file there")},
	{"log.* syslog.* lager.* log_levels.* log_root summarize_process_state_when_logged",
		always(Irrelevant, standardError+"; see --log-level and --log-format")},
}

const (
	standardError = "FireMQ always logs to standard error"
	totalMemory   = "total_memory_available_override_value"
)

var logLevel = mapping{flag: "log-level", aliases: spellings{
	"notice": "info", "critical": "error", "alert": "error", "emergency": "error", "none": "off",
}}

// limit sets a count for which FireMQ's 0 means no limit.
func limit(flag string) action {
	return func(l *loader, e entry) verdict {
		if e.value == "0" {
			return refuse("the least limit is 1; use infinity for none")
		}
		return mapping{flag: flag, aliases: spellings{"infinity": "0"}}.apply(l, e)
	}
}

// members applies "family.NAME = true". As in RabbitMQ, the first key replaces the default list.
func members(flag string) action {
	return func(l *loader, e entry) verdict {
		_, name, _ := strings.Cut(e.key, ".")
		switch {
		case name == "" && e.value == "none":
			l.set(flag, "", e)
		case name != "" && e.value == "true":
			return appliedUnless(l.addItem(flag, strings.ReplaceAll(name, `\.`, "."), e))
		case name != "" && e.value == "false":
			l.set(flag, l.Settings[flag].Text, e)
		default:
			return refuse(`expected "KEY.NAME = true", "KEY.NAME = false" or "KEY = none"`)
		}
		return applied
	}
}

func setPasswordPattern(l *loader, e entry) verdict {
	var expr string
	switch strings.TrimPrefix(e.value, "rabbit_credential_validator_") {
	case "accept_everything":
		return verdict{Satisfied, "FireMQ accepts any password by default"}
	case "min_password_length":
		expr = "(?s)^.{" + cmp.Or(l.value("credential_validator.min_length"), "5") + ",}"
	case "password_regexp":
		expr = l.value("credential_validator.regexp")
	}
	if expr == "" {
		return refuse("use rabbit_credential_validator_min_password_length, or rabbit_credential_validator_password_regexp with credential_validator.regexp")
	}
	l.set("password-pattern", expr, e)
	return applied
}

var byteSize = regexp.MustCompile(`(?i)^(\d{1,15})([KMG]B)?$`)

// parseByteSize reads the schema type bytesize. Unlike in memory and disk limits, its KB is 1024.
func parseByteSize(text string) (n int64, ok bool) {
	m := byteSize.FindStringSubmatch(text)
	if m == nil {
		return 0, false
	}
	n, _ = strconv.ParseInt(m[1], 10, 64)
	shift := map[string]int{"KB": 10, "MB": 20, "GB": 30}[strings.ToUpper(m[2])]
	return n << shift, n <= math.MaxInt64>>shift
}

func setFrameMax(l *loader, e entry) verdict {
	if n, ok := parseByteSize(e.value); ok {
		e.value = strconv.FormatInt(n, 10)
	}
	return setting("amqp-frame-max")(l, e)
}

// shareOfMemory parses a fraction, and returns it with the total memory in bytes, which is 0 if unknown.
func (l *loader) shareOfMemory(text string) (fraction, total float64, _ error) {
	fraction, err := strconv.ParseFloat(text, 64)
	if err != nil || !(fraction >= 0 && fraction <= 1000) {
		return 0, 0, errors.New("expected a fraction such as 0.6")
	}
	if l.value(totalMemory) == "" {
		return fraction, float64(l.TotalMemory()), nil
	}
	bytes, err := l.ParseSize(l.value(totalMemory))
	return fraction, float64(bytes), err
}

func setRelativeMemory(l *loader, e entry) verdict {
	fraction, total, err := l.shareOfMemory(cmp.Or(l.value("vm_memory_high_watermark.relative"), "0.6"))
	switch {
	case err != nil:
		return refuse("%v", err)
	case l.value(totalMemory) != "":
		l.set("memory-limit", fmt.Sprintf("%.0f", fraction*total), e)
	default:
		l.set("memory-limit", fmt.Sprintf("%.0f%%", math.Round(100*fraction)), e)
	}
	return applied
}

func setRelativeDisk(l *loader, e entry) verdict {
	fraction, total, err := l.shareOfMemory(e.value)
	switch {
	case err != nil:
		return refuse("%v", err)
	case total == 0:
		return refuse("total memory is unknown; use disk_free_limit.absolute")
	}
	l.set("disk-free-limit", fmt.Sprintf("%.0f", fraction*total), e)
	return applied
}

func setImport(l *loader, e entry) verdict {
	if e.value == "none" {
		return verdict{Satisfied, "FireMQ imports nothing by default"}
	}
	return setting("import")(l, e)
}

func checkImportBackend(_ *loader, e entry) verdict {
	if e.value != "local" && !strings.HasSuffix(e.value, "local_filesystem") {
		// Without the definitions' users, the broker would create guest.
		return refuse("only local_filesystem is supported; download the definitions and name the file in definitions.local.path")
	}
	return verdict{Satisfied, "FireMQ imports local files"}
}

var atom = regexp.MustCompile(`^[a-z][A-Za-z0-9_@]*$`)

// setConsumerTimeout follows RabbitMQ, where any atom, such as undefined or false, disables the timeout.
func setConsumerTimeout(l *loader, e entry) verdict {
	m := mapping{flag: "consumer-timeout", unit: "ms"}
	if atom.MatchString(e.value) {
		m.aliases = spellings{e.value: "0"}
	}
	return m.apply(l, e)
}
