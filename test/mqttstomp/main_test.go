// Package mqttstomp tests MQTT and STOMP against a broker process. The interoperability tests run
// the same scenarios on mosquitto and RabbitMQ, and run clients in other languages.
package mqttstomp

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

const patience = must.Timeout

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

// target is a running broker. Only FireMQ has a process.
type target struct {
	name                           string
	mqtt, stomp, webMQTT, webSTOMP string
	amqpURL                        string
	pid                            func() int
	process                        *brokertest.Broker
}

var listeners = []string{"mqtt", "stomp", "web-mqtt", "web-stomp"}

func newTarget(name string, addr func(flag string) string) *target {
	return &target{
		name: name, amqpURL: "amqp://guest:guest@" + addr("amqp"),
		mqtt: addr("mqtt"), stomp: addr("stomp"), webMQTT: addr("web-mqtt"), webSTOMP: addr("web-stomp"),
	}
}

func targetOf(process *brokertest.Broker) *target {
	b := newTarget("FireMQ", process.Addr)
	b.process = process
	b.pid = func() int { return process.Pid() } // changes at a restart
	return b
}

func fireMQ(t testing.TB, flags ...string) *target { return fireMQIn(t, t.TempDir(), flags...) }

func fireMQIn(t testing.TB, data string, flags ...string) *target {
	return targetOf(brokertest.Start(t, brokertest.Options{Data: data, Flags: flags, Listeners: listeners, KeepPorts: true}))
}

func startCluster(t testing.TB) brokertest.Cluster {
	return brokertest.StartCluster(t, brokertest.Options{Listeners: listeners})
}

func follower(t testing.TB, c brokertest.Cluster) *target { return targetOf(c.Followers(t)[0]) }

// api calls the management API, and returns the body of a successful response.
func (b *target) api(t testing.TB, method, path, body string) string {
	t.Helper()
	return b.process.API.Call(t, method, path, body)
}

func rabbitMQ(t testing.TB) *target {
	node := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Listeners: listeners, Conf: "mqtt.prefetch = 128"})
	b := newTarget("RabbitMQ", node.Addr)
	b.pid = node.Pid
	return b
}

func mosquitto(t testing.TB) *target { return mosquittoWith(t) }

func mosquittoWith(t testing.TB, settings ...string) *target {
	b := &target{name: "mosquitto", mqtt: brokertest.FreeAddress(t)}
	conf := filepath.Join(t.TempDir(), "mosquitto.conf")
	must.Succeed(t, os.WriteFile(conf, fmt.Appendf(nil, "listener %s 127.0.0.1\nallow_anonymous true\nset_tcp_nodelay true\n"+
		"max_inflight_messages 128\nlog_dest none\nuser root\n%s\n", brokertest.Port(b.mqtt), strings.Join(settings, "\n")), 0o644))
	cmd := exec.Command("sh", "-c", `ulimit -n "$(ulimit -Hn)"; exec "$0" -c "$1"`, brokertest.Need(t, "/usr/sbin/mosquitto"), conf)
	b.pid = background(t, cmd).Pid
	brokertest.AwaitListener(t, b.mqtt)
	return b
}

func dial(t testing.TB, address string) net.Conn {
	c, err := net.Dial("tcp", address)
	must.Succeed(t, err)
	c.SetDeadline(time.Now().Add(patience))
	t.Cleanup(func() { c.Close() })
	return c
}

func (b *target) channel(t testing.TB) *amqp.Channel {
	conn, err := amqp.Dial(b.amqpURL)
	must.Succeed(t, err)
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must.Succeed(t, err)
	return ch
}

// tap returns the messages of amq.topic that match a binding key.
func (b *target) tap(t testing.TB, key string) <-chan amqp.Delivery {
	ch := b.channel(t)
	queue, err := ch.QueueDeclare("", false, false, true, false, nil)
	must.Succeed(t, err)
	must.Succeed(t, ch.QueueBind(queue.Name, key, "amq.topic", false, nil))
	deliveries, err := ch.Consume(queue.Name, "", true, false, false, false, nil)
	must.Succeed(t, err)
	return deliveries
}

func (b *target) await(t testing.TB, path, text string) {
	t.Helper()
	must.Within(t, patience, path+" has "+text, func() bool {
		_, body := b.process.API.Request("GET", path, nil)
		return strings.Contains(body, text)
	})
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
