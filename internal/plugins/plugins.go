// Package plugins names the RabbitMQ plugins whose features are built into FireMQ.
package plugins

import (
	"slices"

	"github.com/firemq/firemq/internal/listeners"
)

const (
	// KeyPrefix starts the name of an enabled plugin in the report on RabbitMQ's configuration.
	KeyPrefix = "enabled_plugins."
	// Unknown is that report's note for a name that FireMQ does not recognise.
	Unknown = "the plugin is not supported"
	// EventExchange is built in, but is off unless it is enabled.
	EventExchange = "rabbitmq_event_exchange"
)

// BuiltIn is shared by rabbitmq-plugins and the check of enabled_plugins. It is sorted.
var BuiltIn = []string{
	"rabbitmq_amqp1_0",
	"rabbitmq_auth_backend_cache",
	"rabbitmq_auth_backend_http",
	"rabbitmq_auth_backend_internal_loopback",
	"rabbitmq_auth_backend_ldap",
	"rabbitmq_auth_backend_oauth2",
	"rabbitmq_auth_mechanism_ssl",
	"rabbitmq_consistent_hash_exchange",
	"rabbitmq_delayed_message_exchange",
	"rabbitmq_exchange_federation",
	"rabbitmq_federation",
	"rabbitmq_federation_common",
	"rabbitmq_federation_management",
	"rabbitmq_federation_prometheus",
	"rabbitmq_jms_topic_exchange",
	"rabbitmq_management",
	"rabbitmq_management_agent",
	"rabbitmq_message_deduplication",
	"rabbitmq_mqtt",
	"rabbitmq_prometheus",
	"rabbitmq_queue_federation",
	"rabbitmq_random_exchange",
	"rabbitmq_shovel",
	"rabbitmq_shovel_management",
	"rabbitmq_shovel_prometheus",
	"rabbitmq_stomp",
	"rabbitmq_stream",
	"rabbitmq_stream_management",
	"rabbitmq_web_dispatch",
	"rabbitmq_web_mqtt",
	"rabbitmq_web_stomp",
}

// Libraries are dependencies of the built-in plugins that have no feature of their own. RabbitMQ
// accepts them in enabled_plugins.
var Libraries = []string{
	"accept", "amqp10_client", "amqp10_common", "amqp_client", "base64url", "cowboy", "cowlib", "ddskerl", "eldap", "gun",
	"jose", "oauth2_client", "prometheus", "rabbitmq_amqp_client", "rabbitmq_stream_common",
}

// ListenerFlag returns the flag that opens the port of a protocol plugin, or "" for another plugin.
func ListenerFlag(plugin string) string {
	if plugin == "rabbitmq_stream_management" {
		plugin = "rabbitmq_stream"
	}
	for _, l := range listeners.Clients {
		if l.Plugin == plugin && l.OpenedByPlugin() {
			return "--" + l.Flag
		}
	}
	return ""
}

// Dependencies lists the plugins with a port or with static shovels that a plugin also enables.
var Dependencies = map[string][]string{
	"rabbitmq_federation_management": {"rabbitmq_management"},
	"rabbitmq_shovel_management":     {"rabbitmq_management", "rabbitmq_shovel"},
	"rabbitmq_stream_management":     {"rabbitmq_management", "rabbitmq_stream"},
	"rabbitmq_top":                   {"rabbitmq_management"},
	"rabbitmq_tracing":               {"rabbitmq_management"},
	"rabbitmq_federation_prometheus": {"rabbitmq_prometheus"},
	"rabbitmq_shovel_prometheus":     {"rabbitmq_prometheus", "rabbitmq_shovel"},
	"rabbitmq_web_mqtt":              {"rabbitmq_mqtt"},
	"rabbitmq_web_mqtt_examples":     {"rabbitmq_mqtt", "rabbitmq_web_mqtt"},
	"rabbitmq_web_stomp":             {"rabbitmq_stomp"},
	"rabbitmq_web_stomp_examples":    {"rabbitmq_stomp", "rabbitmq_web_stomp"},
}

// WithDependencies returns the sorted names of the plugins that a list enables.
func WithDependencies(names ...string) []string {
	all := slices.Clone(names)
	for _, name := range names {
		all = append(all, Dependencies[name]...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Switchable reports whether the plugin list turns a feature on and off. The features of the other
// built-in plugins are always available.
func Switchable(plugin string) bool {
	return plugin == EventExchange || slices.ContainsFunc(listeners.All, func(l listeners.Listener) bool {
		return l.Plugin == plugin && l.OpenedByPlugin()
	})
}
