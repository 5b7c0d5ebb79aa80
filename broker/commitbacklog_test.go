package broker

import (
	"bytes"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/must"
)

var bulkBody = strings.Repeat("x", 40<<10)

func newBacklogNode(t *testing.T, backlog time.Duration) *testNode {
	n := newTestNode(t)
	n.backlog = backlog
	n.restart()
	n.declare(QueueDeclare{Name: "queue", Durable: true})
	n.declare(QueueDeclare{Name: "transient"})
	n.declare(QueueDeclare{Name: "stream", Durable: true, Args: table.Table{{Name: "x-queue-type", Value: table.StringValue("stream")}}})
	n.commit()
	return n
}

func (c *client) waitsForJournal() bool {
	c.peer.pauseMu.Lock()
	defer c.peer.pauseMu.Unlock()
	return c.peer.paused&Reason(flow.Journal) != 0
}

// publishUntilPaused sends at most limit messages, and reports whether the client then waits.
func (c *client) publishUntilPaused(queue string, limit int) bool {
	for i := 0; i < limit && !c.waitsForJournal(); i++ {
		c.publish("", queue, bulkBody)
		c.end()
	}
	return c.waitsForJournal()
}

func TestOnlyBulkPublishersWaitAtTheBacklogTarget(t *testing.T) {
	for _, destination := range []string{"queue", "stream"} {
		t.Run(destination, func(t *testing.T) {
			n := newBacklogNode(t, 10*time.Millisecond)
			n.syncs.Shut()
			var bulk []*client
			for range 40 {
				c := connect(t, n.b)
				defer c.Close()
				c.publishUntilPaused(destination, 2)
				n.publish("", destination, "small")
				n.end()
				if !c.publishUntilPaused(destination, 30) {
					t.Fatalf("a bulk publisher continues with %d pending bytes", n.b.store.Pending())
				}
				bulk = append(bulk, c)
			}
			if n.publishUntilPaused("transient", 10) {
				t.Error("a client that stores little has to wait")
			}
			// The first ones that resume publish nothing, so no commit resumes the others.
			n.syncs.Open()
			for _, c := range bulk {
				must.Eventually(t, "the publisher resumes", func() bool { return !c.waitsForJournal() })
			}
		})
	}
}

// pausesAtTarget stalls the disk, and publishes twice the target of the backlog.
// meanwhile runs when the client has become a bulk publisher.
func (n *testNode) pausesAtTarget(c *client, meanwhile func()) bool {
	n.syncs.Shut()
	c.publishUntilPaused("queue", 3)
	meanwhile()
	paused := c.publishUntilPaused("queue", 2*int(n.b.backlog.Target())/len(bulkBody))
	n.syncs.Open()
	must.Eventually(n.test, "the backlog is committed", func() bool { return n.b.store.Pending() == 0 && !c.waitsForJournal() })
	return paused
}

func TestLoneBulkPublisherHasALargerBacklog(t *testing.T) {
	n := newBacklogNode(t, 10*time.Millisecond)
	n.ok(n.ch.Confirms())
	n.syncs.Shut()
	if !n.publishUntilPaused("queue", 300) {
		t.Fatal("the backlog has no limit")
	}
	limit := flow.LoneFactor * n.b.backlog.Target()
	if pending := n.b.store.Pending(); pending <= limit || pending > limit+2*int64(len(bulkBody)) {
		t.Errorf("the publisher has stopped at %d pending bytes, and the limit is %d", pending, limit)
	}
}

func TestEveryWaitForACommitPacesBulkPublishers(t *testing.T) {
	publishTo := func(queue string) func(_, other *client) {
		return func(_, other *client) {
			other.publish("", queue, "small")
			other.end()
		}
	}
	for _, c := range []struct {
		name  string
		act   func(bulk, other *client)
		paces bool
	}{
		{"nothing", func(_, _ *client) {}, false},
		{"transient queue", publishTo("transient"), false},
		{"queue", publishTo("queue"), true},
		{"stream", publishTo("stream"), true},
		{"declaration", func(_, other *client) {
			other.declare(QueueDeclare{Name: "new", Durable: true})
			other.ch.Answer([]byte("declared"))
			other.end()
		}, true},
		{"HTTP request", func(_, other *client) {
			other.declare(QueueDeclare{Name: "new", Durable: true})
			other.end()
			other.b.Settled()
		}, true},
		{"second channel", func(bulk, _ *client) {
			ch, e := bulk.Open(2, bulk.sink)
			bulk.ok(e)
			second := &client{t: bulk.t, Conn: bulk.Conn, ch: ch}
			publishTo("queue")(nil, second)
		}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newBacklogNode(t, 10*time.Millisecond)
			bulk, other := connect(t, n.b), connect(t, n.b)
			defer bulk.Close()
			defer other.Close()
			if paced := n.pausesAtTarget(bulk, func() { c.act(bulk, other) }); paced != c.paces {
				t.Errorf("the bulk publisher is paced: %t", paced)
			}
		})
	}
}

func TestRareNeighbourIsRemembered(t *testing.T) {
	n := newBacklogNode(t, 10*time.Millisecond)
	bulk := connect(t, n.b)
	defer bulk.Close()
	n.pausesAtTarget(bulk, func() {
		n.publish("", "queue", "small")
		n.end()
	})
	n.clock.Add(flow.NeighbourMillis - 1)
	if !n.pausesAtTarget(bulk, func() {}) {
		t.Error("the neighbour is forgotten early")
	}
	n.clock.Add(1)
	if n.pausesAtTarget(bulk, func() {}) {
		t.Error("the publisher is paced without a neighbour")
	}
}

func TestBacklogIsFixedWithoutTheSetting(t *testing.T) {
	n := newBacklogNode(t, 0)
	n.syncs.Shut()
	if !n.publishUntilPaused("queue", 300) || n.b.store.Pending() < 8<<20 {
		t.Errorf("the publisher has stopped at %d pending bytes", n.b.store.Pending())
	}
}

func TestDeadLettersKeepToTheBacklogTarget(t *testing.T) {
	const messages = 150
	n := newBacklogNode(t, 0)
	n.declare(QueueDeclare{Name: "source", Durable: true, Args: table.Table{
		{Name: "x-message-ttl", Value: table.IntValue(1000)},
		{Name: "x-dead-letter-exchange", Value: table.StringValue("")},
		{Name: "x-dead-letter-routing-key", Value: table.StringValue("queue")},
	}})
	n.publishUntilPaused("source", messages)
	n.backlog = 10 * time.Millisecond
	n.restart()
	n.syncs.Shut()
	n.clock.Add(2000)
	must.Eventually(t, "a writer of dead letters waits for the disk", func() bool {
		n.clock.Add(roomRetry.Milliseconds())
		n.b.timers.fire()
		stacks := make([]byte, 1<<20)
		return bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("(*Pacer).Wait")) && n.b.store.Behind()
	})
	if pending := n.b.store.Pending(); pending > 3*n.b.backlog.Target() {
		t.Errorf("%d bytes are pending", pending)
	}
	n.syncs.Open()
	must.Eventually(t, "all dead letters", func() bool {
		n.clock.Add(roomRetry.Milliseconds())
		n.b.timers.fire()
		return counts(n.b, "queue").Ready == messages
	})
}
