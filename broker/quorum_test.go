package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

func TestQuorumQueueStoresTransientMessages(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.quorum("q")
		n.classic("classic", deadLetterTo("q")...)
		n.ok(n.BindQueue("q", "amq.fanout", "", nil))
		n.ok(n.BindQueue("classic", "amq.fanout", "", nil))
		n.publishKey("q", "direct", false)
		n.publishKey("classic", "dead-lettered", false)
		n.nackHead("classic", false)
		n.publishKey("classic", "moved", false)
		n.end()
		n.transfer(Transfer{Browse: Browse{Queue: "classic"}, Deed: Move, To: "q"})
		n.ok(n.ch.TxSelect())
		n.publishTo("amq.fanout", "", "transaction", false)
		n.ok(n.ch.TxCommit())
		restart()
		got, _ := n.drain("q")
		eq(n.t, "messages", got, []string{"direct", "dead-lettered", "moved", "transaction"})
		n.expect("classic", "")
	})
}

func TestQuorumPriorities(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.quorum("q")
		n.put("q", "n1 n2 n3 h1 h2 h3")
		n.expect("q", "h1 h2 n1 h3 n2 n3")
		n.put("q", "h1 h2 h3 n1 h4 h5 h6")
		restart()
		got, _ := n.drain("q")
		eq(n.t, "order", got, strings.Fields("h1 h2 h3 h4 h5 n1 h6"))
	})
}

func TestQuorumRequeueOrder(t *testing.T) {
	for limit, want := range map[int64]string{20: "b*1 a*1 h c", -1: "h c b*1 a*1"} {
		n := newTestNode(t)
		n.quorum("q", number("x-delivery-limit", limit))
		n.put("q", "x a b c")
		n.get("q")
		_, a, _ := n.fetch("q")
		_, b, _ := n.fetch("q")
		n.put("q", "h")
		n.ok(n.ch.Reject(b, true))
		n.ok(n.ch.Reject(a, true))
		n.expect("q", want)
	}
}

func TestQuorumSingleActiveConsumerTakeover(t *testing.T) {
	n := newTestNode(t)
	n.quorum("q", enabled("x-single-active-consumer"))
	n.consume(ConsumeArgs{Queue: "q", Tag: "low"})
	n.put("q", "a")
	first := n.receive(1)[0]
	n.consume(ConsumeArgs{Queue: "q", Tag: "high", Args: table.Table{number("x-priority", 100)}})
	n.put("q", "b")
	if got := n.sink.take(); len(got) > 0 {
		t.Fatalf("delivered %v while the active consumer had an unacked message", got)
	}
	n.ok(n.ch.Ack(first.tag, false))
	eq(t, "after the ack", n.receive(1), []delivered{{2, "b", false, "high"}})
	n.consume(ConsumeArgs{Queue: "q", Tag: "highest", Args: table.Table{number("x-priority", 200)}})
	n.put("q", "c")
	n.ch.Cancel("highest")
	eq(t, "after a cancelled takeover", n.receive(1), []delivered{{3, "c", false, "high"}})
}

func TestAtLeastOnceDeadLettersWaitForTheirTarget(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.classic("dlq", number("x-max-length", 2), word("x-overflow", "reject-publish"))
		n.quorum("q", atLeastOnceTo("dlq", number("x-max-length", 6))...)
		n.put("q", "0 1 2 3 4 5")
		for range 6 {
			n.nackHead("q", false)
		}
		n.expect("dlq", "0 1")
		n.put("q", "x y refused") // retained dead letters count towards the limit
		n.expect("q", "x y")
		n.elapse(1000)
		restart()
		n.elapse(1000)
		n.expect("q", "")
		got, _ := n.drain("dlq")
		eq(n.t, "dead letters", got, []string{"2", "3"})
		n.elapse(1000)
		n.expect("dlq", "4 5")
	})
}

func TestAtLeastOnceRetriesDoNotDuplicate(t *testing.T) {
	n := newTestNode(t)
	n.quorum("q", word("x-dead-letter-exchange", "amq.fanout"), word("x-dead-letter-strategy", "at-least-once"),
		word("x-overflow", "reject-publish"), number("x-message-ttl", 10))
	n.put("q", "a")
	n.elapse(10) // unroutable
	n.classic("open")
	n.classic("full", number("x-max-length", 1), word("x-overflow", "reject-publish"))
	n.put("full", "x")
	n.ok(n.BindQueue("open", "amq.fanout", "", nil))
	n.ok(n.BindQueue("full", "amq.fanout", "", nil))
	n.elapse(1000)
	n.elapse(1000)
	n.expect("full", "x")
	n.elapse(1000)
	n.expect("full", "a")
	n.expect("open", "a")
}

// churn passes messages through another queue until compaction has freed the current segments. Format 8
// makes it copy all their messages to the end of the journal.
func (n *testNode) churn() {
	defer n.format.Store(n.format.Swap(8))
	n.churnUntil(func(start uint64) bool { return !n.b.store.Journal().Holds(start - 1) })
}

