// Package listeners is the table of the broker's listeners. Settings, the banner, health checks and
// RabbitMQ's configuration and tools take their names from it. All its texts are released.
package listeners

import "slices"

// Listener describes one kind of listener.
type Listener struct {
	Flag     string   // without dashes
	Protocol string   // in the management API, and between cluster nodes
	Aliases  []string // further names in health checks, besides Flag and Protocol
	Title    string   // in the banner, help texts and errors
	Purpose  string   // in RabbitMQ's tools; default: Title
	Port     string   // the usual one
	Plugin   string   // that opens the port in RabbitMQ, or ""

	TLS, WebSocket bool
}

// Clients are the messaging listeners, in the order of the banner.
var Clients = []Listener{
	{
		Flag: "amqp", Protocol: "amqp", Title: "AMQP", Purpose: "AMQP 0-9-1", Port: "5672",
		Aliases: []string{"amqp091", "amqp0-9-1", "amqp0.9.1", "amqp0_9_1", "amqp10", "amqp1-0", "amqp1.0", "amqp1_0"},
	},
	{Flag: "amqps", Protocol: "amqp/ssl", Title: "AMQP over TLS", Purpose: "AMQP 0-9-1 over TLS", Port: "5671", TLS: true},
	{Flag: "fire", Protocol: "fire", Title: "FireMQ protocol", Port: "5673"},
	{Flag: "fires", Protocol: "fire/ssl", Title: "FireMQ protocol over TLS", Port: "5674", TLS: true},
	{Flag: "stream", Protocol: "stream", Title: "Stream", Purpose: "Stream protocol", Port: "5552", Plugin: "rabbitmq_stream"},
	{
		Flag: "stream-tls", Protocol: "stream/ssl", Title: "Stream over TLS", Purpose: "Stream protocol over TLS",
		Port: "5551", Plugin: "rabbitmq_stream", TLS: true,
	},
	{Flag: "kafka", Protocol: "kafka", Title: "Kafka", Port: "9092"},
	{Flag: "kafka-tls", Protocol: "kafka/ssl", Title: "Kafka over TLS", Port: "9093", TLS: true},
	{Flag: "mqtt", Protocol: "mqtt", Title: "MQTT", Port: "1883", Plugin: "rabbitmq_mqtt"},
	{Flag: "mqtts", Protocol: "mqtt/ssl", Title: "MQTT over TLS", Port: "8883", Plugin: "rabbitmq_mqtt", TLS: true},
	{
		Flag: "web-mqtt", Protocol: "http/web-mqtt", Title: "MQTT over WebSocket", Purpose: "MQTT over WebSockets",
		Port: "15675", Plugin: "rabbitmq_web_mqtt", WebSocket: true,
	},
	{
		Flag: "web-mqtts", Protocol: "https/web-mqtt", Title: "MQTT over WebSocket and TLS", Purpose: "MQTT over WebSockets with TLS",
		Port: "15676", Plugin: "rabbitmq_web_mqtt", WebSocket: true, TLS: true,
	},
	{Flag: "stomp", Protocol: "stomp", Title: "STOMP", Port: "61613", Plugin: "rabbitmq_stomp"},
	{Flag: "stomps", Protocol: "stomp/ssl", Title: "STOMP over TLS", Port: "61614", Plugin: "rabbitmq_stomp", TLS: true},
	{
		Flag: "web-stomp", Protocol: "http/web-stomp", Title: "STOMP over WebSocket", Purpose: "STOMP over WebSockets",
		Port: "15674", Plugin: "rabbitmq_web_stomp", WebSocket: true,
	},
	{
		Flag: "web-stomps", Protocol: "https/web-stomp", Title: "STOMP over WebSocket and TLS", Purpose: "STOMP over WebSockets with TLS",
		Port: "15673", Plugin: "rabbitmq_web_stomp", WebSocket: true, TLS: true,
	},
}

// All is Clients followed by the HTTP listeners.
var All = slices.Concat(Clients, []Listener{
	{
		Flag: "http", Protocol: "http", Title: "HTTP API", Port: "15672", Plugin: "rabbitmq_management",
		Aliases: []string{"management", "management_ui", "ui", "http_api", "http1", "http1.1"},
	},
	{Flag: "https", Protocol: "https", Title: "HTTP API over TLS (HTTPS)", Port: "15671", Plugin: "rabbitmq_management", TLS: true},
	{Flag: "metrics", Protocol: "http/prometheus", Title: "Prometheus exporter API over HTTP", Port: "15692", Plugin: "rabbitmq_prometheus"},
	{
		Flag: "metrics-tls", Protocol: "https/prometheus", Title: "Prometheus exporter API over TLS (HTTPS)",
		Port: "15691", Plugin: "rabbitmq_prometheus", TLS: true,
	},
})

// Named returns the listener with this flag, protocol or alias, or the zero value.
func Named(name string) Listener {
	for _, l := range All {
		if name == l.Flag || name == l.Protocol || slices.Contains(l.Aliases, name) {
			return l
		}
	}
	return Listener{}
}

// Flags returns the flags of the listeners that match.
func Flags(match func(Listener) bool) (flags []string) {
	for _, l := range All {
		if match(l) {
			flags = append(flags, l.Flag)
		}
	}
	return flags
}

// IsClient reports whether l serves messaging clients.
func (l Listener) IsClient() bool {
	return slices.ContainsFunc(Clients, func(c Listener) bool { return c.Flag == l.Flag })
}

// OpenedByPlugin reports whether RabbitMQ opens the port as soon as its plugin is enabled.
func (l Listener) OpenedByPlugin() bool { return l.Plugin != "" && !l.TLS }
