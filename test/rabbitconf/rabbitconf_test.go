// Package rabbitconf checks that the same configuration files have the same effect on FireMQ and
// on RabbitMQ.
package rabbitconf

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/server"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

const plugins = "rabbitmq_management,rabbitmq_prometheus,rabbitmq_mqtt"

const conf = `
management.tcp.ip = 127.0.0.1
management.tcp.port = %s
prometheus.tcp.ip = 127.0.0.1
prometheus.tcp.port = %s
mqtt.listeners.tcp.1 = 127.0.0.1:%s
mqtt.listeners.tcp.2 = 127.0.0.1:%s
prometheus.authentication.enabled = true
management.restrictions.operator_policy_changes.disabled = true
cluster_name = shop
default_queue_type = quorum
quorum_queue.property_equivalence.relaxed_checks_on_redeclaration = true
default_users.ops.password = secret
default_users.ops.tags = monitoring,management
default_users.ops.vhost_pattern = ^(/|iot)$
default_users.ops.write = ^w
default_limits.vhosts.a.pattern = ^iot
default_limits.vhosts.a.max_queues = 7
default_policies.operator.cap.vhost_pattern = ^iot
default_policies.operator.cap.queue_pattern = ^q
default_policies.operator.cap.message_ttl = 1d1h
default_policies.operator.cap.max_length_bytes = 2KB
credential_validator.validation_backend = rabbit_credential_validator_min_password_length
credential_validator.min_length = 5
vhost_max = 3
cluster_queue_limit = 4
cluster_exchange_limit = 200
channel_max_per_node = 20
consumer_max_per_channel = 2
`

// node is a broker that runs with conf.
type node struct {
	*testing.T
	amqpURL                     string
	http, metrics, mqtt, mapped string // ports
}

func newNode(t *testing.T) (*node, string) {
	port := func() string { return brokertest.Port(brokertest.FreeAddress(t)) }
	n := &node{T: t, http: port(), metrics: port(), mqtt: port(), mapped: port()}
	return n, fmt.Sprintf(conf, n.http, n.metrics, n.mqtt, n.mapped)
}

