package broker

import (
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

func TestReadErrorKeepsMessages(t *testing.T) {
	for name, args := range map[string]ConsumeArgs{
		"manual ack": {}, "automatic ack": {NoAck: true}, "credit": {Credited: true, Credit: 3},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.classic("q", number("x-delivery-limit", 0))
			n.put("q", "a b c")
			n.restart()
			n.failReads.Store(true)
			if _, e := n.ch.Get("q", true, nil); e == nil {
				t.Fatal("get succeeded on a failing disk")
			}
			args.Queue, args.Tag = "q", "k"
			n.ok(n.ch.Qos(3, true))
			n.consume(args)
			n.elapse(1000)
			n.elapse(1000)
			if c := counts(n.b, "q"); c.Ready != 3 || c.Unacked != 0 {
				t.Fatalf("%d ready and %d unacked, want 3 and 0", c.Ready, c.Unacked)
			}
			n.failReads.Store(false)
			n.elapse(1000)
			eq(t, "deliveries", n.receive(3), []delivered{{1, "a", false, "k"}, {2, "b", false, "k"}, {3, "c", false, "k"}})
		})
	}
}

func TestReadErrorKeepsDeadLetters(t *testing.T) {
	n := newTestNode(t)
	n.classic("dlq")
	n.classic("q", deadLetterTo("dlq", number("x-message-ttl", 10))...)
	n.put("q", "a b")
	n.restart()
	n.failReads.Store(true)
	n.elapse(10)
	n.failReads.Store(false)
	n.elapse(1000)
	n.expect("dlq", "a b")
}

func TestRedeliveredIsExactAfterCleanStop(t *testing.T) {
	n := newTestNode(t)
	n.classic("q")
	n.put("q", "unacked requeued "+repeated("m", 1000))
	n.fetch("q")
	n.nackHead("q", true)
	n.restart()
	n.restart()
	n.expect("q", "unacked* requeued* "+repeated("m", 1000))

	// A crash is recognised even if the broker wrote nothing, and its flags survive a clean stop.
	n.put("q", repeated("m", 1000))
	n.restart()
	n.fetch("q")
	n.powerCut()
	n.put("q", "new")
	n.restart()
	n.expect("q", repeated("m*", 1000)+" new")
}

func TestPurgeIsDurableWhenAnswered(t *testing.T) {
	for _, size := range []int{3, 20 * sweepNow} {
		n := newTestNode(t)
		n.classic("q")
		n.put("q", "unacked "+repeated("m", size))
		n.fetch("q")
		n.syncs.Shut()
		other := connect(t, n.b)
		for _, c := range []*client{other, n.client} { // the second purge finds an empty queue
			_, e := c.PurgeQueue("q")
			c.ok(e)
			c.mustAnswer("purge-ok", true)
			c.end()
		}
		other.Close()
		n.syncs.Open()
		must.Eventually(t, "purge-ok", func() bool { return !n.ch.Kept() })
		n.powerCut()
		n.expect("q", "unacked*")
	}
}

// fillingSink makes its peer unwritable with the first delivery, like a slow consumer's outbox.
type fillingSink struct{ *testSink }

func (s fillingSink) Deliver(d *Delivery) {
	s.testSink.Deliver(d)
	s.peer.full = true
}

func TestDispatchIsBoundedByBytes(t *testing.T) {
	c := connect(t, memoryBroker(t, Options{}))
	c.declare(QueueDeclare{Name: "q"})
	for range 20 {
		c.publish("", "q", strings.Repeat("x", 512<<10))
	}
	c.ch.sink = fillingSink{c.sink}
	c.consume(ConsumeArgs{Queue: "q"})
	if got := len(c.sink.take()); got != 2 {
		t.Fatalf("%d messages of 512 KiB were sent to a full outbox, want 2", got)
	}
}

func TestPublishedDeathHeader(t *testing.T) {
	entry := func(queue string, more ...table.Field) table.Value {
		return table.TableValue(append(more, word("queue", queue), word("reason", "expired")))
	}
	for want, published := range map[string][]table.Value{
		"w:1 old:2":  {entry("old"), table.IntValue(1), entry("old")},
		"w:1 dead:1": {entry("dead", number("count", 1))},
		"w:3 dead:1": {entry("dead"), entry("w", number("count", 2))},
	} {
		n := newTestNode(t)
		n.classic("dead")
		n.classic("w", deadLetterTo("dead", number("x-message-ttl", 0))...)
		n.publishKey("w", "m", false, table.Field{Name: "x-death", Value: table.ArrayValue(published...)})
		n.end()
		var got []string
		_, e := n.ch.Get("dead", true, func(d *Delivery, _ int) {
			deaths, _ := plainCodec{}.Headers(nil, slices.Clone(d.Msg.Props())).Get("x-death")
			for _, death := range deaths.List {
				queue, _ := death.Table.Get("queue")
				count, _ := death.Table.Get("count")
				got = append(got, queue.Str+":"+count.String())
			}
		})
		n.ok(e)
		eq(t, "x-death", got, strings.Fields(want))
	}
}

func TestDeadLetterCycleIsDetectedAcrossRestart(t *testing.T) {
	n := newTestNode(t)
	n.classic("a", deadLetterTo("b", number("x-message-ttl", 10))...)
	n.classic("b", deadLetterTo("a", number("x-message-ttl", 10))...)
	n.put("a", "m")
	n.elapse(10)
	n.restart()
	if c := counts(n.b, "b"); c.Ready != 1 {
		t.Fatalf("%d messages in b, want 1", c.Ready)
	}
	n.elapse(10)
	n.expect("a", "")
	n.expect("b", "")
}

func TestRedeclareWithAnotherConsumerTimeout(t *testing.T) {
	n := newTestNode(t)
	for name, declare := range map[string]func(string, ...table.Field){"classic": n.classic, "quorum": n.quorum} {
		declare(name, timeoutArg(10_000)...)
		declare(name, timeoutArg(20_000)...)
		declare(name)
		if q, _ := n.b.Queue("/", name); q.own.ConsumerTimeout != 10_000 {
			t.Errorf("%s: the timeout changed to %d", name, q.own.ConsumerTimeout)
		}
	}
}
