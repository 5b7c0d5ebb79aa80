package rabbitconf

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/listeners"
	"github.com/firemq/firemq/internal/plugins"
)

// pluginKey starts the key of each enabled plugin.
const pluginKey = plugins.KeyPrefix

// pluginRules are the enabled plugins, and the keys of plugins apart from listeners and logins.
var pluginRules = []rule{
	{enabled("rabbitmq_event_exchange"), setting("event-exchange")},
	{enabled("rabbitmq_trust_store"), always(Refused, "FireMQ has no list of trusted client certificates; "+
		"issue them from a CA and name it in ssl_options.cacertfile")},
	{enabled("autocluster", "rabbitmq_clusterer"), requireStaticNodes},
	{enabled("rabbitmq_peer_discovery_aws", "rabbitmq_peer_discovery_common", "rabbitmq_peer_discovery_consul",
		"rabbitmq_peer_discovery_etcd", "rabbitmq_peer_discovery_k8s", "rabbitmq_aws"), always(Satisfied, "it has no effect without "+backendKey)},
	{enabled("rabbitmq_recent_history_exchange", "rabbitmq_sharding"),
		always(Irrelevant, "FireMQ refuses to declare this plugin's exchanges; use a stream or x-consistent-hash")},
	{enabled("rabbitmq_tracing") + " tracing.*", always(Irrelevant, "FireMQ writes no trace files; consume amq.rabbitmq.trace")},
	{enabled("rabbitmq_top", "rabbitmq_web_mqtt_examples", "rabbitmq_web_stomp_examples") + " web_mqtt_examples.* web_stomp_examples.*",
		always(Irrelevant, "FireMQ does not have this plugin's pages")},
	{enabled(slices.Concat(plugins.BuiltIn, plugins.Libraries)...), describeBuiltIn},
	// An authentication plugin has no effect until a key selects it, and that key is refused.
	{pluginKey + "*", func(*loader, entry) verdict { return unsupportedPlugin }},

	{"management.path_prefix", setting("path-prefix")},
	{"management.cors.allow_origins.* management.cors_allow_origins.*", allowOrigin("cors-origins")},
	{"management.cors.max_age management.cors_max_age", matching("1800", "browsers keep a CORS preflight for 30 minutes")},
	{"management.hsts.policy management.strict_transport_security", setting("hsts")},
	{`management.csp.policy management.content_security_policy management.headers.content_type_options
		management.headers.frame_options management.headers.xss_protection management.headers.referrer_policy`, always(Irrelevant, "the UI sends its own strict security headers")},
	{"management.restrictions.operator_policy_changes.disabled", setting("lock-operator-policies")},
	{"management.restrictions.quorum_queue_replica_operations.disabled", always(Satisfied, "queues have no replicas of their own to change")},
	{"management.require_auth_for_api_reference", always(Satisfied, "FireMQ serves no API reference")},
	{"management.credential_encryption_secret", always(Irrelevant, "the UI keeps a login in the browser tab's session storage, without encryption")},
	{"management.definitions.require_json_extension management.require_definition_json_extension",
		matching("false", "FireMQ validates the content of uploaded definitions, whatever the file's name")},
	{"management.http.hide_allow_header management.hide_http_allow_header", matching("false", "a response with the status 405 lists the allowed methods")},
	{"management.login_session_timeout", mapping{flag: "login-session-timeout", unit: "m"}.apply},
	{"management.http_log_dir http_dispatch.access_log_dir web_dispatch.access_log_dir", always(Irrelevant, "FireMQ logs changes and refused requests to standard error")},
	{`management.disable_stats management.disable_management_stats management.enable_queue_totals management.rates_mode
		management.sample_retention_policies.* management.db_cache_multiplier management.management_db_cache_multiplier
		management.delegate_count management.process_stats_gc_timeout management.stats_event_max_backlog management_agent.*
		collect_statistics collect_statistics_interval track_auth_attempt_source`, always(Irrelevant, "FireMQ always collects its own statistics")},
	{httpOptions("management.tcp", "management.listener.server", "prometheus.tcp") + ` management.listener.cowboy_opts.*
		management.http.max_body_size management.max_http_body_size management.publish_timeout`, always(Irrelevant, ownHTTP)},

	{"prometheus.return_per_object_metrics", setting("metrics-per-object")},
	{"prometheus.authentication.enabled", mapping{flag: "metrics-auth", aliases: spellings{"true": "all", "false": "management"}}.apply},
	{"prometheus.path", matching("/metrics", "FireMQ serves metrics at /metrics")},
	{"prometheus.filter_aggregated_queue_metrics_pattern", always(Irrelevant, "the totals include all queues")},

	{"mqtt.vhost", setting("mqtt-vhost")},
	{"mqtt.exchange", setting("mqtt-exchange")},
	{"mqtt.prefetch", setting("mqtt-prefetch")},
	{"mqtt.ssl_cert_login", setting("mqtt-certificate-login")},
	// FireMQ's 0 is no limit, and less than a second keeps no session.
	{mqttExpiry, mapping{flag: "mqtt-max-session-expiry", aliases: spellings{"infinity": "0", "0": "1ms"}}.apply},
	{"mqtt.subscription_ttl", unless(mqttExpiry,
		mapping{flag: "mqtt-max-session-expiry", unit: "ms", aliases: spellings{"infinity": "0", "undefined": "0", "0": "1ms"}}.apply)},
	{"mqtt.durable_queue_type", always(Satisfied, "FireMQ stores the QoS 1 messages of persistent sessions, and a cluster replicates them")},
	{"mqtt.retained_message_store", checkRetainedStore},
	{"mqtt.retained_message_store.max_size_bytes mqtt.retained_message_store_max_size_bytes",
		mapping{flag: "mqtt-max-retained", aliases: spellings{"infinity": "64GiB"}}.apply},
	{"mqtt.retained_message_store.max_messages mqtt.retained_message_store_max_messages",
		mapping{flag: "mqtt-max-retained-messages", aliases: spellings{"infinity": "0"}}.apply},
	{"mqtt.max_connections", limit("max-mqtt-connections")},
	{"mqtt.sparkplug", only("false", "FireMQ keeps Sparkplug topics intact, but their routing keys do not start with spBv1___0; change the AMQP bindings")},
	{"mqtt.ignore_colons_in_username", only("false", "FireMQ reads the text before the last colon as the vhost; prefix such names with it")},
	{"mqtt.ssl_cert_client_id_from", always(Refused, "FireMQ does not compare client IDs with certificates; use {username} in topic permissions")},
	{"mqtt.ssl_cert_login_san_type mqtt.ssl_cert_login_san_index", usedBy("mqtt.ssl_cert_client_id_from")},
	{"mqtt.message_interceptors.*", only("false", "FireMQ does not add the client ID to messages; put it in the topic, and use {client_id} in topic permissions")},
	{"mqtt.disconnect_on_unauthorized", matching("true", "FireMQ disconnects a client that publishes without permission")},
	{"mqtt.topic_alias_maximum", matching("16", "FireMQ allows 16 topic aliases")},
	{"mqtt.retained_message_store_dets_sync_interval mqtt.mailbox_soft_limit", always(Irrelevant, ownEngine)},

	{"stomp.default_vhost", setting("stomp-vhost")},
	{"stomp.ssl_cert_login", setting("stomp-certificate-login")},
	{"stomp.default_topic_exchange", only("amq.topic", "/topic always uses amq.topic; use the destination /exchange/NAME/KEY")},
	{"stomp.default_nack_requeue", only("true", "a NACK requeues by default; send requeue:false with it")},
	{"stomp.hide_server_info", matching("false", "CONNECTED always has a server header")},
	{"stomp.trailing_lf", always(Irrelevant, "STOMP clients must accept frames with and without a final newline")},

	{"mqtt.login_timeout stomp.login_timeout", always(Irrelevant, "handshake_timeout applies to all protocols")},
	{`mqtt.max_packet_size_authenticated mqtt.max_packet_size_unauthenticated stomp.max_frame_size stomp.max_frame_size_unauthenticated
		web_mqtt.ws_opts.max_frame_size web_stomp.ws_opts.max_frame_size`, always(Irrelevant, "max_message_size applies to all protocols")},
	{"web_mqtt.max_connections web_stomp.max_connections", only("infinity", "FireMQ has no limit per listener; use connection_max or a vhost limit")},
	{"web_mqtt.allow_origins.*", allowOrigin("web-mqtt-origins")},
	{"web_stomp.allow_origins.*", allowOrigin("web-stomp-origins")},
	{below("web_mqtt web_stomp", "hsts.policy strict_transport_security"),
		always(Irrelevant, "only the management listener sends this header, which covers all ports of its host")},
	{"web_mqtt.ws_path web_stomp.ws_path", always(Satisfied, "FireMQ accepts WebSockets on every path")},
	{"web_stomp.ws_frame", matching("text", "FireMQ sends valid UTF-8 as text and other frames as binary")},
	{`web_mqtt.cowboy_opts.* web_mqtt.ws_opts.* web_mqtt.cowboy_ws_opts.* web_mqtt.use_file_handle_cache
		web_stomp.cowboy_opts.* web_stomp.ws_opts.* web_stomp.cowboy_ws_opts.* web_stomp.use_file_handle_cache`, always(Irrelevant, ownHTTP)},

	{"auth_mechanism_ssl.name_from", always(Irrelevant, "RabbitMQ does not read it either; use ssl_cert_login_from")},

	{"stream.advertised_host", unlessUndefined(setting("stream-host"))},
	{"stream.advertised_port", unlessUndefined(setting("stream-port"))},
	{"stream.advertised_tls_host", unlessUndefined(setting("stream-tls-host"))},
	{"stream.advertised_tls_port", unlessUndefined(setting("stream-tls-port"))},
	{"stream.frame_max", mapping{flag: "stream-frame-max", aliases: spellings{"0": "512MiB"}}.apply},
	{"stream.max_connections", limit("max-stream-connections")},
	{"stream.initial_frame_max stream.max_super_stream_partitions stream.max_uncompressed_sub_entry_batch_size",
		always(Irrelevant, "FireMQ has a fixed limit")},
	{"stream.heartbeat", always(Irrelevant, "heartbeat applies to all protocols")},
	{"stream.ssl_cert_login", always(Satisfied, "stream clients log in with a certificate if auth_mechanisms lists EXTERNAL")},
	{"stream.initial_credits stream.credits_required_for_unblocking", always(Irrelevant, ownEngine)},

	{"event_exchange.vhost", checkEventVHost},
	{"event_exchange.protocol", only("amqp_0_9_1", "FireMQ publishes events with AMQP 0-9-1 headers")},
	{shovelsKey + ".*", addShovel},
	{"shovel.operating_mode", only("standard", "FireMQ runs all shovels on the leader")},
	{"shovel.topology.predeclared", only("false", "static shovels do not need it; set src-predeclared and dest-predeclared on each dynamic shovel")},
	{"shovel.defaults.*", always(Irrelevant, "RabbitMQ 4.2 does not apply it either; set the key in each shovel")},
	{"shovel.delete_after_duration_floor", always(Irrelevant, "src-delete-after-duration has no minimum")},
	{"shovel.local.max_credit shovel.max_local_shovel_credit", always(Irrelevant, "each shovel has its own prefetch count")},
	{"federation.* exchange_federation.* queue_federation.* federation_common.*",
		always(Irrelevant, "FireMQ's federation links have fixed timeouts and no process groups")},
}

