package broker

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/seeded"
)

// lostMessages waits until the queues have forwarded all dead letters. It returns the number of
// messages that have left one of them without reaching another.
func (n *testNode) lostMessages(names []string) (lost int) {
	var queues []*Queue
	for _, name := range names {
		q, _ := n.b.Queue("/", name)
		queues = append(queues, q)
	}
	for settled := false; !settled; {
		before := countArrivals(queues)
		for _, name := range names {
			n.awaitTrimmed(name)
		}
		n.b.upkeep.work() // refused publishes are in no queue
		n.b.reader.Wait()
		settled = countArrivals(queues) == before
	}
	for _, e := range n.b.Trash().List(n.Conn, TrashFilter{}) {
		lost += e.Messages
	}
	return lost
}

// deadLetterToAll declares a fanout exchange for the queues, and returns the argument that selects it.
func (n *testNode) deadLetterToAll(exchange string, queues ...string) table.Field {
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: exchange, Type: "fanout", Durable: true}))
	for _, name := range queues {
		n.ok(n.BindQueue(name, exchange, "", nil))
	}
	return word("x-dead-letter-exchange", exchange)
}

// randomBodies returns words for putPriorities, which differ in their size and their priority.
func randomBodies(r *rand.Rand, count int) (words string, bytes int) {
	bodies := make([]string, count)
	for i := range bodies {
		bodies[i] = strings.Repeat("0", oneOf(r, 0, 0, 2, 8, 20)) + strconv.Itoa(oneOf(r, 0, 1, 2, 9))
		bytes += len(bodies[i])
	}
	return strings.Join(bodies, " "), bytes
}

// declareFullQueue creates a queue that has little room left, with a random kind of limit.
func (n *testNode) declareFullQueue(r *rand.Rand, name, overflow string, targets ...string) {
	if len(targets) == 0 {
		n.declareNearlyFull(r, name, overflow, r.IntN(300))
		return
	}
	n.declareNearlyFull(r, name, overflow, r.IntN(4), n.deadLetterToAll("after."+name, targets...))
}

// declareNearlyFull creates a queue with room for about that many further messages.
func (n *testNode) declareNearlyFull(r *rand.Rand, name, overflow string, room int, args ...table.Field) {
	count := oneOf(r, 0, 3, 10, 40)
	words, bytes := randomBodies(r, count)
	limit := number("x-max-length", int64(count+room))
	if r.IntN(3) > 0 {
		limit = number("x-max-length-bytes", int64(bytes+7*room))
	}
	args = append(args, limit, word("x-overflow", overflow))
	if r.IntN(4) == 0 {
		args = append(args, number("x-max-priority", 2))
	}
	n.classic(name, args...)
	n.putPriorities(name, words)
}

// declareFullQueues creates all queues but the first. Each dead-letters into one or two later ones.
func (n *testNode) declareFullQueues(r *rand.Rand, names []string, rejects ...string) {
	for i := len(names) - 1; i > 0; i-- {
		overflow := "drop-head"
		if r.IntN(5) == 0 {
			overflow = oneOf(r, rejects...)
		}
		n.declareFullQueue(r, names[i], overflow, someOf(r, names[i+1:])...)
	}
}

func someOf(r *rand.Rand, names []string) []string {
	if len(names) == 0 {
		return nil
	}
	return []string{names[0], oneOf(r, names...)}
}

func randomQueueNames(r *rand.Rand) []string {
	return []string{"a", "b", "c", "d", "e"}[:3+r.IntN(3)]
}

// prepareMove returns the move of random messages into the queue "a".
func (n *testNode) prepareMove(r *rand.Rand) Transfer {
	n.classic("from")
	words, _ := randomBodies(r, oneOf(r, 5, 40, 300))
	n.putPriorities("from", words)
	return Transfer{Browse: Browse{Queue: "from", From: Before(StageReady)}, Deed: Move, To: "a"}
}

