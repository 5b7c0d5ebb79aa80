// Package mqttstomp tests MQTT and STOMP against a broker process. The interoperability tests run
// the same scenarios on mosquitto and RabbitMQ, and run clients in other languages.
package mqttstomp

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

const patience = time.Minute

func check(t testing.TB, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

func equal[T comparable](t testing.TB, got, want T) {
	if t.Helper(); got != want {
		t.Fatalf("got  %.600s\nwant %.600s", fmt.Sprint(got), fmt.Sprint(want))
	}
}

func contains(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Fatalf("%q is missing from %.2000q", part, text)
		}
	}
}

var usedPorts sync.Map

func freeAddress(t testing.TB) string {
	for {
		port, err := ports.Free(1)
		check(t, err)
		if _, used := usedPorts.LoadOrStore(port[0], true); !used {
			return fmt.Sprint("127.0.0.1:", port[0])
		}
	}
}

func portOf(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }

// target is a running broker. Only FireMQ has a process.
type target struct {
	name                           string
	mqtt, stomp, webMQTT, webSTOMP string
	amqpURL                        string
	pid                            int
	process                        *brokertest.Broker
	options                        brokertest.Options
}

func newTarget(t testing.TB, name string) *target {
	return &target{name: name, mqtt: freeAddress(t), stomp: freeAddress(t), webMQTT: freeAddress(t), webSTOMP: freeAddress(t)}
}

func fireMQ(t testing.TB, flags ...string) *target { return fireMQIn(t, t.TempDir(), flags...) }

func fireMQIn(t testing.TB, data string, flags ...string) *target {
	b := newTarget(t, "FireMQ")
	b.options = brokertest.Options{Data: data, Flags: append(flags,
		"--mqtt", b.mqtt, "--stomp", b.stomp, "--web-mqtt", b.webMQTT, "--web-stomp", b.webSTOMP)}
	b.start(t)
	return b
}

func (b *target) start(t testing.TB) {
	process := brokertest.Start(t, b.options)
	b.process, b.amqpURL, b.pid = process, process.AMQPURL, process.Pid()
	t.Cleanup(func() {
		if log := process.Output(); strings.Contains(log, "panic") || strings.Contains(log, "BUG:") {
			t.Errorf("the broker panicked:\n%s", log)
		}
	})
}

func (b *target) crash(t testing.TB) {
	b.process.Kill()
	b.start(t)
}

func rabbitMQ(t testing.TB) *target {
	b := newTarget(t, "RabbitMQ")
	node := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Plugins: "rabbitmq_mqtt,rabbitmq_stomp,rabbitmq_web_mqtt,rabbitmq_web_stomp", Conf: fmt.Sprintf(
		"mqtt.listeners.tcp.1 = %s\nstomp.listeners.tcp.1 = %s\nweb_mqtt.tcp.ip = 127.0.0.1\nweb_mqtt.tcp.port = %s\n"+
			"web_stomp.tcp.ip = 127.0.0.1\nweb_stomp.tcp.port = %s\nmqtt.prefetch = 128", b.mqtt, b.stomp, portOf(b.webMQTT), portOf(b.webSTOMP))})
	b.amqpURL, b.pid = node.AMQPURL, node.Pid()
	return b
}

func mosquitto(t testing.TB) *target { return mosquittoWith(t) }

func mosquittoWith(t testing.TB, settings ...string) *target {
	b, conf := newTarget(t, "mosquitto"), filepath.Join(t.TempDir(), "mosquitto.conf")
	check(t, os.WriteFile(conf, fmt.Appendf(nil, "listener %s 127.0.0.1\nallow_anonymous true\nset_tcp_nodelay true\n"+
		"max_inflight_messages 128\nlog_dest none\nuser root\n%s\n", portOf(b.mqtt), strings.Join(settings, "\n")), 0o644))
	cmd := exec.Command("sh", "-c", `ulimit -n "$(ulimit -Hn)"; exec "$0" -c "$1"`, brokertest.Need(t, "/usr/sbin/mosquitto"), conf)
	background(t, cmd)
	brokertest.Eventually(t, patience, "mosquitto listens", func() bool {
		c, err := net.Dial("tcp", b.mqtt)
		return err == nil && c.Close() == nil
	})
	b.pid = cmd.Process.Pid
	return b
}

func dial(t testing.TB, address string) net.Conn {
	c, err := net.Dial("tcp", address)
	check(t, err)
	c.SetDeadline(time.Now().Add(patience))
	t.Cleanup(func() { c.Close() })
	return c
}

func (b *target) channel(t testing.TB) *amqp.Channel {
	conn, err := amqp.Dial(b.amqpURL)
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	check(t, err)
	return ch
}

// tap returns the messages of amq.topic that match a binding key.
func (b *target) tap(t testing.TB, key string) <-chan amqp.Delivery {
	ch := b.channel(t)
	queue, err := ch.QueueDeclare("", false, false, true, false, nil)
	check(t, err)
	check(t, ch.QueueBind(queue.Name, key, "amq.topic", false, nil))
	deliveries, err := ch.Consume(queue.Name, "", true, false, false, false, nil)
	check(t, err)
	return deliveries
}

func receive[T any](t testing.TB, from <-chan T) (v T) {
	select {
	case v = <-from:
	case <-time.After(patience):
		t.Helper()
		t.Fatal("nothing arrived")
	}
	return v
}

func (b *target) api(t testing.TB, method, path, body string) string {
	t.Helper()
	request, err := http.NewRequest(method, b.process.HTTPURL+path, strings.NewReader(body))
	check(t, err)
	request.SetBasicAuth("guest", "guest")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	check(t, err)
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	if response.StatusCode >= 300 && method != "GET" {
		t.Fatalf("%s %s: %s", method, path, text)
	}
	return string(text)
}

func (b *target) await(t testing.TB, path, text string) {
	t.Helper()
	brokertest.Eventually(t, patience, path+" has "+text, func() bool { return strings.Contains(b.api(t, "GET", path, ""), text) })
}

// scenario is a test that any broker should pass. except names those that do not, with the reason.
type scenario struct {
	name, except string
	run          func(*testing.T, *target)
}

func runScenarios(t *testing.T, b *target, scenarios []scenario) {
	for _, s := range scenarios {
		if !strings.Contains(s.except, b.name) {
			t.Run(s.name, func(t *testing.T) { s.run(t, b) })
		}
	}
}
