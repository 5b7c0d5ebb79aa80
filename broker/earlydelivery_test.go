package broker

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/private"
)

func newEarlyNode(t *testing.T) *testNode {
	n := newTestNode(t)
	n.deliverEarly = true
	return n.useTrash(TrashOptions{})
}

func eachEarlyQueue(t *testing.T, f func(n *testNode, queueType table.Field)) {
	for _, name := range []string{"classic", "quorum"} {
		t.Run(name, func(t *testing.T) { f(newEarlyNode(t), word("x-queue-type", name)) })
	}
}

// stopDisk makes every later commit hang until n.syncs opens.
func (n *testNode) stopDisk() {
	n.commit()
	n.syncs.Shut()
}

// worker returns another connection that consumes from a queue.
func (n *testNode) worker(queue string) *client {
	c := connect(n.t, n.b)
	c.consume(ConsumeArgs{Queue: queue})
	c.end()
	return c
}

// expectDelivered checks the deliveries since the last call, after all that needs no commit.
func (c *client) expectDelivered(want string) {
	c.t.Helper()
	c.b.done.Pass()
	eq(c.t, "deliveries", c.sink.bodies(), strings.Fields(want))
}

func (c *client) lastConfirm() uint64 {
	c.peer.mu.Lock()
	defer c.peer.mu.Unlock()
	return c.sink.confirmed
}

// deliveredBeforeFsync publishes a message to the queue q on a stopped disk, and returns what a consumer gets.
func deliveredBeforeFsync(n *testNode) string {
	w := n.worker("q")
	defer w.Close()
	n.stopDisk()
	defer n.syncs.Open()
	n.publish("", "q", "a")
	n.end()
	n.b.done.Pass()
	got := w.sink.take()
	for _, d := range got {
		w.ok(w.ch.Ack(d.tag, false))
	}
	w.end()
	return fmt.Sprint(len(got))
}

func TestEarlyMessageArrivesBeforeItsConfirm(t *testing.T) {
	eachEarlyQueue(t, func(n *testNode, queueType table.Field) {
		n.classic("q", queueType)
		n.classic("other", queueType)
		n.ok(n.ch.Confirms())
		w, other := n.worker("q"), n.worker("other")
		n.stopDisk()
		n.publish("", "q", "a")
		n.publish("", "other", "b") // a batch for several queues has a path of its own
		n.publish("", "q", "c")
		n.end()
		w.expectDelivered("a c")
		other.expectDelivered("b")
		w.ok(w.ch.Ack(0, true))
		w.end()
		n.b.done.Pass()
		if seq := n.lastConfirm(); seq != 0 {
			n.t.Fatalf("publish %d is confirmed before its fsync", seq)
		}
		n.syncs.Open()
		must.Eventually(n.t, "the confirms", func() bool { return n.lastConfirm() == 3 })
	})
}

func TestEarlyDeliveryFollowsPolicyAndSetting(t *testing.T) {
	for _, c := range []struct {
		setting bool
		policy  table.Value
		want    bool
	}{
		{false, table.Value{}, false},
		{false, table.BoolValue(true), true},
		{true, table.Value{}, true},
		{true, table.BoolValue(false), false},
	} {
		n := newTestNode(t)
		n.deliverEarly = c.setting
		n.restart()
		n.classic("q")
		if c.policy.Kind != 0 {
			n.policyFor("q", table.Field{Name: "deliver-early", Value: c.policy})
		}
		for _, next := range []func(){n.restart, n.crash, func() {}} {
			early, shown := deliveredBeforeFsync(n) == "1", n.view("q").deliversEarly
			if early != c.want || shown != c.want {
				t.Fatalf("%+v: the delivery is early: %t; the view says %t", c, early, shown)
			}
			n.commit()
			n.takeAll("q")
			next()
		}
	}
}

func TestOnlyStoredQueuesAreShownAsEarly(t *testing.T) {
	n := newEarlyNode(t)
	n.classic("stream", streamType)
	n.declare(QueueDeclare{Name: "transient"})
	for _, name := range []string{"stream", "transient"} {
		if n.queueNamed(name).View().deliversEarly {
			t.Errorf("%s is shown as delivering early", name)
		}
	}
}

