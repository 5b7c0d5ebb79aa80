package broker

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

func policyDeadLetterTo(queue string, more ...table.Field) []table.Field {
	return append(more, word("dead-letter-exchange", ""), word("dead-letter-routing-key", queue))
}

func TestPolicyReachesAllQueuesBeforeOneShrinks(t *testing.T) {
	n := newTestNode(t)
	n.classic("jobs", deadLetterTo("jobs.dead")...)
	n.classic("jobs.dead")
	n.classic("archive")
	n.ok(n.policyUpdate("dead$", number("max-length", 100)).Run(nil))
	n.put("jobs.dead", repeated("d", 100))
	n.syncs.Shut() // keeps the messages in memory, so that they are dead-lettered at once
	for range 500 {
		n.publish("", "jobs", "m")
	}
	n.end()
	n.ok(n.policyUpdate("^jobs", policyDeadLetterTo("archive", number("max-length", 50))...).Run(nil))
	n.syncs.Open()
	n.expectInventory("archive", "500 ready")
}

// Random chains of dead-letter queues shrink together. Sizes differ, so the order of the trims matters.
func TestSimulationOfShrinkingChains(t *testing.T) {
	seeded.Each(t, 20, 200, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		n := newTestNode(t)
		names := []string{"a", "b", "c", "d", "e"}
		r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		u := NewPolicyUpdate(n.b)
		total := 0
		for i, name := range names {
			oneOf(r, n.classic, n.quorum)(name)
			count := oneOf(r, 0, 30, 200, 1500)
			total += count
			n.ok(n.b.PutPolicy(policyOf(t, name, name, "queues", 0, false, []table.Field{number("max-length", int64(count))})))
			n.put(name, repeated(strings.Repeat(name, 1+r.IntN(9)), count))
			definition := []table.Field{
				number(oneOf(r, "max-length", "max-length-bytes"), r.Int64N(400)),
				word("overflow", oneOf(r, "drop-head", "drop-head", "drop-head", "reject-publish")),
			}
			if i < len(names)-1 {
				definition = policyDeadLetterTo(oneOf(r, names[i+1:]...), definition...)
			}
			n.ok(u.Put(policyOf(t, name, name, "queues", 0, false, definition)))
		}
		effects, _ := n.dryRun(u.Run).Effects()
		for _, e := range effects {
			total -= e.Lost.Total()
		}
		n.ok(u.Run(nil))
		left := 0
		for _, name := range names { // dead letters move only forward in this list
			left += n.awaitTrimmed(name)
		}
		if left != total {
			t.Errorf("%d messages are left, but %d in the preview %v", left, total, effects)
		}
	})
}

// The trim of "first" pushes stored messages out of "relay", and the trim of "second" must wait for them.
func TestTrimWaitsForTheWholeChain(t *testing.T) {
	n := newTestNode(t)
	n.classic("first", deadLetterTo("relay")...)
	n.classic("second", deadLetterTo("end")...)
	n.classic("relay", deadLetterTo("end", number("x-max-length-bytes", 5000))...)
	n.classic("end", number("x-max-length-bytes", 100))
	n.put("first", strings.Repeat("f", 5000))
	n.put("relay", repeated("rr", 2500))
	n.put("second", repeated("s", 100))
	u := n.policyUpdate("^(first|second)$", number("max-length", 0))
	want := 2601 - n.previewLoss(u)
	n.ok(u.Run(nil))
	left := n.awaitTrimmed("first") + n.awaitTrimmed("second") + n.awaitTrimmed("relay") + n.awaitTrimmed("end")
	if left != want {
		t.Errorf("%d messages are left, but %d in the preview", left, want)
	}
}

// Dead letters reach "end" both directly and through "relay", so their order is unknown.
func TestSimulationOfMergingDeadLetters(t *testing.T) {
	seeded.Each(t, 20, 200, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		n := newTestNode(t)
		count, relayed := oneOf(r, 30, 200, 1500), oneOf(r, 30, 200, 1500)
		n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "both", Type: "fanout", Durable: true}))
		n.classic("source", word("x-dead-letter-exchange", "both"))
		n.classic("relay", deadLetterTo("end", number("x-max-length", int64(relayed)))...)
		n.classic("end", number("x-max-length-bytes", r.Int64N(400)))
		n.ok(n.BindQueue("relay", "both", "", nil))
		n.ok(n.BindQueue("end", "both", "", nil))
		n.put("source", repeated(strings.Repeat("s", 1+r.IntN(9)), count))
		n.put("relay", repeated(strings.Repeat("r", 1+r.IntN(9)), relayed))
		u := n.policyUpdate("^source$", number("max-length", 0))
		atLeast := 2*count + relayed - n.previewLoss(u)
		n.ok(u.Run(nil))
		left := n.awaitTrimmed("source") + n.awaitTrimmed("relay") + n.awaitTrimmed("end")
		if left < atLeast || atLeast < relayed {
			t.Errorf("%d messages are left, but %d in the preview; the relay keeps %d", left, atLeast, relayed)
		}
	})
}

func (n *testNode) previewLoss(u *PolicyUpdate) (lost int) {
	effects, _ := n.dryRun(u.Run).Effects()
	for _, e := range effects {
		lost += e.Lost.Total()
	}
	return lost
}

// awaitTrimmed returns the length of a queue that receives no more messages.
func (n *testNode) awaitTrimmed(name string) (length int) {
	q, _ := n.b.Queue("/", name)
	must.Eventually(n.t, "the end of the trim", func() bool {
		n.elapse(1)
		q.mu.Lock()
		defer q.mu.Unlock()
		length = q.sm.Len()
		return q.limbo == 0 && q.sm.NextExpiry() == 0
	})
	return length
}

func TestMoveTrimsInSweeps(t *testing.T) {
	const stored = 20_000
	n := newTestNode(t)
	n.classic("from")
	n.classic("dead")
	n.classic("to", deadLetterTo("dead", number("x-max-length-bytes", stored))...)
	n.put("from", strings.Repeat("m", stored))
	n.put("to", repeated("o", stored))
	q, _ := n.b.Queue("/", "to")
	inMemory := make(chan int, stored) // at each write to the journal
	sample := func() {
		if q.mu.TryLock() {
			inMemory <- q.limbo
			q.mu.Unlock()
		}
	}
	n.onChange.Store(&sample)
	r := n.transfer(Transfer{Browse: Browse{Queue: "from"}, Deed: Move, To: "to", AllowDrops: true})
	n.expectInventory("dead", "20000 ready")
	n.onChange.Store(nil)
	samples := []int{0}
	for len(inMemory) > 0 {
		samples = append(samples, <-inMemory)
	}
	if peak := slices.Max(samples); r.Dropped != stored || peak > 2*deadBatch {
		t.Errorf("the move reports %d drops, and held %d of them at once", r.Dropped, peak)
	}
}
