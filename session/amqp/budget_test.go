package amqp

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/session/internal/sessiontest"
)

const (
	fanoutWidth = 300
	burstSize   = 200
	maxTurnWork = 20_000 // the broker's turn budget plus one operation
)

// bindQueues declares fanoutWidth queues and binds each with the given queue.bind fields.
func (c *client) bindQueues(declare, bind string) {
	for i := range fanoutWidth {
		c.send(fmt.Sprintf(`1 queue.declare queue="q%d" %s`, i, declare), fmt.Sprintf(`1 queue.bind queue="q%d" %s`, i, bind))
		c.out.Settle()
	}
	if got := c.got(); len(got) != 2*fanoutWidth {
		c.t.Fatal(list(got))
	}
}

func emptyMessages(n int, exchange, key string, deliveryMode byte) []byte {
	b := (&amqp.BasicPublish{Exchange: []byte(exchange), RoutingKey: []byte(key)}).AppendFrame(nil, 1)
	return bytes.Repeat(amqp.AppendContentHeader(b, 1, 0, []byte{0x10, 0, deliveryMode}), n)
}

// expectBoundedTurns delivers input in one read and runs turns until work has reached total.
func (c *client) expectBoundedTurns(input []byte, total int, work func() int) {
	c.t.Helper()
	c.s.OnData(input)
	for done := 0; done < total; c.out.Step() {
		now := work()
		if now == done || now-done > maxTurnWork {
			c.t.Fatalf("a turn did %d units of work, want 1 to %d", now-done, maxTurnWork)
		}
		if done = now; done < total {
			if c.tick(200); c.out.Closed {
				c.t.Fatalf("the throttled client was closed: %v", c.out.Aborted)
			}
			if c.out.SentAt < c.out.Now-60e9 {
				c.t.Fatal("the throttled client received no heartbeat")
			}
		}
	}
	if c.out.Paused != 0 {
		c.t.Fatalf("reading is still paused: %b", c.out.Paused)
	}
}

func TestTurnIsBoundedByEnqueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(t)
		c := openChannel(t, b, Options{})
		c.bindQueues("", `exchange="amq.fanout"`)
		c.expectBoundedTurns(emptyMessages(burstSize, "amq.fanout", "", 1), burstSize*fanoutWidth,
			func() int { return b.Totals().Ready })
	})
}

func TestTurnIsBoundedByRoutingWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(t)
		c := openChannel(t, b, Options{})
		// Each message is compared with every binding and matches only the last.
		c.bindQueues("", `exchange="amq.headers" arguments={flag=t1}`)
		c.send(`1 queue.bind queue="q0" exchange="amq.headers"`)
		c.expectBoundedTurns(emptyMessages(burstSize, "amq.headers", "", 1), burstSize*fanoutWidth,
			func() int { return b.Totals().Ready * fanoutWidth })
	})
}

func TestTurnIsBoundedByRequeues(t *testing.T) {
	const unacked, recovers = 1000, 40
	c := openChannel(t, newBroker(t), Options{})
	c.send(`1 queue.declare queue="q"`, `1 basic.consume queue="q" consumer-tag="marker"`)
	c.feed(emptyMessages(unacked, "", "q", 1))
	c.out.Take()
	input := bytes.Repeat((&amqp.BasicRecover{Requeue: true}).AppendFrame(nil, 1), recovers)
	delivered := 0
	c.expectBoundedTurns(input, unacked*recovers, func() int {
		delivered += bytes.Count(c.out.Take(), []byte("marker"))
		return delivered
	})
}

// wideTransaction opens a transaction that publishes to all queues and acknowledges one message.
func wideTransaction(t *testing.T, b *broker.Broker, declare string, deliveryMode byte) *client {
	c := openChannel(t, b, Options{})
	c.bindQueues(declare, `exchange="amq.fanout"`)
	c.feed(emptyMessages(1, "", "q0", deliveryMode))
	c.send(`1 basic.get queue="q0"`, "1 tx.select", "1 basic.ack delivery-tag=1")
	c.feed(emptyMessages(burstSize, "amq.fanout", "", deliveryMode))
	c.out.Settle()
	c.got()
	return c
}

func TestLargeCommitLeavesTheEventLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(t)
		c := wideTransaction(t, b, "", 1)
		c.s.OnData(encode(t, "1 tx.commit", "2 channel.open"))
		c.expect()
		c.out.Settle()
		c.expect("1 tx.commit-ok", "2 channel.open-ok")
		if n := b.Totals(); n.Ready != burstSize*fanoutWidth || n.Unacked != 0 {
			t.Fatalf("after the commit: %+v", n)
		}
	})
}

func TestLargeCommitWaitsForTheDisk(t *testing.T) {
	sessiontest.OnHeldDisk(t, openBroker, func(t *testing.T, b *broker.Broker, gate *vfs.Gate) {
		c := wideTransaction(t, b, "durable", persistent)
		gate.Shut()
		c.send("1 tx.commit")
		c.out.Settle()
		c.expect()
		gate.Open()
		c.out.Settle()
		c.expect("1 tx.commit-ok")
	})
}

func TestLargeCommitReportsRefusedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := wideTransaction(t, newBroker(t), `arguments={x-max-length=I5 x-overflow=S"reject-publish"}`, 1)
		c.send("1 tx.commit")
		c.out.Settle()
		if got := c.out.Take(); !bytes.Contains(got, []byte("partial tx completion")) {
			t.Fatalf("got %q", got)
		}
	})
}

func TestLargeCommitIsAtomicWhenTheConnectionIsLost(t *testing.T) {
	for _, started := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newBroker(t)
			c := wideTransaction(t, b, "", 1)
			c.s.OnData(encode(t, "1 tx.commit"))
			for started && b.Totals().Ready == 0 {
			}
			c.lose()
			synctest.Wait()
			if n := b.Totals(); !slices.Contains([]int{1, burstSize * fanoutWidth}, n.Ready) || n.Unacked != 0 {
				t.Fatalf("neither committed nor rolled back: %+v", n)
			}
		})
	}
}
