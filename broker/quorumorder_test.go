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

// A checkpoint has the earlier deliveries and the journal has the later ones. Both must return to
// the same level, or the later deliveries overtake the earlier ones.
func TestUnackedDeliveriesKeepTheirOrderAfterCrash(t *testing.T) {
	for name, between := range map[string]func(*testNode){
		"replay":     func(*testNode) {},
		"checkpoint": (*testNode).checkpoint,
		"compaction": (*testNode).churn,
		"summary":    (*testNode).churnWithGaps,
	} {
		// The larger counts fill blocks, which a recovery keeps packed if it can.
		for _, counts := range [][2]int{{2, 2}, {3 * queue.BlockEntries, 2}, {3 * queue.BlockEntries, 0}} {
			t.Run(fmt.Sprint(name, counts), func(t *testing.T) {
				unacked := counts[0] + counts[1]
				var bodies, want []string
				for i := range unacked + 4*queue.BlockEntries {
					bodies = append(bodies, fmt.Sprint(i))
					want = append(want, fmt.Sprint(i, "*"))
					if i < unacked {
						want[i] += "1"
					}
				}
				n := newTestNode(t)
				n.quorum("q")
				n.put("q", strings.Join(bodies, " "))
				for range counts[0] {
					n.fetch("q")
				}
				n.commit()
				between(n)
				for range counts[1] {
					n.fetch("q")
				}
				n.crash()
				n.expect("q", strings.Join(want, " "))
			})
		}
	}
}

// The close of a link's channel requeues its messages without counting a delivery. Compaction then
// copies the oldest of them first.
func TestUncountedRequeuesKeepTheirOrderAfterCompaction(t *testing.T) {
	for name, before := range map[string]func(*testNode){
		"replay":     func(*testNode) {},
		"checkpoint": (*testNode).checkpoint,
		"restart":    (*testNode).restart,
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.quorum("q")
			n.classic("churn")
			n.save()
			n.consume(ConsumeArgs{Queue: "q", Args: table.Table{{Name: "x-count-disconnects", Value: table.BoolValue(false)}}})
			n.put("q", "a b")
			n.receive(2)
			first := n.b.store.Committed() - 1
			waste := func() {
				n.put("churn", strings.Repeat("x", 16<<10))
				n.takeAll("churn")
			}
			for range 7 { // about two segments, so compaction can stop between b and c
				waste()
			}
			n.put("q", "c d")
			n.receive(2)
			n.ch.Close()
			n.client = connect(n.test, n.b)
			n.put("q", "high")
			before(n)
			must.Eventually(t, "compaction", func() bool {
				waste()
				return !n.b.store.Journal().Holds(first)
			})
			n.crash()
			got, _ := n.drain("q")
			// The records of c and d may have been postponed, in which case they return at normal priority.
			if order := strings.Join(got, " "); order != "a b c d high" && (order != "a b high c d" || name != "replay") {
				t.Errorf("the order is %q", order)
			}
		})
	}
}

// Most checkpoints of a busy queue have unacked deliveries. A failover would take seconds if they
// made the recovery decode a long backlog entry by entry.
func TestBacklogBehindUnackedDeliveriesStaysPacked(t *testing.T) {
	const blocks = 20
	n := newTestNode(t)
	n.quorum("q")
	n.put("q", repeated("m", blocks*queue.BlockEntries))
	n.fetch("q")
	n.commit()
	n.checkpoint()
	n.crash()

	q := n.b.queuesByID()[0]
	q.mu.Lock()
	defer q.mu.Unlock()
	adopted := 0
	for piece := range q.sm.Pieces() {
		if piece.Redelivered { // only blocks that were never decoded have this flag as a whole
			adopted++
		}
	}
	// The blocks at both ends are always decoded.
	if adopted < blocks-4 {
		t.Errorf("%d of %d blocks stayed packed", adopted, blocks)
	}
}

func (n *testNode) checkpoint() {
	n.save()
	_, _, err := n.b.store.Checkpoint(false)
	n.must(err)
}

// Checkpoints and compaction only replace records. A history with them must therefore deliver the
// same messages, in the same order and with the same counts, as the history without them.
func TestMaintenanceDoesNotChangeDeliveries(t *testing.T) {
	seeded.Each(t, 4, 16, func(t *testing.T, seed uint64) {
		want := deliveriesOfHistory(newTestNode(t), seed, false)
		got := deliveriesOfHistory(newTestNode(t), seed, true)
		for i := range min(len(got), len(want)) {
			if got[i] != want[i] {
				t.Fatalf("delivery %d is %s with maintenance and %s without", i, got[i], want[i])
			}
		}
		if len(got) != len(want) {
			t.Fatalf("%d deliveries with maintenance and %d without", len(got), len(want))
		}
	})
}

// deliveriesOfHistory runs seeded operations on one queue, and returns each delivery's body and count.
// The seed also selects the queue's type and whether it has high-priority messages.
func deliveriesOfHistory(n *testNode, seed uint64, maintain bool) (deliveries []string) {
	rng := rand.New(rand.NewPCG(seed, 0))
	switch seed % 8 {
	case 0:
		n.classic("q")
	case 1:
		n.classic("q", number("x-max-priority", 9))
	case 2, 3:
		n.quorum("q", number("x-delivery-limit", 2))
	default:
		n.quorum("q", number("x-delivery-limit", -1))
	}
	n.save()

	var unacked []uint64
	published := 0
	fetch := func(count int) {
		for range count {
			body, tag, returns := n.fetch("q")
			if body == "" {
				return
			}
			deliveries = append(deliveries, fmt.Sprint(body, "/", returns))
			unacked = append(unacked, tag)
		}
	}
	settle := func(count int, how func(tag uint64) *Error) {
		for range min(count, len(unacked)) {
			i := rng.IntN(len(unacked))
			n.ok(how(unacked[i]))
			unacked = slices.Delete(unacked, i, i+1)
		}
	}
	for range 40 {
		// Recovery treats complete blocks specially, so the counts favor their boundaries.
		count := []int{1, 5, queue.BlockEntries, 3 * queue.BlockEntries}[rng.IntN(4)]
		switch step := rng.IntN(12); {
		case step < 2:
			var bodies []string
			for range 2 * count {
				prefix := "n"
				if seed%2 == 1 && rng.IntN(4) == 0 {
					prefix = "h"
				}
				bodies = append(bodies, fmt.Sprint(prefix, published))
				published++
			}
			n.put("q", strings.Join(bodies, " "))
		case step < 5:
			fetch(count)
		case step == 5:
			settle(count, func(tag uint64) *Error { return n.ch.Ack(tag, false) })
		case step == 6:
			settle(count, func(tag uint64) *Error { return n.ch.Nack(tag, false, true) })
		case step < 9:
			n.crash()
			unacked = nil
		case !maintain:
		case step == 9 && count%2 == 0:
			n.churn()
		case step == 9:
			n.churnWithGaps()
		default:
			n.checkpoint()
		}
		n.commit()
	}
	n.crash()
	fetch(published)
	return deliveries
}