const (
	mqttExpiry = "mqtt.max_session_expiry_interval_seconds"
	ownHTTP    = "FireMQ has fixed HTTP limits and timeouts"
)

var unsupportedPlugin = verdict{Irrelevant, plugins.Unknown}

func enabled(names ...string) string { return pluginKey + strings.Join(names, " "+pluginKey) }

// httpOptions returns the tuning keys of HTTP listeners.
func httpOptions(families ...string) (keys string) {
	for _, family := range families {
		for name := range strings.FieldsSeq("compress idle_timeout inactivity_timeout request_timeout shutdown_timeout max_keepalive max_connections cowboy_opts.*") {
			keys += " " + family + "." + name
		}
	}
	return keys
}

// findPlugins runs before the rules, because keys depend on their plugin.
func (l *loader) findPlugins() {
	for _, e := range l.entries {
		if name, ok := strings.CutPrefix(e.key, pluginKey); ok {
			l.plugins = slices.Concat(l.plugins, plugins.Dependencies[name], []string{name})
		}
	}
	if l.ignores("enabled_plugins") {
		l.pluginList = ""
	}
}

func describeBuiltIn(_ *loader, e entry) verdict {
	name := strings.TrimPrefix(e.key, pluginKey)
	var flags []string
	for _, p := range listeners.All {
		if p.OpenedByPlugin() && (p.Plugin == name || slices.Contains(plugins.Dependencies[name], p.Plugin)) {
			flags = append(flags, "--"+p.Flag)
		}
	}
	if flags == nil {
		return verdict{Satisfied, "it is built in"}
	}
	slices.Sort(flags)
	return verdict{Applied, "opens " + strings.Join(flags, ", ")}
}

