package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/moves"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

func newImporter(t *testing.T, b *Broker) *client {
	c := connect(t, b)
	c.info.Properties = table.Table{word(moves.GuardProperty, moves.GuardOn)}
	c.importGuard = newImportGuard(c.Conn)
	c.ok(c.ch.Confirms())
	return c
}

// awaitRefusals ends the turn, and returns all nacks when every publish has its response.
func (c *client) awaitRefusals() []string {
	c.end()
	must.Eventually(c.t, "the responses", func() bool { return c.confirmedUpTo() == c.seq && !c.AwaitsDisk() })
	c.peer.mu.Lock()
	defer c.peer.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.sink.events), func(event string) bool { return !strings.HasPrefix(event, "nack") })
}

func TestImportReportsItsUpperBoundAsOne(t *testing.T) {
	n := newOverflowCase(t, "a length=10 to=b; b length=10 has=10")
	refusals := n.importAll(n.fill())
	if len(refusals) != 5 || !strings.Contains(refusals[0], "may drop messages") {
		t.Errorf("got %q, want 5 refusals that say what may happen", refusals)
	}
}

func TestImportLosesNothingThroughARefusedCopy(t *testing.T) {
	n := newOverflowCase(t, "a length=10 overflow=reject-publish-dlx to=b; b length=10 has=8")
	refused := len(n.importAll(n.fill()))
	if trashed := n.lostMessages(n.names); refused != 5 || trashed > 0 {
		t.Errorf("refused %d and trashed %d, want 5 and 0", refused, trashed)
	}
	n.expect("b", strings.Repeat("xx ", 8)+"11 12")
}

// The queue's messages are only on disk, and the route of each depends on its own key.
func TestImportFollowsTheKeysOfDisplacedMessages(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "in", Type: "fanout", Durable: true}))
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "out", Type: "direct", Durable: true}))
	n.classic("a", number("x-max-length", 3), word("x-dead-letter-exchange", "out"))
	n.classic("b")
	n.ok(n.BindQueue("a", "in", "", nil))
	n.ok(n.BindQueue("b", "out", "bound", nil))
	old := connect(t, n.b)
	old.ok(old.ch.Confirms())
	for i, key := range []string{"bound", "bound", "unbound"} {
		old.publishTo("in", key, fmt.Sprint("old", i), true)
	}
	old.awaitRefusals()
	old.Close()
	n.restart()

	importer := newImporter(t, n.b)
	for i := range 4 {
		importer.publishTo("in", "bound", fmt.Sprint("new", i), true)
	}
	refused := len(importer.awaitRefusals())
	if trashed := n.lostMessages([]string{"a", "b"}); refused != 2 || trashed > 0 {
		t.Errorf("refused %d and trashed %d, want 2 and 0", refused, trashed)
	}
	n.expect("a", "old2 new0 new1")
	n.expect("b", "old0 old1")
}

func TestImportIsGuardedAfterAWaitForDiskSpace(t *testing.T) {
	s := newSpaceBroker(t, memDisk(), Snapshot{})
	s.declare(QueueDeclare{Name: "q", Durable: true, Args: table.Table{number("x-max-length", 1)}})
	s.publish("", "q", "old")
	s.setFree(0)
	importer := newImporter(t, s.b)
	importer.publishKey("q", "new", true)
	importer.end()
	must.Eventually(t, "the client is blocked", importer.diskBlocked)
	s.setFree(ample)
	refusals := importer.awaitRefusals()
	if got, _ := s.get("q"); got != "old" || len(refusals) != 1 {
		t.Errorf("the queue has %q after the refusals %q", got, refusals)
	}
}

func TestImportIsRefusedIfItsQueueIsDeletedDuringAWait(t *testing.T) {
	s := newSpaceBroker(t, memDisk(), Snapshot{})
	s.declare(QueueDeclare{Name: "q", Durable: true})
	s.setFree(0)
	importer := newImporter(t, s.b)
	importer.publishKey("q", "new", true)
	importer.end()
	_, e := s.DeleteQueue("q", false, false)
	s.ok(e)
	s.setFree(ample)
	if refusals := importer.awaitRefusals(); len(refusals) != 1 || !strings.Contains(refusals[0], "was deleted") {
		t.Errorf("got the refusals %q", refusals)
	}
}

func TestImportIgnoresTheTargetOfAQueueWithRoom(t *testing.T) {
	n := newOverflowCase(t, "q length=2 has=2 to=dead; dead; audit length=100 to=missing")
	n.deadLetterToAll("both", "q", "audit")
	importer := newImporter(t, n.b)
	for range 10 {
		importer.publishTo("both", "", "new", true)
	}
	if refusals := importer.awaitRefusals(); len(refusals) > 0 {
		t.Errorf("got the refusals %q", refusals)
	}
}

// importDelayed publishes a message that is due in a second.
func (c *client) importDelayed(queue, body string) {
	a := message.Attributes{Encoding: message.AMQP, Expiration: -1, Persistent: true, Delay: 1000}
	m := message.New(a, nil, []byte(queue), nil, len(body))
	copy(m.Body(), body)
	c.seq++
	c.ok(c.ch.Publish(&Publish{Msg: m, Seq: c.seq}))
}

// Later messages go to the dead-letter queue itself, before the delayed ones push any into it.
func TestImportReservesRoomForLaterDeadLetters(t *testing.T) {
	for delayed, accepted := range map[int]int{3: 7, 8: 2} { // 8 exceed the limit by themselves
		n := newOverflowCase(t, "q length=5 has=5 to=dead; dead length=10")
		importer := newImporter(t, n.b)
		for range delayed {
			importer.importDelayed("q", "later")
		}
		for range 10 {
			importer.publishKey("dead", "now", true)
		}
		refused := len(importer.awaitRefusals())
		n.elapse(1000)
		must.Eventually(t, "a full dead-letter queue", func() bool { return counts(n.b, "q").Delayed == 0 && counts(n.b, "dead").Ready == 10 })
		if trashed := n.lostMessages(n.names); refused != 10-accepted || trashed > 0 {
			t.Errorf("%d delayed: refused %d and trashed %d, want %d and 0", delayed, refused, trashed, 10-accepted)
		}
	}
}

// The messages have any size, and their batches exceed that of one forecast.
func TestImportLosesNothingInAnyChain(t *testing.T) {
	seeded.Each(t, 20, 500, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		limit := func() string {
			overflow := oneOf(r, "drop-head", "drop-head", "reject-publish", "reject-publish-dlx")
			return fmt.Sprint(oneOf(r, "length=", "bytes="), oneOf(r, 3, 40, 400, 4000), " overflow=", overflow)
		}
		n := newOverflowCase(t, fmt.Sprintf("q bytes=%d has=20 to=%s; b %s to=%s; c %s",
			oneOf(r, 40, 400), oneOf(r, "b", "b,c"), limit(), oneOf(r, "c", "q", "missing"), limit()))
		importer := newImporter(t, n.b)
		destinations := []string{"q", "q", "q", "b", "c"}[:oneOf(r, 1, 4, 5)]
		for range 2 * maxPublishBatch {
			importer.publishKey(oneOf(r, destinations...), strings.Repeat("x", oneOf(r, 1, 1, 2, 30)), r.IntN(4) > 0)
			if r.IntN(200) == 0 {
				importer.end()
			}
		}
		refused := len(importer.awaitRefusals())
		if trashed := n.lostMessages(n.names); trashed > 0 {
			t.Errorf("trashed %d and refused %d", trashed, refused)
		}
	})
}