func TestSimulationOfGuardedMovesOverMergingPaths(t *testing.T) {
	seeded.Each(t, 40, 500, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		n := newTestNode(t).useTrash(TrashOptions{})
		names := randomQueueNames(r)
		n.declareFullQueues(r, names, "reject-publish", "reject-publish-dlx")
		n.declareFullQueue(r, "a", "drop-head", someOf(r, names[1:])...)
		moved := n.transfer(n.prepareMove(r)).Done
		if lost := n.lostMessages(names); lost > 0 {
			t.Errorf("the move of %d messages has lost %d", moved, lost)
		}
	})
}

// topologies returns the dead-letter targets of the queue with an index. The action overflows the
// first.
var topologies = map[string]func(r *rand.Rand, names []string, i int) []string{
	"chain": func(_ *rand.Rand, names []string, i int) []string {
		return names[i+1 : min(i+2, len(names))]
	},
	"tree": func(_ *rand.Rand, names []string, i int) []string {
		return names[min(2*i+1, len(names)):min(2*i+3, len(names))]
	},
	"diamond": func(_ *rand.Rand, names []string, i int) []string {
		if i == 0 {
			return names[1:3]
		}
		next := max(i+1, 3)
		return names[next:min(next+1, len(names))]
	},
	"merges": func(r *rand.Rand, names []string, i int) []string {
		if i == 0 {
			return names[1:]
		}
		return someOf(r, names[i+1:])
	},
	"random": func(r *rand.Rand, names []string, i int) []string {
		return someOf(r, names[i+1:])
	},
	"cycle": func(r *rand.Rand, names []string, i int) []string {
		if i == len(names)-1 {
			return []string{oneOf(r, names...)}
		}
		return names[i+1 : i+2]
	},
	"cycles": func(r *rand.Rand, names []string, i int) []string {
		return []string{names[(i+1)%len(names)], oneOf(r, names...)}
	},
}

// A preview bounds the loss in every topology. It is exact unless it says otherwise.
func TestSimulationOfPreviews(t *testing.T) {
	for topology, targetsOf := range topologies {
		t.Run(topology, func(t *testing.T) {
			seeded.Each(t, 15, 300, func(t *testing.T, seed uint64) {
				r := rand.New(rand.NewPCG(seed, 0))
				n := newTestNode(t).useTrash(TrashOptions{})
				names := randomQueueNames(r)
				action := n.prepareOverflow(r, names)
				for i, name := range names {
					for _, target := range targetsOf(r, names, i) {
						n.ok(n.BindQueue(target, "after."+name, "", nil))
					}
				}
				dropped := n.lostMessages(names) // by the preparation
				preview := n.dryRun(action)
				effects, _ := preview.Effects()
				before := n.storedMessages()
				n.ok(action(nil))
				lost := n.lostMessages(names) - dropped
				if topology == "chain" || topology == "cycle" { // no message is copied
					lost = max(lost, before-n.storedMessages())
				}
				exact := (topology == "tree" || topology == "chain") && !slices.ContainsFunc(effects, isUncertain)
				if lost > preview.Lost || exact && lost != preview.Lost {
					t.Errorf("%d messages are lost, but %d in the preview %v", lost, preview.Lost, effects)
				}
			})
		})
	}
}

// The copies that c refuses and passes on are no loss if d refuses them too, but they can take d's room
// from the dead letters of b.
func TestPreviewAllowsForRefusedCopiesThatComeFirst(t *testing.T) {
	n := newTestNode(t)
	n.classic("d", number("x-max-length", 1), word("x-overflow", "reject-publish"))
	n.classic("b", number("x-max-length", 0), n.deadLetterToAll("after.b", "d"))
	n.classic("c", number("x-max-length", 0), word("x-overflow", "reject-publish-dlx"), n.deadLetterToAll("after.c", "d"))
	n.classic("a", n.deadLetterToAll("after.a", "b", "c"))
	n.put("a", "1 2 3")
	if preview := n.dryRun(n.policyUpdate("^a$", number("max-length", 0)).Run); preview.Lost != 3 {
		t.Errorf("the preview loses %d messages, but b can lose all 3", preview.Lost)
	}
}

