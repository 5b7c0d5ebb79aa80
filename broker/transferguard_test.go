package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

// expectTransfer checks an action and its preview.
func (n *testNode) expectTransfer(a Transfer, done, lost int) {
	n.test.Helper()
	a.From = Before(StageReady)
	var shown Transferred
	review := n.dryRun(func(*Review) (e *Error) {
		shown, e = n.Transfer(&a)
		return e
	})
	r := n.transfer(a)
	eq(n.test, "previewed and lost", []int{shown.Done, review.Lost}, []int{done, lost})
	eq(n.test, "done, failed and dropped", []int{r.Done, r.Failed, r.Dropped}, []int{done, shown.Failed, shown.Dropped})
}

func TestTransferStopsOnlyAtALoss(t *testing.T) {
	const total = 300 // several batches
	five := number("x-max-length", 5)
	noTTL := number("x-message-ttl", 0)
	short := number("x-max-length", 200)
	type args = []table.Field
	for _, c := range []struct {
		name       string
		guard      TransferGuard
		to, dead   args
		done, lost int
		lengths    string // of to, dead and last
	}{
		{"TTL of 0", GuardLosses, deadLetterTo("dead", noTTL), nil, total, 0, "0 300 0"},
		{"length", GuardLosses, deadLetterTo("dead", five), nil, total, 0, "5 295 0"},
		{"quorum", GuardLosses, deadLetterTo("dead", five, word("x-queue-type", "quorum")), nil, total, 0, "5 295 0"},
		{"chain", GuardLosses, deadLetterTo("dead", five), deadLetterTo("last", short), total, 0, "5 200 95"},
		{"target drops", GuardLosses, deadLetterTo("dead", five), args{short}, 205, 0, "5 200 0"},
		{"target rejects", GuardLosses, deadLetterTo("dead", noTTL), args{short, word("x-overflow", "reject-publish")}, 200, 0, "0 200 0"},
		{"target expires", GuardLosses, deadLetterTo("dead", five), args{noTTL}, 5, 0, "5 0 0"},
		{"missing target", GuardLosses, deadLetterTo("missing", five), nil, 5, 0, "5 0 0"},
		{"cycle", GuardLosses, deadLetterTo("dead", five), deadLetterTo("to", five), 10, 0, "5 5 0"},
		{"limits", GuardLimits, deadLetterTo("dead", five), nil, 5, 0, "5 0 0"},
		{"limits and TTL", GuardLimits, deadLetterTo("dead", noTTL), nil, 0, 0, "0 0 0"},
		{"off", GuardOff, args{five}, nil, total, 295, "5 0 0"},
	} {
		for _, deed := range []Deed{Move, Copy} {
			t.Run(fmt.Sprint(c.name, " ", deed), func(t *testing.T) {
				n := newTestNode(t)
				n.guard = c.guard
				n.restart()
				n.classic("from")
				n.classic("to", c.to...)
				n.classic("dead", c.dead...)
				n.classic("last")
				n.put("from", repeated("m", total))
				n.expectTransfer(Transfer{Browse: Browse{Queue: "from"}, Deed: deed, To: "to"}, c.done, c.lost)
				must.Eventually(t, "the lengths "+c.lengths, func() bool {
					return fmt.Sprint(n.view("to").Ready, n.view("dead").Ready, n.view("last").Ready) == c.lengths
				})
			})
		}
	}
}

func TestTransferRoutesTheDisplacedMessages(t *testing.T) {
	n := newTestNode(t)
	n.classic("from")
	n.classic("dead")
	n.classic("to", word("x-dead-letter-exchange", "amq.direct"), number("x-max-length", 2))
	n.ok(n.BindQueue("dead", "amq.direct", "to", nil)) // the moved messages have the key "from"
	n.put("to", "a b")
	n.put("from", "c d e")
	n.expectTransfer(Transfer{Browse: Browse{Queue: "from"}, Deed: Move, To: "to"}, 2, 0)
	n.expectInventory("dead", "2 ready")
	n.expect("to", "c d")
}

