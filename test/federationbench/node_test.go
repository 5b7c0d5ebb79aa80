//go:build linux

// Package federationbench measures the rate and the memory of links between broker processes.
// BENCHMARKS.md describes the method, and "make benchmark NAME=federation" runs it.
package federationbench

import (
	"os"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	timeout  = must.Timeout
	prefetch = 1000
	bodySize = 100
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

type object = map[string]any

// node is a FireMQ or RabbitMQ process. name is its cluster name.
type node struct {
	name, amqpURL string
	api           brokertest.API
	pid           int
}

func startFireMQ(b *testing.B, name string) *node {
	p := brokertest.Start(b, brokertest.Options{Data: b.TempDir(), Flags: []string{"--cluster-name", name}})
	return &node{name: name, amqpURL: p.AMQPURL, api: p.API, pid: p.Pid()}
}

func startRabbitMQ(b *testing.B, name string) *node {
	p := brokertest.StartRabbitMQ(b, brokertest.RabbitMQOptions{
		Listeners: []string{"http"}, Plugins: "rabbitmq_federation,rabbitmq_shovel", Conf: "cluster_name = " + name,
	})
	return &node{name: name, amqpURL: p.AMQPURL, api: p.API, pid: p.Pid()}
}

// federate links the exchanges or queues whose names start with prefix, until stop is called.
func (n *node) federate(b *testing.B, upstream *node, applyTo, prefix string) (stop func()) {
	const parameter, policy = "/api/parameters/federation-upstream/%2F/upstream", "/api/policies/%2F/federate"
	n.api.Call(b, "PUT", parameter, object{"value": object{
		"uri": upstream.amqpURL, "ack-mode": "on-confirm", "prefetch-count": prefetch,
	}})
	n.api.Call(b, "PUT", policy, object{
		"pattern": "^" + prefix, "apply-to": applyTo, "definition": object{"federation-upstream": "upstream"},
	})
	return func() {
		n.api.Call(b, "DELETE", policy, nil)
		n.api.Call(b, "DELETE", parameter, nil)
	}
}

// client is a connection with one channel in confirm mode.
type client struct {
	*amqp.Channel
	conn *amqp.Connection
	b    *testing.B
}

func (n *node) connect(b *testing.B) client {
	conn, err := amqp.Dial(n.amqpURL)
	must.Succeed(b, err)
	ch, err := conn.Channel()
	must.Succeed(b, err)
	must.Succeed(b, ch.Confirm(false))
	return client{Channel: ch, conn: conn, b: b}
}

func (c client) close() { c.conn.Close() }

func (c client) declareQueue(name string, args amqp.Table) {
	_, err := c.QueueDeclare(name, true, false, false, false, args)
	must.Succeed(c.b, err)
}

func (c client) deleteQueue(name string) {
	_, err := c.QueueDelete(name, false, false, false)
	must.Succeed(c.b, err)
}

// declareExchange declares a fanout exchange that is bound to queue.
func (c client) declareExchange(name, queue string) {
	must.Succeed(c.b, c.ExchangeDeclare(name, "fanout", true, false, false, false, nil))
	must.Succeed(c.b, c.QueueBind(queue, "", name, false, nil))
}

// publish returns when all count messages are confirmed.
func (c client) publish(exchange, key string, count int) {
	m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, bodySize)}
	confirms := make([]*amqp.DeferredConfirmation, count)
	for i := range confirms {
		var err error
		confirms[i], err = c.PublishWithDeferredConfirm(exchange, key, false, false, m)
		must.Succeed(c.b, err)
	}
	for _, confirm := range confirms {
		if !confirm.Wait() {
			c.b.Fatal("a publish was not confirmed")
		}
	}
}

// watch polls a queue until it has count messages. It returns their rate from the first poll that
// finds a message, which excludes the link's start.
func (c client) watch(queue string, count int) float64 {
	var start time.Time
	var first int
	must.Eventually(c.b, "the backlog arrives in "+queue, func() bool {
		q, err := c.QueueDeclarePassive(queue, true, false, false, false, nil)
		must.Succeed(c.b, err)
		if first == 0 {
			start = time.Now()
			first = q.Messages
		}
		return q.Messages >= count
	})
	if first >= count {
		c.b.Fatal("the backlog arrived within one poll; raise -backlog")
	}
	return float64(count-first) / time.Since(start).Seconds()
}