// The forecast of a close reads only a sample of the dead letters, and copies only the head of a long
// queue. Both omit priorities, which decide the sizes of the messages that leave.
func TestPreviewOfALargeCloseFollowsPriorities(t *testing.T) {
	const high, low = "000000009 ", "000000000 " // the number is also the priority
	for name, c := range map[string]struct {
		target         table.Field
		held, inTarget string
	}{
		"of dead letters": {number("x-max-priority", 2), strings.Repeat(high, 1100) + strings.Repeat(low, 100), strings.Repeat("1 ", 1000)},
		"that take turns": {word("x-queue-type", "quorum"), strings.Repeat(low, 100), strings.Repeat("0 ", 3000) + strings.Repeat(high, 1100)},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t).useTrash(TrashOptions{})
			held := strings.Count(c.held, " ")
			n.classic("b", c.target, number("x-max-length-bytes", int64(len(c.inTarget)-strings.Count(c.inTarget, " "))))
			n.putPriorities("b", c.inTarget)
			n.classic("a", number("x-max-length", int64(held)), n.deadLetterToAll("after.a", "b"))
			n.putPriorities("a", c.held)
			hung := connect(t, n.b)
			for range held {
				_, e := hung.ch.Get("a", false, func(*Delivery, int) {})
				n.ok(e)
				hung.end()
			}
			n.putPriorities("a", c.held)
			preview := new(Review)
			preview.AddClosing(n.b, []ConnRef{{hung.Conn}}, nil)
			hung.Close()
			if lost := n.lostMessages([]string{"a", "b"}); lost == 0 || lost != preview.Lost {
				t.Errorf("%d messages are lost, but %d in the preview", lost, preview.Lost)
			}
		})
	}
}

func (n *testNode) storedMessages() (total int) {
	for _, q := range n.b.Queues("/") {
		total += q.Counts().Ready + q.Counts().Unacked
	}
	return total
}

func isUncertain(e Effect) bool { return e.Uncertain > 0 }

// prepareClose returns the close of a client that holds messages of the queue "a", which is full again.
func (n *testNode) prepareClose(r *rand.Rand) func(*Review) *Error {
	n.declareNearlyFull(r, "a", "drop-head", 1+r.IntN(40), n.deadLetterToAll("after.a"))
	hung := connect(n.t, n.b)
	for range oneOf(r, 5, 40) {
		words, _ := randomBodies(r, 1)
		n.putPriorities("a", words)
		_, e := hung.ch.Get("a", false, func(*Delivery, int) {})
		n.ok(e)
		hung.end()
	}
	return func(review *Review) *Error {
		if review == nil {
			hung.Close()
			return nil
		}
		review.AddClosing(n.b, []ConnRef{{hung.Conn}}, nil)
		return review.Approve()
	}
}

// prepareOverflow declares full queues with unbound dead-letter exchanges. It returns a close, a move
// or a policy change that pushes messages out of the first one.
func (n *testNode) prepareOverflow(r *rand.Rand, names []string) func(*Review) *Error {
	for _, name := range names[1:] {
		overflow := "drop-head"
		if r.IntN(5) == 0 {
			overflow = oneOf(r, "reject-publish", "reject-publish-dlx")
		}
		n.declareNearlyFull(r, name, overflow, r.IntN(oneOf(r, 4, 4, 300)), n.deadLetterToAll("after."+name))
	}
	switch r.IntN(3) {
	case 0:
		return n.prepareClose(r)
	case 1:
		n.classic("a", n.deadLetterToAll("after.a"))
		words, _ := randomBodies(r, oneOf(r, 5, 40, 300))
		n.putPriorities("a", words)
		return n.policyUpdate("^a$", number("max-length", oneOf[int64](r, 0, 3))).Run
	}
	n.declareNearlyFull(r, "a", "drop-head", r.IntN(4), n.deadLetterToAll("after.a"))
	move := n.prepareMove(r)
	move.AllowDrops = true
	return func(*Review) *Error {
		_, e := n.Transfer(&move)
		return e
	}
}
