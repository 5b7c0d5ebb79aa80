package broker

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
)

var largeBody = strings.Repeat("L", queue.SuspectSize)

// crashWorker takes up to prefetch messages on a new connection, and closes it.
func (n *testNode) crashWorker(name string, prefetch int) {
	worker := connect(n.test, n.b)
	for range prefetch {
		worker.fetch(name)
	}
	worker.Close()
	n.commit()
}

// poison publishes large messages one at a time, and lets each exceed a delivery limit of 2.
func (n *testNode) poison(name string, count int) {
	for range count {
		n.put(name, largeBody)
		for range 3 {
			n.crashWorker(name, 1)
		}
	}
}

func oversizedNode(t *testing.T, mode OversizedMode, args ...table.Field) *testNode {
	n := newTestNode(t)
	n.oversized = mode
	n.restart()
	n.quorum("q", append(args, number("x-delivery-limit", 2))...)
	return n
}

func (n *testNode) expectRetained(name string, retained, dropped int) {
	n.test.Helper()
	n.elapse(0)
	v := n.view(name)
	eq(n.test, "retained and dropped", []int{v.DeadLetters, v.Dropped}, []int{retained, dropped})
}

func TestOversizedMessagesGiveWayToLiveOnes(t *testing.T) {
	for _, overflow := range []string{"reject-publish", "drop-head"} {
		for _, limit := range []table.Field{number("x-max-length", 2), number("x-max-length-bytes", 2*queue.SuspectSize)} {
			t.Run(overflow+" "+limit.Name, func(t *testing.T) {
				n := oversizedNode(t, OversizedBounded, limit, word("x-overflow", overflow))
				n.poison("q", 3)
				n.expectRetained("q", 2, 1)
				n.crash()
				n.expectRetained("q", 2, 0)
				n.put("q", "live")
				n.expectRetained("q", 1, 1)
				n.expect("q", "live")
			})
		}
	}
}

func TestOversizedModes(t *testing.T) {
	limits := []table.Field{number("x-max-length", 2), word("x-overflow", "reject-publish"), number("x-message-ttl", 5000)}
	atLeastOnce := append(deadLetterTo("missing", word("x-dead-letter-strategy", "at-least-once")), limits...)
	for _, c := range []struct {
		name                string
		mode                OversizedMode
		args                []table.Field
		beforeTTL, afterTTL int
		dropped             int
		accepted            string
	}{
		{"bounded", OversizedBounded, limits, 2, 0, 2, "live"},
		{"missing target", OversizedBounded, deadLetterTo("missing", limits...), 2, 0, 2, "live"},
		{"keep", OversizedKeep, limits, 2, 2, 0, ""},
		{"drop", OversizedDrop, limits, 0, 0, 2, "live"},
		{"at-least-once", OversizedBounded, atLeastOnce, 2, 2, 0, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := oversizedNode(t, c.mode, c.args...)
			n.poison("q", 2)
			n.elapse(4000)
			n.expectRetained("q", c.beforeTTL, 2-c.beforeTTL)
			n.elapse(1000)
			n.expectRetained("q", c.afterTTL, c.dropped)
			n.put("q", "live")
			n.expect("q", c.accepted)
		})
	}
}

func TestPlainDeliveryLimitCountsCompanions(t *testing.T) {
	n := oversizedNode(t, OversizedDrop)
	n.put("q", "small "+largeBody)
	for range 3 {
		n.crashWorker("q", 2)
	}
	n.expectRetained("q", 0, 2)
}

func TestOperatorsSeeTheLossOfOversizedMessages(t *testing.T) {
	n := oversizedNode(t, OversizedBounded)
	n.poison("q", 3)
	limit := number("max-length", 1)
	if r := n.dryRun(n.policyUpdate("^q$", limit).Run); r.Lost != 2 {
		t.Errorf("the policy's preview loses %d messages, want 2", r.Lost)
	}
	n.ok(n.policyUpdate("^q$", limit).Run(nil))
	n.elapse(deadLetterRetryMillis)
	n.expectRetained("q", 1, 2)

	n.classic("from")
	n.put("from", "live")
	move := Transfer{Browse: Browse{Queue: "from"}, Deed: Move, To: "q"}
	n.expectTransfer(move, 0, 0)
	move.AllowDrops = true
	n.expectTransfer(move, 1, 1)
	n.expectRetained("q", 0, 3)
}