func TestRequestCanForbidDropsThatTheBrokerAllows(t *testing.T) {
	n := newTestNode(t)
	n.guard = GuardOff
	n.restart()
	n.classic("from")
	n.classic("to", number("x-max-length", 2))
	n.put("from", "a b c")
	n.expectTransfer(Transfer{Browse: Browse{Queue: "from"}, Deed: Move, To: "to", ForbidDrops: true}, 2, 0)
}

func TestTransferIntoAStreamAtItsSizeLimit(t *testing.T) {
	for _, c := range []struct {
		guard TransferGuard
		done  int
	}{{GuardLosses, 20}, {GuardLimits, 0}} {
		n := newTestNode(t)
		n.guard = c.guard
		n.restart()
		n.classic("from")
		n.classic("to", word("x-queue-type", "stream"), number("x-max-length-bytes", 10_000))
		n.put("to", strings.Repeat("o", 20_000))
		n.put("from", repeated(strings.Repeat("m", 1000), 20)) // above the limit, but within one segment
		n.expectTransfer(Transfer{Browse: Browse{Queue: "from"}, Deed: Move, To: "to"}, c.done, 0)
	}
}

func TestStreamKeepsTheMessagesOfEarlierRequests(t *testing.T) {
	n := newTestNode(t)
	n.classic("from")
	n.classic("to", word("x-queue-type", "stream"), number("x-max-length-bytes", 10_000), number("x-stream-max-segment-size-bytes", 1000))
	n.put("from", repeated("m", 300))
	move := Transfer{Browse: Browse{Queue: "from", From: Before(StageReady), Limit: 1}, Deed: Move, To: "to"}
	moved := 0
	for more := true; more; {
		r, e := n.Transfer(&move)
		n.ok(e)
		moved += r.Done
		more = r.More
		move.From = must.Get(ParseCursor(r.Next.String()))(t)
	}
	if stored := n.b.VHostTotals("/").Stored; moved < 50 || stored != moved {
		t.Errorf("the stream has %d of %d moved messages", stored, moved)
	}
}

// Two of these dead letters do not fit into one chunk, so each begins a segment with the declaration.
func TestDeadLetterStreamAllowsForItsSegmentHeaders(t *testing.T) {
	const size, limit = 17_000, 1_000_000
	name := strings.Repeat("d", 200)
	n := newTestNode(t)
	n.classic("from")
	n.classic("to", deadLetterTo(name, number("x-max-length", 10))...)
	n.classic(name, word("x-queue-type", "stream"), number("x-max-length-bytes", limit), number("x-stream-max-segment-size-bytes", 1000))
	n.put("from", repeated(strings.Repeat("m", size), 100))
	log := n.stream(name).stream.Log
	end := log.AppendedBytes() + log.Headroom()
	r := n.transfer(Transfer{Browse: Browse{Queue: "from"}, Deed: Move, To: "to"})
	n.commit()
	if unused := end - log.AppendedBytes(); unused < 0 || unused > 2*size {
		t.Errorf("%d messages have left %d bytes of the stream's room", r.Done, unused)
	}
}

func TestDeadLetterStreamKeepsTheTransferredMessages(t *testing.T) {
	for _, size := range []int{1, 1000} {
		n := newTestNode(t)
		n.classic("from")
		n.classic("to", deadLetterTo("dead", number("x-max-length", 10))...)
		n.classic("dead", word("x-queue-type", "stream"), number("x-max-length-bytes", 100_000), number("x-stream-max-segment-size-bytes", 1000))
		n.put("from", repeated(strings.Repeat("m", size), 1500))
		r := n.transfer(Transfer{Browse: Browse{Queue: "from"}, Deed: Move, To: "to"})
		n.commit()
		appended := n.stream("dead").stream.Log.AppendedBytes()
		if stored := n.b.VHostTotals("/").Stored; r.Done < 50 || stored != r.Done-10 || appended > 101_000 {
			t.Errorf("size %d: the stream has %d of %d dead letters, in %d bytes", size, stored, r.Done-10, appended)
		}
	}
}
