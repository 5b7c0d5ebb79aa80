//go:build linux

package cluster

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

func TestNonDurableExchangesSurviveLeaderChanges(t *testing.T) {
	t.Parallel()
	const count = 100
	for name, change := range map[string]func(nodes []*node){
		"transfer": func(nodes []*node) { nodes[0].run("cluster", "transfer") },
		"kill all": func(nodes []*node) {
			for _, n := range nodes {
				n.kill()
			}
			nodes[0].c.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t).start()
			nodes := c.healthy()
			ch := nodes[0].connect()
			for exchange, queue := range map[string]string{"events": "orders", "again": "work"} {
				must.Succeed(t, ch.ExchangeDeclare(exchange, "fanout", false, false, false, false, nil))
				must.Get(ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": "quorum"}))(t)
				must.Succeed(t, ch.QueueBind(queue, "", exchange, false, nil))
			}
			args := amqp.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "again"}
			must.Get(ch.QueueDeclare("waiting", true, false, false, false, args))(t)
			for range count {
				must.Succeed(t, publish(ch.Channel, "waiting", nil))
			}

			change(nodes)
			ch = c.healthy()[0].connect()
			must.Succeed(t, ch.ExchangeDeclare("events", "fanout", false, false, false, false, nil))
			// Rejections take the place of a TTL, which could end before the leader has changed.
			waiting := must.Get(ch.Consume("waiting", "", false, false, false, false, nil))(t)
			for range count {
				must.Succeed(t, ch.Publish("events", "", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent}))
				must.Succeed(t, must.Receive(t, waiting).Reject(false))
			}
			for _, queue := range []string{"orders", "work"} {
				must.Eventually(t, "all messages are in "+queue, func() bool {
					return must.Get(ch.QueueDeclarePassive(queue, true, false, false, false, nil))(t).Messages == count
				})
			}
		})
	}
}