func TestPolicyEndsEarlyDeliveryAtOnce(t *testing.T) {
	n := newEarlyNode(t)
	n.classic("q")
	n.stopDisk()
	n.publish("", "q", "a")
	n.end()
	n.policyFor("q", table.Field{Name: "deliver-early", Value: table.BoolValue(false)})
	w := n.worker("q")
	w.expectDelivered("")
	n.ok(n.b.DeletePolicy("/", "q", false))
	w.expectDelivered("a")
}

// Each case puts the message "late" into the queue q while the disk is stopped.
func TestExceptionsWaitAndAreNotOvertaken(t *testing.T) {
	background := func(n *testNode, request func(*Conn) *Error) {
		c, done := connect(n.t, n.b), make(chan *Error, 1)
		go func() { done <- request(c.Conn) }()
		n.t.Cleanup(func() { n.ok(<-done) })
	}
	dedupExchange := func(args ...table.Field) func(*testNode) {
		return func(n *testNode) {
			n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "x", Type: "x-message-deduplication", Args: args}))
			n.ok(n.BindQueue("q", "x", "", nil))
			n.publishTo("x", "", "first", true, header("first")) // it creates the store of the keys
			n.commit()
			n.takeAll("q")
		}
	}
	keyToExchange := func(n *testNode) { n.publishTo("x", "", "late", true, header("key")) }
	inSource := func(args ...table.Field) func(*testNode) {
		return func(n *testNode) {
			n.classic("source", args...)
			n.put("source", "late")
		}
	}
	for _, c := range []struct {
		name         string
		prepare, add func(*testNode)
	}{
		{"transaction", nil, func(n *testNode) {
			tx := connect(n.t, n.b)
			tx.ok(tx.ch.TxSelect())
			tx.publish("", "q", "late")
			tx.ok(tx.ch.TxCommit())
			tx.end()
		}},
		{
			"key of the queue",
			func(n *testNode) { n.policyFor("q", enabled("message-deduplication")) },
			func(n *testNode) { n.publishKey("q", "late", true, header("key")) },
		},
		{"key of an exchange in memory", dedupExchange(number("x-cache-size", 3)), keyToExchange},
		{"key of an exchange on disk", dedupExchange(diskCacheArgs()...), keyToExchange},
		{"rejected dead letter", inSource(deadLetterTo("q")...), func(n *testNode) { n.nackHead("source", false) }},
		{"expired dead letter", inSource(deadLetterTo("q", number("x-message-ttl", 10))...), func(n *testNode) { n.fireTimers(11) }},
		{"dead letter of an early message", func(n *testNode) { n.classic("source", deadLetterTo("q")...) }, func(n *testNode) {
			w := n.worker("source")
			n.publish("", "source", "late")
			n.end()
			w.ok(w.ch.Reject(w.sink.take()[0].tag, false))
			w.end()
		}},
		{"due held message", func(n *testNode) {
			n.declareDelayed(routeWhenDue)
			n.ok(n.BindQueue("q", "later", "", nil))
			n.putDelayed("later", "", "late")
		}, func(n *testNode) { n.fireTimers(4000) }},
		{"move", inSource(), func(n *testNode) {
			background(n, func(c *Conn) *Error {
				_, e := c.Transfer(&Transfer{Browse: Browse{Queue: "source", From: Before(StageReady)}, Deed: Move, To: "q"})
				return e
			})
		}},
		{"restore", func(n *testNode) {
			n.put("q", "late")
			n.purgeAll("q")
		}, func(n *testNode) {
			background(n, func(c *Conn) *Error {
				_, e := n.b.Trash().Restore(c, TrashFilter{Name: "q"}, &Transfer{})
				return e
			})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			eachEarlyQueue(t, func(n *testNode, queueType table.Field) {
				n.classic("q", queueType)
				if c.prepare != nil {
					c.prepare(n)
				}
				w := n.worker("q")
				n.stopDisk()
				defer n.syncs.Open()
				before := counts(n.b, "q").Stats.Publish
				c.add(n)
				n.end()
				must.Eventually(n.t, "the arrival", func() bool { return counts(n.b, "q").Stats.Publish > before })
				n.publish("", "q", "early")
				n.end()
				w.expectDelivered("")
				n.syncs.Open()
				must.Eventually(n.t, "the deliveries", func() bool { return counts(n.b, "q").Unacked == 2 })
				w.expectDelivered("late early")
			})
		})
	}
}