// churnWithGaps lets summaries and copy segments replace the records so far. It returns when most of
// the new segments are freed.
func (n *testNode) churnWithGaps() {
	n.churnUntil(func(start uint64) bool {
		var written, held int
		for pos := start; pos < n.b.store.Committed(); pos += testSegment {
			written++
			if n.b.store.Journal().Holds(pos) {
				held++
			}
		}
		return written >= 8 && held <= written/2
	})
}

// churnUntil passes done the end of the journal before the first message.
func (n *testNode) churnUntil(done func(start uint64) bool) {
	n.classic("churn")
	n.save()
	n.commit()
	start := n.b.store.Committed()
	must.Eventually(n.t, "compaction", func() bool {
		n.put("churn", strings.Repeat("x", 16<<10))
		n.takeAll("churn")
		n.b.store.Compact(true)
		return done(start)
	})
}

func TestDeliveryStateSurvivesCrash(t *testing.T) {
	for name, before := range map[string]func(*testNode){
		"replay":     func(*testNode) {},
		"checkpoint": (*testNode).checkpoint,
		"compaction": (*testNode).churn,
		"summary":    (*testNode).churnWithGaps,
		"restart":    (*testNode).restart,
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.quorum("q", atLeastOnceTo("dlq")...)
			n.put("q", "dead a b c")
			n.nackHead("q", false)
			for range 3 {
				n.nackHead("q", true)
			}
			n.elapse(1000)
			n.elapse(1000)
			before(n)
			n.crash()
			n.expect("q", "a*3 b c")
			n.elapse(1000)
			n.classic("dlq")
			n.elapse(1000)
			n.expect("dlq", "dead")
		})
	}
}

func TestCrashCountsOnlyUnackedDeliveries(t *testing.T) {
	for name, before := range map[string]func(*testNode){
		"replay":     func(*testNode) {},
		"checkpoint": (*testNode).checkpoint,
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.quorum("q")
			n.ok(n.ch.Qos(2, false))
			n.consume(ConsumeArgs{Queue: "q"})
			n.put("q", "first")
			n.receive(1)
			n.put("q", "acked postponed waiting")
			n.ok(n.ch.Ack(n.receive(1)[0].tag, false))
			n.receive(1)
			n.elapse(deliveryLogMillis)
			before(n)
			n.crash()
			n.expect("q", "first*1 postponed*1 waiting*")
		})
	}
}

// Every message is acked or dead-lettered exactly once, and keeps its delivery count, through
// random requeues, compaction and restarts. Batches are large enough to be packed.
func TestQuorumConservesMessages(t *testing.T) {
	seeded.Each(t, 4, 12, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		n := newTestNode(t)
		n.quorum("q", atLeastOnceTo("dlq", number("x-delivery-limit", []int64{-1, 1000}[seed%2]))...)
		live := make(map[string]int64)
		var dead []string
		for step := range 30 {
			switch rng.IntN(8) {
			case 0, 1:
				var bodies []string
				for i := range rng.IntN(500) {
					bodies = append(bodies, fmt.Sprintf("%c%d.%d", "hnn"[rng.IntN(3)], step, i))
					live[bodies[i]] = 0
				}
				n.put("q", strings.Join(bodies, " "))
			case 2, 3, 4:
				held := make(map[uint64]string)
				var tags []uint64
				for range rng.IntN(len(live) + 1) {
					body, tag, count := n.fetch("q")
					if want, ok := live[body]; !ok || count != want {
						t.Fatalf("got %q with count %d, want count %d (queued: %t)", body, count, want, ok)
					}
					held[tag], tags = body, append(tags, tag)
				}
				for _, i := range rng.Perm(len(tags)) {
					body, requeue := held[tags[i]], rng.IntN(4) > 0
					n.ok(n.ch.Reject(tags[i], requeue))
					if live[body]++; !requeue {
						delete(live, body)
						dead = append(dead, body)
					}
				}
				n.elapse(1000)
			case 5:
				n.churn()
			case 6:
				n.restart()
			case 7:
				n.crash()
			}
		}
		if got, _ := n.drain("q"); len(got) != len(live) {
			t.Fatalf("%d messages left, want %d", len(got), len(live))
		}
		n.classic("dlq")
		must.Eventually(t, "dead-lettering", func() bool { n.elapse(1000); return counts(n.b, "dlq").Ready >= len(dead) })
		got, _ := n.drain("dlq")
		slices.Sort(got)
		slices.Sort(dead)
		eq(t, "dead letters", got, dead)
	})
}

// The unacked messages fill whole blocks, so the normal level is empty when packed blocks follow.
func TestCrashWithUnackedMessagesKeepsALongBacklogInOrder(t *testing.T) {
	const unacked, total = 2 * queue.BlockEntries, 6 * queue.BlockEntries
	n := newTestNode(t)
	n.quorum("q")
	var bodies, want []string
	for i := range total {
		bodies, want = append(bodies, fmt.Sprint(i)), append(want, fmt.Sprint(i, "*"))
	}
	n.put("q", strings.Join(bodies, " "))
	n.restart()
	for i := range unacked {
		n.fetch("q")
		want[i] += "1"
	}
	n.end()
	n.crash()
	n.expect("q", strings.Join(want, " "))
}
