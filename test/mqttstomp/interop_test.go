package mqttstomp

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestInteropFireMQ(t *testing.T) {
	t.Parallel()
	runScenarios(t, fireMQ(t), clientScenarios)
}

func TestInteropMosquitto(t *testing.T) {
	t.Parallel()
	runScenarios(t, mosquitto(t), slices.Concat(mqttScenarios, deviceScenarios, clientScenarios))
}

func TestInteropRabbitMQ(t *testing.T) {
	t.Parallel()
	b := rabbitMQ(t)
	for _, scenarios := range [][]scenario{mqttScenarios, deviceScenarios, stompScenarios, clientScenarios} {
		runScenarios(t, b, scenarios)
	}
	t.Run("topic mapping", func(t *testing.T) { rabbitMQMapping(t, b) })
}

func TestInteropMosquittoBridge(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"mqttv31", "mqttv311", "mqttv50"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			hub := fireMQ(t)
			remote := hub.device(t, "").subscribe("site/up", 0).deliver(retained("site/ready", "1"))
			site := mosquittoWith(t, "connection hub", "address "+hub.mqtt, "topic site/# both 1", "bridge_protocol_version "+version)
			local := site.device(t, "").subscribe("site/#", 0)
			contains(t, local.read(), "site/ready=1")
			local.send(message("site/up", "2", 0)).expect("site/up=2 q0")
			remote.expect("site/up=2 q0").deliver(retained("site/down", "3"))
			local.expect("site/down=3 q0") // an echo would precede it
			site.device(t, "").subscribe("site/down", 0).expect("site/down=3 q0 retained")
		})
	}
}

func (b *target) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "BROKER="+b.name, "MQTT_PORT="+brokertest.Port(b.mqtt), "STOMP_PORT="+brokertest.Port(b.stomp),
		"WEB_MQTT="+b.webMQTT, "WEB_STOMP="+b.webSTOMP)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", program, err, out)
	}
	return string(out)
}

func (b *target) python(t *testing.T, args ...string) string {
	t.Helper()
	return b.run(t, brokertest.Need(t, ".cache", "venv", "bin", "python"), args...)
}

var clientScenarios = []scenario{
	{"mosquitto tools", "", func(t *testing.T, b *target) {
		for _, version := range []string{"mqttv31", "mqttv311", "mqttv5"} {
			tool := func(name string, args ...string) string {
				return b.run(t, brokertest.Need(t, "/usr/bin/mosquitto_"+name),
					append(args, "-h", "127.0.0.1", "-p", brokertest.Port(b.mqtt), "-V", version, "-t", version, "-q", string('0'+b.maxQoS()))...)
			}
			tool("sub", "-c", "-i", version, "-E")
			tool("pub", "-m", "offline", "--repeat", "2")
			equal(t, tool("sub", "-c", "-i", version, "-C", "2"), "offline\noffline\n")
			tool("pub", "-m", "retained", "-r")
			equal(t, tool("sub", "-C", "1"), "retained\n")
		}
	}},
	{"Paho for Python", "", func(t *testing.T, b *target) {
		b.python(t, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_clients.py::test_paho")
		contains(t, b.python(t, "../../examples/python/mqtt_hello.py"), "21.5")
	}},
	{"stomp.py", "mosquitto has no STOMP", func(t *testing.T, b *target) {
		b.python(t, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_clients.py::test_stomp")
		contains(t, b.python(t, "../../examples/python/stomp_hello.py"), "Hello")
	}},
	{"MQTT.js and stomp.js in Chromium", "mosquitto has no STOMP", func(t *testing.T, b *target) {
		brokertest.Need(t, "/usr/bin/chromium")
		brokertest.Need(t, "test", "mqttstomp", "node_modules", ".installed")
		b.run(t, "node", "--test", "browser.test.js")
	}},
}
