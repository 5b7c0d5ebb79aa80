//go:build linux

package cluster

import (
	"errors"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

func TestCrashesCountTowardTheDeliveryLimit(t *testing.T) {
	for name, prepare := range map[string]func(testing.TB) *cluster{
		"standalone": newSingle, "cluster": func(t testing.TB) *cluster { return newCluster(t) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := prepare(t).start()
			leader := c.healthy()[0]
			ch := leader.connect()
			_, err := ch.QueueDeclare("dead", true, false, false, false, nil)
			must.Succeed(t, err)
			for _, queue := range []string{"fetched", "consumed"} {
				_, err := ch.QueueDeclare(queue, true, false, false, false, amqp.Table{
					"x-queue-type": "quorum", "x-delivery-limit": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
				})
				must.Succeed(t, errors.Join(err, publish(ch.Channel, queue, []byte("poison")), publish(ch.Channel, queue, []byte("waiting"))))
			}
			expect := func(body string, count any) {
				t.Helper()
				must.Succeed(t, ch.Qos(1, 0, false))
				deliveries, err := ch.Consume("consumed", "", false, false, false, false, nil)
				must.Succeed(t, err)
				consumed := must.Receive(t, deliveries)
				fetched, _, err := ch.Get("fetched", false)
				must.Succeed(t, err)
				for _, d := range []amqp.Delivery{consumed, fetched} {
					if got := d.Headers["x-delivery-count"]; string(d.Body) != body || got != count {
						t.Fatalf("%s: got %q with count %v, want %q with %v", d.RoutingKey, d.Body, got, body, count)
					}
				}
			}
			for _, count := range []any{nil, int64(1)} {
				expect("poison", count)
				leader.kill()
				leader.start()
				leader = c.healthy()[0]
				ch = leader.connect()
			}
			expect("waiting", nil)
			dead, err := ch.Consume("dead", "", true, false, false, false, nil)
			must.Succeed(t, err)
			for range 2 {
				if d := must.Receive(t, dead); string(d.Body) != "poison" || d.Headers["x-first-death-reason"] != "delivery_limit" {
					t.Errorf("dead letter %q with headers %v", d.Body, d.Headers)
				}
			}
		})
	}
}
