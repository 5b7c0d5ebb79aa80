//go:build linux

package shovel_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const upstreamParameter = "/api/parameters/federation-upstream/%2F/up"

func (n *node) setUpstream(upstream *node) {
	n.call("PUT", upstreamParameter, object{"value": object{"uri": upstream.amqp, "reconnect-delay": 1, "resource-cleanup-mode": "never"}})
}

// federate binds a queue to an exchange of the same name, and returns when the upstream's messages reach it.
func (n *node) federate(name string, upstream *node) {
	n.call("PUT", "/api/exchanges/%2F/"+name, object{"type": "direct", "durable": true})
	n.declare(name, nil)
	n.call("POST", "/api/bindings/%2F/e/"+name+"/q/"+name, object{"routing_key": "k"})
	n.setUpstream(upstream)
	n.call("PUT", "/api/policies/%2F/federate", object{"pattern": "^" + name, "apply-to": "exchanges", "definition": object{"federation-upstream-set": "all"}})
	must.Eventually(n.t, "the link's binding", func() bool {
		_, text := upstream.api.Request("GET", "/api/exchanges/%2F/"+name+"/bindings/source", nil)
		return strings.Contains(string(text), "federation: ")
	})
}

func (n *node) publish(exchange, body string) {
	ch := n.channel()
	must.Succeed(n.t, ch.Confirm(false))
	must.Get(ch.PublishWithDeferredConfirm(exchange, "k", false, false, amqp.Publishing{DeliveryMode: 2, Body: []byte(body)}))(n.t).Wait()
}

// expect removes a queue's messages, and compares their exchanges, keys and bodies.
func (n *node) expect(queue string, want ...string) {
	n.t.Helper()
	must.Eventually(n.t, "messages in "+queue, func() bool { return n.depth(queue) == len(want) })
	ch := n.channel()
	for _, text := range want {
		d, _, _ := ch.Get(queue, true)
		equal(n.t, queue, d.Exchange+" "+d.RoutingKey+" "+string(d.Body), text)
	}
}

func (n *node) awaitConsumers(queue string, count int) {
	ch := n.channel()
	must.Eventually(n.t, "the consumers of "+queue, func() bool {
		return must.Get(ch.QueueDeclarePassive(queue, false, false, false, false, nil))(n.t).Consumers == count
	})
}

func TestInteropMigrateFederation(t *testing.T) {
	rabbit := startRabbitMQ(t)

	t.Run("downstream", func(t *testing.T) {
		upstream, dest := startFireMQ(t), startFireMQ(t)
		rabbit.call("PUT", upstreamParameter, object{"value": object{"uri": upstream.amqp}})
		contains(t, dest.migrateFrom(rabbit, 0, "--dry-run"), "upstream 'up' in vhost '/'", "set resource-cleanup-mode to never")
		rabbit.federate("in", upstream)
		contains(t, dest.migrateFrom(rabbit, 0, "--definitions-only"), "takes the cluster name 'test")
		upstream.publish("in", "before")
		must.Eventually(t, "the first message", func() bool { return rabbit.depth("in") == 1 })

		dest.kill() // so that a backlog builds up
		rabbit.call("DELETE", upstreamParameter, nil)
		upstream.awaitConsumers("federation: in -> "+clusterName(rabbit), 0)
		upstream.publish("in", "backlog")
		dest.launch()
		dest.expect("in", "in k backlog")
		dest.migrateFrom(rabbit, 0, "--messages-only")
		upstream.publish("in", "after")
		dest.expect("in", "in k before", "in k after")
	})

	t.Run("upstream", func(t *testing.T) {
		satellite := startRabbitMQWith(t, brokertest.RabbitMQOptions{Plugins: "rabbitmq_federation_management", Conf: "cluster_name = satellite"})
		dest := startFireMQ(t)
		const queue = "federation: out -> satellite"
		satellite.federate("out", rabbit)
		satellite.call("DELETE", upstreamParameter, nil)
		rabbit.awaitConsumers(queue, 0)
		rabbit.publish("out", "backlog")
		contains(t, dest.migrateFrom(rabbit, 0), "belongs to a federation downstream", "1 messages moved")
		dest.publish("out", "before the link connects")
		satellite.setUpstream(dest)
		satellite.expect("out", "out k backlog", "out k before the link connects")
		dest.publish("out", "after")
		satellite.expect("out", "out k after")
	})
}

func clusterName(n *node) string {
	c := must.Get(amqp.Dial(n.amqp))(n.t)
	defer c.Close()
	return c.Properties["cluster_name"].(string)
}
