package server

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/pattern"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/server/internal/rabbitconf"
)

var ruleSettings = []Setting{
	{
		Flag: "default-queue-type", Section: "queues", Key: "default_type", Default: "classic", Arg: "type", kind: text,
		Help:  "type of new durable queues, unless the client or the vhost names one: classic, quorum or stream",
		apply: field(func(c *Config) *string { return &c.Options.Rules.DefaultQueueType }, choiceOf("classic", "quorum", "stream")),
	},
	{
		Flag: "relaxed-redeclare", Section: "queues", Key: "relaxed_redeclare", Default: "false", kind: boolean,
		Help:  "let clients declare an existing quorum queue as a classic queue",
		apply: field(func(c *Config) *bool { return &c.Options.Rules.RelaxedRedeclare }, parseBool),
	},
	{
		Flag: "transient-exchanges", Section: "compat", Key: "transient_exchanges", Default: "false", kind: boolean,
		Help:  "delete non-durable exchanges and their bindings at a restart or a leader change",
		apply: field(func(c *Config) *bool { return &c.Options.Rules.TransientExchanges }, parseBool),
	},
	{
		Flag: "no-expiry", Section: "storage", Key: "no_expiry", Default: "false", kind: boolean,
		Help:  "suspend message TTLs, queue expiry, and stream retention and compaction, so that a restored copy keeps its data",
		apply: field(func(c *Config) *bool { return &c.Options.Rules.NoExpiry }, parseBool),
	},
	{
		Flag: "legacy-deduplication", Section: "compat", Key: "legacy_deduplication", Default: "false", kind: boolean,
		Help:  "apply x-cache-size and x-cache-ttl to queues even without extensions, and ignore the policy key x-message-deduplication",
		apply: field(func(c *Config) *bool { return &c.Options.Rules.LegacyDeduplication }, parseBool),
	},
	{
		Flag: "no-bulk-user-events", Section: "compat", Key: "no_bulk_user_events", Default: "false", kind: boolean,
		Help:  "raise no user or permission events for imports and bulk deletions",
		apply: field(func(c *Config) *bool { return &c.Options.Rules.NoBulkUserEvents }, parseBool),
	},
	{
		Flag: "guard-closing", Section: "compat", Key: "guard_closing", Default: "false", kind: boolean,
		Help:  "refuse to close a connection if a queue would drop its requeued messages, unless the request allows drops",
		apply: field(func(c *Config) *bool { return private.Of(&c.Options.Rules).GuardClosing() }, parseBool),
	},
	{
		Flag: "ignore-work-queue-arguments", Section: "compat", Key: "ignore_work_queue_arguments", Default: "false", kind: boolean,
		Help:  "store and ignore the queue arguments x-delivery-rate, x-delivery-burst, x-max-unacked, x-group-by and x-group-concurrency",
		apply: field(func(c *Config) *bool { return private.Of(&c.Options.Rules).IgnoreWorkQueueArguments() }, parseBool),
	},
	countLimit("vhosts", "vhosts", func(c *Config) *int { return &c.Options.Rules.MaxVHosts }),
	countLimit("queues", "queues in all vhosts", func(c *Config) *int { return &c.Options.Rules.MaxQueues }),
	countLimit("exchanges", "exchanges in all vhosts", func(c *Config) *int { return &c.Options.Rules.MaxExchanges }),
	countLimit("channels", "channels on all connections", func(c *Config) *int { return &c.Options.Rules.MaxChannels }),
	countLimit("consumers", "consumers per channel", func(c *Config) *int { return &c.Options.Rules.MaxConsumers }),
	countLimit("tx-messages", "messages in a transaction", func(c *Config) *int { return &c.Options.Rules.MaxTxMessages }),
	countLimit("mqtt-connections", "MQTT connections", func(c *Config) *int { return &c.Options.Rules.MaxMQTTConnections }),
	countLimit("stream-connections", "stream protocol connections", func(c *Config) *int { return &c.Options.Rules.MaxStreamConnections }),
	{
		Flag: "default-vhost-limits", Section: "limits", Key: "vhost_defaults", Default: "", Arg: "limits", kind: list,
		Help:  "comma-separated limits of new vhosts, such as max-bytes=10GiB,max-queues=1000",
		apply: applyDefaultVHostLimits,
	},
	{
		Flag: "password-pattern", Section: "users", Key: "password_pattern", Default: "", Arg: "pattern", kind: text,
		Help:  "regular expression that new passwords must match, such as ^.{12,}",
		apply: field(func(c *Config) **pattern.Regexp { return &c.Options.Rules.Passwords }, parsePasswordPattern),
	},
	{
		Flag: "cluster-name", Section: "compat", Key: "cluster_name", Default: "", Arg: "name", kind: text,
		Help:  "cluster name that clients and metrics see, set at every start",
		apply: field(func(c *Config) *string { return &c.Options.ClusterName }, parseText),
	},
	{
		Flag: "import-if-changed", Section: "storage", Key: "import_if_changed", Default: "false", kind: boolean,
		Help:  "skip the import if the definitions are the same as at the last one",
		apply: field(func(c *Config) *bool { return &c.Options.ImportIfChanged }, parseBool),
	},
	{
		Flag: "extra-listeners", Section: "listeners", Key: "extra", Default: "", Arg: "listeners", kind: list,
		Help:  "comma-separated further addresses of messaging listeners, such as amqp=[::1]:5672,mqtt=1884",
		apply: field(func(c *Config) *[]string { return &c.Options.MoreListeners }, parseMoreListeners),
	},
	{
		Flag: rabbitconf.Ignore, Section: "compat", Key: "ignore_rabbitmq_keys", Default: "", Arg: "keys", kind: list,
		Help:  "comma-separated RabbitMQ keys or key prefixes to ignore, such as cluster_formation",
		apply: func(*Config, string) error { return nil }, // readRabbitMQ has used it
	},
}

