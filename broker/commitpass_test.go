package broker

import (
	"fmt"
	"sync"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

// Each client publishes to all queues, and shares each of its two queues with another client. Queues
// therefore change their share, and workers stage into each other's outboxes.
func TestDividedPassKeepsOrder(t *testing.T) {
	const messages = 1000
	b := memoryBroker(t, Options{FS: vfs.NewMem(), JournalDir: "j", tuning: tuning{segmentBytes: 1 << 20}})
	clients := make([]*client, 9)
	for i := range clients {
		c := connect(t, b)
		c.ok(c.ch.Confirms())
		for _, queue := range []int{i, (i + 1) % len(clients)} {
			name := c.declare(QueueDeclare{Name: fmt.Sprint(queue), Durable: true})
			c.consume(ConsumeArgs{Queue: name, Tag: name, NoAck: true})
		}
		c.end()
		clients[i] = c
	}
	random := seeded.Rand(t)
	var publishers sync.WaitGroup
	for i, c := range clients {
		publishers.Go(func() {
			for n := range messages {
				c.publish("", fmt.Sprint(random.IntN(len(clients))), fmt.Sprintf("%d %04d", i, n))
				if random.IntN(10) == 0 {
					c.end()
				}
			}
			c.end()
		})
	}
	publishers.Wait()
	must.Eventually(t, "the last commit", func() bool { return b.store.Pending() == 0 })
	b.done.Pass()

	bodies := map[string]bool{}
	for _, c := range clients {
		last := map[string]string{} // by queue and publisher
		for i, d := range c.sink.take() {
			source := d.consumer + d.body[:1]
			if d.tag != uint64(i+1) || d.body <= last[source] || bodies[d.body] {
				t.Fatalf("delivery %d is %+v, after %q", i+1, d, last[source])
			}
			last[source], bodies[d.body] = d.body, true
		}
		confirmed := 0
		for _, event := range c.sink.events {
			before := confirmed
			_, err := fmt.Sscanf(event, "ack %d", &confirmed)
			if err != nil || confirmed <= before {
				t.Fatalf("%q follows confirm %d", event, before)
			}
		}
		if confirmed != messages {
			t.Errorf("%d publishes are confirmed", confirmed)
		}
	}
	if len(bodies) != messages*len(clients) {
		t.Errorf("%d messages were delivered", len(bodies))
	}
}
