package server

import (
	"maps"
	"testing"
)

func init() {
	hosts := sampleSet{good: []sample{{"mq.example", ""}, {"::1", ""}}, bad: []sample{{"mq:5552", "without a port"}}}
	ports := sampleSet{good: []sample{{"5552", ""}, {"1", ""}}, bad: []sample{{"65536", "between 0 and 65535"}}}
	maps.Copy(samples, map[string]sampleSet{
		"stream": listenerSamples, "stream-tls": listenerSamples, "stream-frame-max": samples["max-frame"],
		"stream-host": hosts, "stream-tls-host": hosts, "stream-port": ports, "stream-tls-port": ports,
	})
	companions["stream-tls"] = companions["amqps"]
}

func TestStreamPluginKeys(t *testing.T) {
	for _, c := range [][3]string{
		{"rabbitmq_stream", "", "stream=5552 stream-tls=off"},
		{"rabbitmq_stream", "stream.listeners.tcp = none", "stream=off"},
		{"rabbitmq_stream_management", "stream.listeners.tcp.1 = 127.0.0.1:6000\nstream.advertised_host = mq", "stream=127.0.0.1:6000 stream-host=mq"},
		{"rabbitmq_management", "stream.listeners.tcp.1 = 6000", "stream=off"},
	} {
		wantSettings(t, mustResolve(t, Sources{RabbitMQDir: etc(t, "enabled_plugins", "["+c[0]+"].", "rabbitmq.conf", c[1])}), c[2])
	}
}
