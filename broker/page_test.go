package broker

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

// bodiesInMemory counts the queued and unacked entries that have their body.
func (b *Broker) bodiesInMemory() (n int) {
	visitBodies(b.queuesByID(), func(*Queue, *queue.Entry) bool { n++; return true })
	return n
}

func (b *Broker) pageAll(t *testing.T) {
	t.Helper()
	b.pager.softLimit.Store(0)
	b.pager.check()
	must.Eventually(t, "all bodies are paged", func() bool { return b.bodiesInMemory() == 0 })
}

// fillTransient publishes n numbered messages of about 1 kB with the routing key q.
func (c *client) fillTransient(exchange string, n int, a message.Attributes) (bodies []string) {
	a.Encoding, a.Expiration = message.AMQP, -1
	for i := range n {
		bodies = append(bodies, fmt.Sprint(i, strings.Repeat(".", 1000)))
		m := message.New(a, []byte(exchange), []byte("q"), nil, len(bodies[i]))
		copy(m.Body(), bodies[i])
		c.ok(c.ch.Publish(&Publish{Msg: m}))
	}
	c.end()
	return bodies
}

// Bodies that were in memory before the soft limit was reached are paged in every state.
func TestPagingInEveryState(t *testing.T) {
	const n = 700
	for _, state := range []string{"ready", "priority", "non-durable", "unacked", "got", "cancelled", "requeued", "delayed", "persistent unacked"} {
		t.Run(state, func(t *testing.T) {
			var now atomic.Int64
			now.Store(1000)
			b := memoryBroker(t, Options{JournalDir: t.TempDir(), FS: vfs.OS{}, NoSync: true, Now: now.Load, tuning: tuning{segmentBytes: 1 << 20}})
			c, holder := connect(t, b), connect(t, b)
			d := QueueDeclare{Name: "q", Durable: state != "non-durable" && state != "got"}
			a := message.Attributes{Persistent: state == "non-durable" || state == "persistent unacked"}
			switch state {
			case "priority":
				d.Args, a.Priority = table.Table{{Name: "x-max-priority", Value: table.IntValue(5)}}, 3
			case "delayed":
				a.Delay = 60_000
			}
			c.declare(d)
			b.sync(t)
			before := b.store.Committed()
			want := c.fillTransient("", n, a)
			if b.sync(t); state != "persistent unacked" && b.store.Committed()+uint64(b.store.Pending()) > before+10_000 {
				t.Error("messages were written below the soft limit")
			}
			switch state {
			case "got":
				for range n {
					holder.ch.Get("q", false, func(*Delivery, int) {})
				}
			case "unacked", "cancelled", "requeued", "persistent unacked":
				holder.consume(ConsumeArgs{Queue: "q", Tag: "k"})
				holder.end()
				must.Eventually(t, "the deliveries", func() bool { return b.Totals().Unacked == n })
			}
			switch state {
			case "cancelled":
				holder.ch.Cancel("k")
			case "requeued":
				holder.Close()
			}
			if got := b.bodiesInMemory(); got != n {
				t.Fatalf("%d bodies in memory, want %d", got, n)
			}
			b.pageAll(t)
			holder.Close()
			now.Add(a.Delay)
			got, _ := c.drain("q")
			eq(t, "after paging", got, want)
		})
	}
}

func TestPagedFanoutIsWrittenOnceAndNotRecovered(t *testing.T) {
	fs := vfs.NewMem()
	b, _ := diskBroker(t, fs, Snapshot{})
	c := connect(t, b)
	for i := range 20 {
		c.declare(QueueDeclare{Name: fmt.Sprint(i), Durable: true})
		c.ok(c.BindQueue(fmt.Sprint(i), "amq.fanout", "", nil))
	}
	want := c.fillTransient("amq.fanout", 300, message.Attributes{})
	b.pageAll(t)
	if s, _ := b.JournalStats(); s.Appended > 2*300*1000 {
		t.Errorf("%d bytes written for 300 messages of 1 kB", s.Appended)
	}
	got, _ := c.drain("7")
	eq(t, "after paging", got, want)
	c.Close()
	b.Close()
	b, _ = diskBroker(t, fs, Snapshot{})
	defer b.Close()
	if got := b.Totals(); got.Queues != 20 || got.Ready != 0 {
		t.Errorf("after a restart: %+v", got)
	}
}

// Messages stay deliverable while their write is pending, and after it has failed.
func TestPagingNeverDelaysOrLosesMessages(t *testing.T) {
	var failing atomic.Bool
	result := make(chan struct{})
	b, _ := diskBroker(t, &vfs.Faults{FS: vfs.NewMem(), Check: func(op vfs.Op) error {
		if op.Kind != vfs.OpSync || !failing.Load() {
			return nil
		}
		<-result
		return syscall.EIO
	}}, Snapshot{})
	defer b.Close()
	c := connect(t, b)
	defer c.Close()
	c.declare(QueueDeclare{Name: "q"})
	want := c.fillTransient("", 20, message.Attributes{})
	must.Eventually(t, "an idle journal", func() bool { return b.store.Pending() == 0 })
	failing.Store(true)
	b.pager.softLimit.Store(0)
	b.pager.check()
	must.Eventually(t, "the write", func() bool { return b.store.Pending() > 0 })
	first, _ := c.get("q")
	close(result)
	must.Eventually(t, "the failure", func() bool { return b.pager.state.Load() != pagerActive })
	rest, _ := c.drain("q")
	eq(t, "after the failure", append([]string{first}, rest...), want)
}
