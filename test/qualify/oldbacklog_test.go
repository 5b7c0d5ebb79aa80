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
	w.withLeaderChannel(func(ch *amqp.Channel) {
		must.Succeed(w.c, ch.Confirm(false))
		for i := range oldMessages {
			m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: oldBody(i)}
			if !must.Get(ch.PublishWithDeferredConfirm("", oldQueue, false, false, m))(w.c).Wait() {
				w.c.Fatalf("message %d of the old backlog was not confirmed", i)
			}
		}
	})
}

func (w *workload) checkOldBacklog() {
	w.withLeaderChannel(func(ch *amqp.Channel) {
		for i := range oldMessages + 1 {
			d, found, err := ch.Get(oldQueue, true)
			must.Succeed(w.c, err)
			if found != (i < oldMessages) || found && !bytes.Equal(d.Body, oldBody(i)) {
				w.c.Fatalf("message %d of the old backlog is %.16q", i, d.Body)
			}
		}
	})
}
