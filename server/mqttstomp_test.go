package server

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func init() {
	names := sampleSet{good: []sample{{"a", ""}, {"b", ""}}}
	counts := sampleSet{good: []sample{{"1", ""}, {"500", ""}}, bad: []sample{{"0", "between 1 and"}}}
	for _, p := range []string{"mqtt", "stomp"} {
		maps.Copy(samples, map[string]sampleSet{
			p: listenerSamples, p + "s": listenerSamples, "web-" + p: listenerSamples, "web-" + p + "s": listenerSamples,
			p + "-vhost": names, p + "-anonymous": boolSamples, p + "-certificate-login": boolSamples,
		})
		companions[p+"s"], companions["web-"+p+"s"] = companions["amqps"], companions["amqps"]
	}
	maps.Copy(samples, map[string]sampleSet{
		"mqtt-exchange": names, "mqtt-max-sessions": counts, "mqtt-prefetch": counts, "mqtt-keep-oversized": boolSamples,
		"mqtt-max-subscriptions":  {good: []sample{{"1", ""}, {"50000", ""}}, bad: []sample{{"-1", "between 0 and"}}},
		"mqtt-topic-mapping":      {good: []sample{{"rabbitmq", ""}, {"lossless", ""}}, bad: []sample{{"exact", "lossless or rabbitmq"}}},
		"mqtt-sys-interval":       {good: []sample{{"0", ""}, {"1m", ""}}, bad: []sample{{"-1s", "between"}}},
		"mqtt-max-retained":       {good: []sample{{"1MiB", ""}, {"2GiB", ""}}, bad: []sample{{"1", "between"}}},
		"mqtt-max-session-expiry": {good: []sample{{"0", ""}, {"720h", ""}}, bad: []sample{{"-1s", "between"}}},
	})
}

func TestRabbitMQConfigurationOfMQTTAndSTOMP(t *testing.T) {
	resolve := func(plugins, conf string) (*Config, error) {
		files := []string{"RABBITMQ_ENABLED_PLUGINS_FILE", plugins, "RABBITMQ_CONFIG_FILE", conf}
		for _, i := range []int{1, 3} {
			name := filepath.Join(t.TempDir(), "file.conf")
			if err := os.WriteFile(name, []byte(files[i]), 0o600); err != nil {
				t.Fatal(err)
			}
			files[i] = name
		}
		return Resolve(Sources{Env: environment(files...)})
	}
	c, err := resolve("[rabbitmq_web_mqtt,rabbitmq_stomp,rabbitmq_management,rabbitmq_web_dispatch,cowboy].", "web_mqtt.tcp.ip = 127.0.0.1\nweb_mqtt.tcp.port = 8080\n"+
		"mqtt.allow_anonymous = false\nmqtt.vhost = fleet\nmqtt.max_session_expiry_interval_seconds = infinity\n"+
		"stomp.listeners.tcp.1 = 127.0.0.1:61000\nweb_stomp.tcp.port = 8081\n")
	if err != nil {
		t.Fatal(err)
	}
	want := ProtocolListeners{TCP: "1883", TLS: "off", WebSocket: "127.0.0.1:8080", WebSocketTLS: "off", VHost: "fleet", NoAnonymous: true}
	if o := c.Options; o.MQTT.ProtocolListeners != want || o.MQTT.MaxSessionExpiry >= 0 || o.STOMP.TCP != "127.0.0.1:61000" || o.STOMP.WebSocket != "off" {
		t.Errorf("got %+v and %+v", o.MQTT, o.STOMP)
	}
	if len(c.Warnings) != 2 || !strings.Contains(c.Warnings[0], "add rabbitmq_web_stomp") || !strings.Contains(c.Warnings[1], "--ws-origins") {
		t.Errorf("warnings %q", c.Warnings)
	}
	if _, err := resolve("[rabbitmq_web_mqtt].", "web_mqtt.ssl.verify = verify_peer\n"); err == nil {
		t.Error("an ignored security setting was accepted")
	}
}
