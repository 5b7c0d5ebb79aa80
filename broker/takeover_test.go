package broker

import (
	"fmt"
	"testing"

	"github.com/firemq/firemq/frames/table"
)

var takeoverQueues = []struct {
	name string
	args []table.Field
}{
	{"classic", nil},
	{"priorities", []table.Field{number("x-max-priority", 3)}},
	{"quorum", []table.Field{word("x-queue-type", "quorum")}},
	{"quorum without a limit", []table.Field{word("x-queue-type", "quorum"), number("x-delivery-limit", -1)}},
}

var departures = []struct {
	name  string
	leave func(*client, *Consumer)
}{
	{"disconnect", func(c *client, _ *Consumer) { c.Close() }},
	{"detach", func(c *client, k *Consumer) {
		k.Close()
		c.end()
	}},
	{"unsubscribe and release", func(c *client, k *Consumer) {
		c.ch.Cancel(k.Tag)
		c.end()
		c.ok(c.ch.Release(0, true))
		c.end()
	}},
}

// withStandby gives the queue q an active consumer with unacked messages, and then lets n consume.
func (n *testNode) withStandby(args []table.Field, prefetch uint16, messages int) (*client, *Consumer) {
	n.classic("q", append([]table.Field{enabled("x-single-active-consumer")}, args...)...)
	active := n.client
	n.test.Cleanup(active.Close)
	n.ok(n.ch.Qos(prefetch, false))
	k := n.consume(ConsumeArgs{Queue: "q", Releases: true})
	for i := range messages {
		n.publish("", "q", fmt.Sprint(i))
	}
	n.commit()
	n.receive(min(messages, int(prefetch)))
	n.client = connect(n.test, n.b)
	n.consume(ConsumeArgs{Queue: "q"})
	n.end()
	return active, k
}

func (n *testNode) expectInOrder(count int) {
	n.t.Helper()
	for i, d := range n.receive(count) {
		if d.body != fmt.Sprint(i) {
			n.t.Fatalf("delivery %d is message %s", i, d.body)
		}
	}
}

func TestTakeoverDuringACommit(t *testing.T) {
	for _, q := range takeoverQueues {
		for _, d := range departures {
			t.Run(q.name+" "+d.name, func(t *testing.T) {
				n := newTestNode(t)
				active, k := n.withStandby(q.args, 100, 4)
				n.syncs.Shut()
				n.publish("", "q", "4")
				n.end()
				d.leave(active, k)
				n.syncs.Open()
				n.expectInOrder(5)
			})
		}
	}
}

func TestTakeoverAtAnyPrefetch(t *testing.T) {
	for _, prefetch := range []uint16{1, sweepBatch + 1, settleNow + 2000} {
		for _, q := range takeoverQueues {
			for _, d := range departures {
				t.Run(fmt.Sprint(prefetch, " ", q.name, " ", d.name), func(t *testing.T) {
					n := newTestNode(t)
					total := int(prefetch) + 100
					active, k := n.withStandby(q.args, prefetch, total)
					n.b.upkeep.working.Lock() // the standby gets the time to overtake the rest of the requeue
					d.leave(active, k)
					n.commit()
					n.b.reader.Wait()
					n.b.upkeep.working.Unlock()
					n.expectInOrder(total)
				})
			}
		}
	}
}

func TestStandbyOutwaitsAMessageThatIsNotReleased(t *testing.T) {
	n := newTestNode(t)
	active, k := n.withStandby(nil, 1, 2)
	active.ch.Cancel(k.Tag)
	active.end()
	n.elapse(999)
	if got := n.sink.take(); len(got) > 0 {
		t.Fatalf("the standby has not waited: %v", got)
	}
	n.elapse(1)
	if got := n.receive(1); got[0].body != "1" {
		t.Errorf("the standby received %v", got)
	}
}