func TestMessageWithoutKeyLeavesADeduplicatingQueueEarly(t *testing.T) {
	n := newEarlyNode(t)
	n.classic("q", enabled("x-message-deduplication"))
	if deliveredBeforeFsync(n) != "1" {
		t.Error("the message waits for its fsync")
	}
}

func TestOnlyTheEarlyQueueOfAFanoutDeliversEarly(t *testing.T) {
	n := newTestNode(t)
	n.classic("early")
	n.classic("plain")
	n.classic("stream", streamType)
	n.policyFor("early", enabled("deliver-early"))
	for _, name := range []string{"early", "plain", "stream"} {
		n.ok(n.BindQueue(name, "amq.fanout", "", nil))
	}
	early, plain, reader := n.worker("early"), n.worker("plain"), connect(t, n.b)
	n.stopDisk()
	n.publish("amq.fanout", "", "a")
	n.end()
	early.expectDelivered("a")
	plain.expectDelivered("")
	reader.expectStream("stream", "")
	n.syncs.Open()
	n.commit()
	plain.expectDelivered("a")
	reader.expectStream("stream", "a")
}

func TestDelayedMessageWaitsForItsFsync(t *testing.T) {
	n := newEarlyNode(t)
	n.classic("q")
	w := n.worker("q")
	n.stopDisk()
	n.withHeaders("", "q", "a", table.Table{number("x-delay", 1)}, false)
	n.end()
	n.fireTimers(10)
	w.expectDelivered("")
	n.syncs.Open()
	n.elapse(10)
	w.expectDelivered("a")
}

// The transient message makes the queue dispatch while the other one has no record yet.
func TestGroupWithoutARecordIsServedAfterItsAppend(t *testing.T) {
	n := newEarlyNode(t)
	n.classic("q", word("x-group-by", "header:customer"))
	w := n.worker("q")
	n.stopDisk()
	n.publishKey("q", "a", true, word("customer", "a"))
	n.publishKey("q", "b", false, word("customer", "b"))
	n.end()
	w.expectDelivered("b a")
}

// holdingPeer counts how often deliveries wait for the records of their counts.
type holdingPeer struct {
	Peer
	holds int
}

func (p *holdingPeer) HoldOutput() bool {
	p.holds++
	return false
}

func (*holdingPeer) ReleaseOutput() {}

func TestOnlyRedeliveriesOfEarlyMessagesWaitForTheirCounts(t *testing.T) {
	n := newEarlyNode(t)
	n.quorum("q")
	w := connect(t, n.b)
	peer := &holdingPeer{Peer: w.peer}
	w.ch.peer = peer
	w.consume(ConsumeArgs{Queue: "q"})
	w.end()
	n.stopDisk()
	n.publish("", "q", "a")
	n.end()
	if peer.holds != 0 {
		t.Fatal("the channel's first delivery waits for the disk")
	}
	w.ok(w.ch.Reject(w.sink.take()[0].tag, true))
	w.end()
	if peer.holds != 1 {
		t.Fatal("a redelivery does not wait for its count")
	}
}

// Each settlement happens before the fsync of its message. The crash follows that of both.
func TestSettlementsBeforeTheFsyncSurviveACrash(t *testing.T) {
	eachEarlyQueue(t, func(n *testNode, queueType table.Field) {
		n.classic("q", queueType, number("x-delivery-limit", 5))
		n.policyFor("q", number("keep-acknowledged", 1<<30))
		n.save()
		w := connect(n.t, n.b)
		w.consume(ConsumeArgs{Queue: "q", Tag: "worker"})
		w.end()
		n.stopDisk()
		for _, body := range []string{"acked", "rejected", "requeued"} {
			n.publish("", "q", body)
		}
		n.end()
		w.expectDelivered("acked rejected requeued")
		w.ch.Cancel("worker")
		w.ok(w.ch.Ack(1, false))
		w.ok(w.ch.Reject(2, false))
		w.ok(w.ch.Reject(3, true))
		w.end()
		n.syncs.Open()
		n.commit()
		expect := func() {
			n.t.Helper()
			n.expectEntries("q acknowledged 1, q rejected 1")
			if c := counts(n.b, "q"); c.Ready != 1 || c.Persistent != 1 || c.PersistentBytes != int64(len("requeued")) {
				n.t.Fatalf("the queue has %+v", c)
			}
		}
		expect()
		w.Close()
		n.crash()
		expect()
		n.expect("q", "requeued*1")
	})
}