func countLimit(name, what string, at func(*Config) *int) Setting {
	return Setting{
		Flag: "max-" + name, Section: "limits", Key: strings.ReplaceAll(name, "-", "_"), Default: "0", Arg: "count", kind: count,
		Help: "maximum number of " + what + "; 0 for no limit", apply: field(at, countWithin(0, 1<<31-1)),
	}
}

// applyDefaultVHostLimits also completes the default_limits of rabbitmq.conf, because only the first
// set that matches a vhost applies.
func applyDefaultVHostLimits(c *Config, s string) error {
	limits, err := parseVHostLimits(s)
	if err != nil || len(limits) == 0 {
		return err
	}
	rules := &c.Options.Rules
	for i, d := range rules.NewVHosts {
		if d.Limits != nil {
			rules.NewVHosts[i].Limits = maps.Clone(limits)
			maps.Copy(rules.NewVHosts[i].Limits, d.Limits)
		}
	}
	all, err := pattern.Compile("")
	rules.NewVHosts = append(rules.NewVHosts, broker.VHostDefault{VHosts: all, Limits: limits})
	return err
}

func parseVHostLimits(s string) (broker.Limits, error) {
	items, _ := parseList(s)
	limits := broker.Limits{}
	for _, item := range items {
		name, text, _ := strings.Cut(item, "=")
		if !quota.VHost.Has(name) {
			return nil, errors.New("expected LIMIT=VALUE, where LIMIT is one of " + strings.Join(quota.VHost.Names(), ", "))
		}
		value, err := quota.ParseValue(name, text)
		if err != nil {
			return nil, fmt.Errorf("invalid value of %q: %w", name, err)
		}
		limits[name] = value
	}
	return limits, quota.VHost.Check(limits)
}

func parsePasswordPattern(s string) (*pattern.Regexp, error) {
	if s == "" {
		return nil, nil
	}
	return pattern.Compile(s)
}

func parseMoreListeners(s string) (items []string, _ error) {
	all, _ := parseList(s)
	for _, item := range all {
		name, addr, _ := strings.Cut(item, "=")
		if !slices.Contains(clientListenerNames(), name) {
			return nil, errors.New("expected NAME=ADDRESS, where NAME is one of " + strings.Join(clientListenerNames(), ", "))
		}
		_, err := parseListener(addr)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", item, err)
		}
		items = append(items, item)
	}
	return items, nil
}
