//go:build linux

package qualify

import (
	"bytes"
	"context"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// The old backlog fills more than a journal segment before a cycle's traffic, and has no consumer
// until its end. Later segments are therefore freed out of order during the faults.
const (
	oldQueue    = "old"
	oldMessages = 640
)

func oldBody(i int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%8d", i), 8<<10) }

func (w *workload) withLeaderChannel(use func(*amqp.Channel)) {
	ctx, cancel := context.WithTimeout(context.Background(), *patience)
	defer cancel()
	use(must.Get(openChannel(ctx, w.c.healthy().url("amqp", "amqp")))(w.c))
}

func (w *workload) fillOldBacklog() {
	w.declare(w.c.healthy(), oldQueue, false, nil)
	w.publishBodies(oldQueue, oldMessages)
}

// publishBodies publishes the first count results of oldBody.
func (w *workload) publishBodies(queue string, count int) {
	w.withLeaderChannel(func(ch *amqp.Channel) {
		must.Succeed(w.c, ch.Confirm(false))
		for i := range count {
			m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: oldBody(i)}
			if !must.Get(ch.PublishWithDeferredConfirm("", queue, false, false, m))(w.c).Wait() {
				w.c.Fatalf("message %d of the queue %s was not confirmed", i, queue)
			}
		}
	})
}

func (w *workload) checkOldBacklog() { w.c.checkBodies(w.c.healthy(), oldQueue, oldMessages) }

// checkBodies drains a queue, which must have the first count results of oldBody.
func (c *campaign) checkBodies(n *node, queue string, count int) {
	ctx, cancel := context.WithTimeout(context.Background(), *patience)
	defer cancel()
	ch := must.Get(openChannel(ctx, n.url("amqp", "amqp")))(c)
	for i := range count + 1 {
		d, found, err := ch.Get(queue, true)
		must.Succeed(c, err)
		if found != (i < count) || found && !bytes.Equal(d.Body, oldBody(i)) {
			c.Fatalf("message %d of the queue %s on %s is %.16q", i, queue, n.Name, d.Body)
		}
	}
}
