// Package plugins names the RabbitMQ plugins whose features are built into FireMQ.
package plugins

import (
	"strings"

	"github.com/firemq/firemq/internal/listeners"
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
	"jose", "oauth2_client", "prometheus", "rabbitmq_stream_common",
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

// Optional reports whether "rabbitmq-plugins disable" accepts a built-in plugin. Scripts that
// disabled these before they were built in must keep working.
func Optional(plugin string) bool {
	return ListenerFlag(plugin) != "" || plugin == "rabbitmq_amqp1_0" || plugin == "rabbitmq_web_dispatch" ||
		plugin == "rabbitmq_jms_topic_exchange" || strings.HasPrefix(plugin, "rabbitmq_shovel") || strings.HasPrefix(plugin, "rabbitmq_auth_") ||
		strings.Contains(plugin, "_federation")
}