func unlessUndefined(act action) action {
	return func(l *loader, e entry) verdict {
		if e.value == "undefined" {
			return verdict{Satisfied, "it is FireMQ's default"}
		}
		return act(l, e)
	}
}

func allowOrigin(flag string) action {
	return func(l *loader, e entry) verdict {
		if e.value == "none" {
			return verdict{Satisfied, "FireMQ allows no other origin by default"}
		}
		return appliedUnless(l.addItem(flag, e.value, e))
	}
}

func checkRetainedStore(_ *loader, e entry) verdict {
	if e.value != "rabbit_mqtt_retained_msg_store_dets" && e.value != "rabbit_mqtt_retained_msg_store_ets" {
		return refuse("FireMQ always stores retained messages in its journal; limit them with --mqtt-max-retained")
	}
	return verdict{Satisfied, "FireMQ stores retained messages in its journal"}
}

func checkEventVHost(l *loader, e entry) verdict {
	own, _ := l.Own("default-vhost")
	return only(cmp.Or(own, l.value("default_vhost"), "/"), "FireMQ publishes events in the default vhost; move them with a shovel")(l, e)
}

// Variable returns a RABBITMQ_* variable from the environment, or else from rabbitmq-env.conf.
func Variable(from Sources, name string) (string, error) {
	l := newLoader(from)
	l.loadScript()
	value := l.env(name)
	return value, errors.Join(l.Errors...)
}

// Plugins returns the enabled plugins without their dependencies, and the file or variable that
// lists them. That place is "" if there is no list.
func Plugins(from Sources) (names []string, place string, err error) {
	l := newLoader(from)
	l.loadScript()
	l.readPlugins()
	for _, e := range l.entries {
		names = append(names, strings.TrimPrefix(e.key, pluginKey))
	}
	return names, l.pluginList, errors.Join(l.Errors...)
}