// start runs FireMQ on the files and the data in dir.
func (n *node) start(dir, conf string) (stop func()) {
	for name, text := range map[string]string{"rabbitmq.conf": conf, "enabled_plugins": "[" + plugins + "]."} {
		must.Succeed(n, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	flags := map[string]string{"amqp": "127.0.0.1:0", "fire": "off", "data": filepath.Join(dir, "data"), "memory-limit": "0"}
	s := must.Get(server.Start(n.Context(), must.Get(server.Resolve(server.Sources{RabbitMQDir: dir, Flags: flags}))(n).Options))(n)
	n.amqpURL = fmt.Sprint("amqp://guest:guest@", s.AMQPAddr())
	return func() { must.Succeed(n, s.Shutdown(n.Context())) }
}

// request returns the status and the body of a response. login is USER:PASSWORD, or empty.
func (n *node) request(login, port, method, path, body string) string {
	user, password, _ := strings.Cut(login, ":")
	status, text := brokertest.NewAPI("http://127.0.0.1:"+port).As(user, password).Request(method, path, body)
	return fmt.Sprint(status, " ", text)
}

func (n *node) api(method, path, body string, want ...string) {
	n.Helper()
	got := n.request("guest:guest", n.http, method, "/api"+path, body)
	for _, part := range want {
		if !strings.Contains(got, part) {
			n.Errorf("%s %s: got %.400s, want %s", method, path, got, part)
		}
	}
}

// run calls f on a new connection, and expects an error with the text want, or none for "".
func (n *node) run(vhost, want string, f func(*amqp.Connection, *amqp.Channel) error) {
	n.Helper()
	c := must.Get(amqp.Dial(n.amqpURL + "/" + vhost))(n)
	defer c.Close()
	err := f(c, must.Get(c.Channel())(n))
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		n.Errorf("got %v, want %q", err, want)
	}
}

func declare(name string, args amqp.Table) func(*amqp.Connection, *amqp.Channel) error {
	return func(_ *amqp.Connection, ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		return err
	}
}

func (n *node) checkDefaults() {
	n.api("GET", "/cluster-name", "", `"shop"`)
	n.api("GET", "/users/ops", "", `["monitoring","management"]`)
	n.api("PUT", "/vhosts/iot", "{}", "201")
	n.api("PUT", "/vhosts/old", `{"default_queue_type":"classic"}`, "201")
	n.api("GET", "/permissions/iot/ops", "", `"write":"^w"`, `"read":".*"`)
	n.api("GET", "/permissions/old/ops", "", "404")
	n.api("GET", "/vhost-limits/iot", "", `"max-queues":7`)
	n.api("GET", "/vhost-limits/old", "", "200 []")
	n.api("GET", "/operator-policies/iot", "", `"message-ttl":90000000`, `"max-length-bytes":2048`, `"pattern":"^q"`)
	for vhost, kind := range map[string]string{"iot": "quorum", "old": "classic"} {
		n.run(vhost, "", declare("q", nil))
		n.api("GET", "/queues/"+vhost+"/q", "", `"type":"`+kind+`"`)
	}
	n.run("iot", "", declare("q", amqp.Table{"x-queue-type": "classic", "x-max-priority": 3}))
	n.run("iot", "inequivalent arg 'x-max-length'", declare("q", amqp.Table{"x-queue-type": "classic", "x-max-length": 3}))
}

func (n *node) checkLimits() {
	n.api("PUT", "/vhosts/more", "{}", "400", "vhost limit of 3 is reached")
	n.api("PUT", "/users/short", `{"password":"1234","tags":""}`, "400")
	n.api("PUT", "/users/long", `{"password":"12345","tags":""}`, "201")
	n.api("DELETE", "/operator-policies/iot/cap", "", "405")
	n.run("old", "", declare("third", nil))
	n.run("old", "", declare("fourth", nil))
	n.run("old", "queue limit in cluster (4) is reached", declare("fifth", nil))
	repeat := func(want string, f func(c *amqp.Connection, ch *amqp.Channel, name string) error) {
		n.Helper()
		n.run("old", want, func(c *amqp.Connection, ch *amqp.Channel) (err error) {
			for i := 0; i < 300 && err == nil; i++ {
				err = f(c, ch, fmt.Sprint("n", i))
			}
			return err
		})
	}
	repeat("reached maximum (2) of consumers per channel", func(_ *amqp.Connection, ch *amqp.Channel, name string) error {
		_, err := ch.Consume("q", name, false, false, false, false, nil)
		return err
	})
	repeat("exchange limit of 200 is reached", func(_ *amqp.Connection, ch *amqp.Channel, name string) error {
		return ch.ExchangeDeclare(name, "direct", false, false, false, false, nil)
	})
	repeat("maximum allowed limit of (20)", func(c *amqp.Connection, _ *amqp.Channel, _ string) error {
		_, err := c.Channel()
		return err
	})
}

func (n *node) checkMetrics() {
	for login, want := range map[string]string{"": "401", "ops:secret": "200"} {
		if got := n.request(login, n.metrics, "GET", "/metrics", ""); !strings.HasPrefix(got, want) {
			n.Errorf("metrics for %q: %.100s", login, got)
		}
	}
	if got := n.request("", n.http, "GET", "/metrics", ""); strings.HasPrefix(got, "200") {
		n.Error("the management port serves metrics without credentials")
	}
}

// checkPortMapping publishes with QoS 1 on both MQTT ports, of which one belongs to the vhost iot.
func (n *node) checkPortMapping() {
	n.api("PUT", "/global-parameters/mqtt_port_to_vhost_mapping", fmt.Sprintf(`{"value":{"%s":"iot"}}`, n.mapped), "20")
	n.api("POST", "/bindings/iot/e/amq.topic/q/q", `{"routing_key":"#"}`, "201")
	for i, port := range []string{n.mqtt, n.mapped} {
		c := must.Get(net.Dial("tcp", fmt.Sprint("127.0.0.1:", port)))(n)
		defer c.Close()
		c.SetDeadline(time.Now().Add(time.Minute))
		for _, packet := range []string{"\x10\x1b\x00\x04MQTT\x04\xc2\x00\x00\x00\x01c\x00\x05guest\x00\x05guest", fmt.Sprint("\x32\x06\x00\x01t\x00\x01", i)} {
			must.Get(io.WriteString(c, packet))(n)
			must.Get(io.ReadFull(c, make([]byte, 4)))(n)
		}
	}
	n.run("iot", "", func(_ *amqp.Connection, ch *amqp.Channel) error {
		d, _, err := ch.Get("q", true)
		if string(d.Body) != "1" {
			return errors.Join(err, fmt.Errorf("the queue in iot has %q", d.Body))
		}
		return err
	})
}

func (n *node) checkAll() {
	n.checkDefaults()
	n.checkMetrics()
	n.checkPortMapping()
	n.checkLimits()
}

func TestKeysKeepTheirMeaning(t *testing.T) {
	n, conf := newNode(t)
	defer n.start(t.TempDir(), conf)()
	n.checkAll()
}

func TestInteropKeysHaveThatMeaningOnRabbitMQ(t *testing.T) {
	n, conf := newNode(t)
	n.amqpURL = brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Plugins: plugins, Conf: conf}).AMQPURL
	n.checkAll()
}

func TestDefaultQueueTypeStoresTransientMessages(t *testing.T) {
	n, conf := newNode(t)
	dir := t.TempDir()
	stop := n.start(dir, conf+"default_queue_type = classic")
	n.run("", "", declare("earlier", nil))
	stop()

	stop = n.start(dir, conf)
	n.run("", "", declare("earlier", nil))
	n.run("", "", declare("q", nil))
	n.run("", "", func(_ *amqp.Connection, ch *amqp.Channel) error {
		must.Succeed(n, ch.Confirm(false))
		for range 4 {
			must.Get(ch.PublishWithDeferredConfirm("", "q", false, false, amqp.Publishing{}))(t).Wait()
		}
		return nil
	})
	stop()

	defer n.start(dir, conf)()
	n.api("GET", "/queues/%2F/q", "", `"type":"quorum"`, `"messages":4`)
	export := strings.TrimPrefix(n.request("guest:guest", n.http, "GET", "/api/definitions", ""), "200 ")
	n.api("DELETE", "/queues/%2F/earlier", "", "204")
	n.api("POST", "/definitions", export, "20")
	n.api("GET", "/queues/%2F/earlier", "", `"type":"classic"`)
}

func TestUnchangedDefinitionsAreSkipped(t *testing.T) {
	n, conf := newNode(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "definitions.json")
	conf += "definitions.skip_if_unchanged = true\ndefinitions.local.path = " + file
	for _, c := range [][2]string{{"a", "200"}, {"a", "404"}, {"b", "200"}} {
		must.Succeed(n, os.WriteFile(file, fmt.Appendf(nil, `{"users": [{"name": "guest", "password": "guest", "tags": "administrator"}],
			"vhosts": [{"name": "v", "description": %q}]}`, c[0]), 0o600))
		stop := n.start(dir, conf)
		n.api("GET", "/vhosts/v", "", c[1])
		n.api("DELETE", "/vhosts/v", "")
		stop()
	}
}