func TestCrashBeforeTheFsyncUndoesMessageAndSettlement(t *testing.T) {
	eachEarlyQueue(t, func(n *testNode, queueType table.Field) {
		n.classic("dead")
		n.classic("q", deadLetterTo("dead", queueType)...)
		n.save()
		w := n.worker("q")
		n.stopDisk()
		n.publish("", "q", "a")
		n.end()
		w.ok(w.ch.Reject(w.sink.take()[0].tag, false))
		w.end()
		w.Close()
		n.powerCut()
		n.expect("q", "")
		n.expect("dead", "")
		n.expectEntries("")
		n.put("q", "b") // it gets the sequence number of a
		n.crash()
		n.expect("q", "b*")
	})
}

func TestTrashHasAMessageThatWasRejectedBeforeItsFsync(t *testing.T) {
	n := newEarlyNode(t)
	n.classic("q")
	w := connect(t, n.b)
	w.consume(ConsumeArgs{Queue: "q", Tag: "worker"})
	w.end()
	n.stopDisk()
	n.publish("", "q", "a")
	n.end()
	w.ch.Cancel("worker")
	w.ok(w.ch.Reject(1, false))
	w.end()
	restored := make(chan TrashRestored)
	go func() {
		r, _ := n.b.Trash().Restore(w.Conn, TrashFilter{Name: "q"}, &Transfer{})
		restored <- r
	}()
	n.expectEntries("q rejected 1")
	n.syncs.Open()
	if r := <-restored; r.Done != 1 {
		t.Fatalf("the restore reports %+v", r)
	}
	n.expect("q", "a")
}

func TestBacklogOfAnEarlyQueueLeavesMemory(t *testing.T) {
	n := newEarlyNode(t)
	n.classic("q")
	w := connect(t, n.b)
	w.ok(w.ch.Qos(1, false))
	w.consume(ConsumeArgs{Queue: "q"})
	w.end()
	n.classic("other")
	n.stopDisk()
	writing := make(chan struct{})
	n.onChange.Store(new(sync.OnceFunc(func() { close(writing) })))
	n.publish("", "other", "a") // its commit precedes that of the backlog
	n.end()
	must.Receive(t, writing)
	for range 100 {
		n.publish("", "q", "a")
	}
	n.end()
	n.syncs.Open()
	n.commit()
	if c := counts(n.b, "q"); c.PagedOut < 98 {
		t.Errorf("only %d of %d ready messages have left memory", c.PagedOut, c.Ready)
	}
}

// An invalid ack ends EndTurn before the end of the turn.
func TestCommitStartsAfterAnInvalidAck(t *testing.T) {
	n := newEarlyNode(t)
	n.classic("q")
	n.worker("q")
	n.ok(n.ch.Confirms())
	n.commit()
	n.publish("", "q", "a")
	n.ok(n.ch.Ack(7, false))
	_, e := n.EndTurn()
	n.refused(e, PreconditionFailed, "unknown delivery tag 7")
	must.Eventually(t, "the commit", func() bool { return n.b.store.Pending() == 0 })
}

func TestCopyOfAnEarlyMessageIsNotEarly(t *testing.T) {
	m := message.New(message.Attributes{}, nil, nil, nil, 0)
	defer m.Release()
	private.Of(m).SetEarlyPosition(42)
	copied := copyWith(m, m.Attributes, nil)
	defer copied.Release()
	if !private.Of(m).Early() || m.Position() != 42 || private.Of(copied).Early() {
		t.Errorf("the original is early: %t, at %d; the copy is early: %t", private.Of(m).Early(), m.Position(), private.Of(copied).Early())
	}
}

func TestPolicyKeyWaitsForTheClusterVersion(t *testing.T) {
	n := newTestNode(t)
	n.classic("q")
	n.format.Store(dataformat.WorkQueues)
	n.b.opt.enableEarlyDelivery = func() error { return errors.New("a node is old") }
	n.refused(n.policyUpdate("q", enabled("deliver-early")).Run(nil), PreconditionFailed, "cannot set deliver-early in policy 'p': a node is old")
	n.b.opt.enableEarlyDelivery = func() error { return nil } // the version rises only now
	n.ok(n.policyUpdate("q", enabled("deliver-early")).Run(nil))
}
