//go:build linux

package cluster

import (
	"errors"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// An idle quorum queue has recorded that it delivered nothing. A leader without a majority cannot
// cancel that record, so its successor would not flag what it delivers.
func TestDeliveryOfACutOffLeaderIsFlagged(t *testing.T) {
	t.Parallel()
	const idle = 2500 * time.Millisecond // more than two periods of the queue's timer
	c := newCluster(t, "--cluster-election-timeout=3s").start()
	nodes := c.healthy()
	leader, followers := nodes[0], nodes[1:]
	ch := leader.connect()
	_, err := ch.QueueDeclare("q", true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
	must.Succeed(t, errors.Join(err, publish(ch.Channel, "q", []byte("m"))))
	time.Sleep(idle) // the idle period is the subject, and nothing shows its end

	for _, n := range followers {
		n.kill()
	}
	deliveries, _ := ch.Consume("q", "", false, false, false, false, nil) // nil if the leader has stepped down
	delivered := false
	select {
	case _, delivered = <-deliveries:
	case <-time.After(idle):
	}
	leader.kill()
	for _, n := range followers {
		n.start()
	}
	followers[0].retry(func(ch *amqp.Channel) error {
		d, found, err := ch.Get("q", false)
		if err == nil && (!found || delivered && !d.Redelivered) {
			t.Errorf("found: %v, delivered before: %v, redelivered flag: %v", found, delivered, d.Redelivered)
		}
		return err
	})
}
