package broker

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/seeded"
)

// lostMessages waits for the queues, in which dead letters move only forward. It returns the number
// of messages that have left one of them without reaching another.
func (n *testNode) lostMessages(names []string) (lost int) {
	for _, name := range names {
		n.awaitTrimmed(name)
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
		bodies[i] = strings.Repeat("0", oneOf(r, 0, 0, 2, 8, 20)) + strconv.Itoa(r.IntN(3))
		bytes += len(bodies[i])
	}
	return strings.Join(bodies, " "), bytes
}

// declareFullQueue creates a queue that has little room left, with a random kind of limit.
func (n *testNode) declareFullQueue(r *rand.Rand, name, overflow string, targets ...string) {
	count := oneOf(r, 0, 3, 10, 40)
	words, bytes := randomBodies(r, count)
	room := r.IntN(4)
	if len(targets) == 0 {
		room = r.IntN(300)
	}
	limit := number("x-max-length", int64(count+room))
	if r.IntN(3) > 0 {
		limit = number("x-max-length-bytes", int64(bytes+7*room))
	}
	args := []table.Field{limit, word("x-overflow", overflow)}
	if r.IntN(4) == 0 {
		args = append(args, number("x-max-priority", 2))
	}
	if len(targets) > 0 {
		args = append(args, n.deadLetterToAll("after."+name, targets...))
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

// The queue "a" dead-letters into all others, so paths merge in each queue that a second one feeds.
func TestSimulationOfPreviewsOverMergingPaths(t *testing.T) {
	seeded.Each(t, 40, 500, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		n := newTestNode(t).useTrash(TrashOptions{})
		names := randomQueueNames(r)
		n.declareFullQueues(r, names, "reject-publish")
		var action func(*Review) *Error
		if r.IntN(2) == 0 {
			n.declareFullQueue(r, "a", "drop-head", names[1:]...)
			move := n.prepareMove(r)
			move.AllowDrops = true
			action = func(*Review) *Error {
				_, e := n.Transfer(&move)
				return e
			}
		} else {
			n.classic("a", n.deadLetterToAll("after.a", names[1:]...))
			words, _ := randomBodies(r, oneOf(r, 5, 40, 300))
			n.putPriorities("a", words)
			action = n.policyUpdate("^a$", number("max-length", 0)).Run
		}
		previewed := n.dryRun(action).Lost
		n.ok(action(nil))
		if lost := n.lostMessages(names); lost > previewed {
			t.Errorf("%d messages are lost, but %d in the preview", lost, previewed)
		}
	})
}
