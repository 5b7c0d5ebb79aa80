package broker

import (
	"testing"

	"github.com/firemq/firemq/frames/table"
)

func TestPreviewOfClosingAConnection(t *testing.T) {
	limit, quorum := number("x-max-length", 2), word("x-queue-type", "quorum")
	for name, c := range map[string]struct {
		q                     QueueDeclare
		guard                 TransferGuard
		lost, atRisk, guarded int
	}{
		"no limit":            {},
		"length":              {q: QueueDeclare{Args: table.Table{limit}}, lost: 8, guarded: 8},
		"guard off":           {q: QueueDeclare{Args: table.Table{limit}}, guard: GuardOff, lost: 8},
		"bytes":               {q: QueueDeclare{Args: table.Table{number("x-max-length-bytes", 3)}}, lost: 7, atRisk: 3, guarded: 7},
		"reject-publish":      {q: QueueDeclare{Args: table.Table{limit, word("x-overflow", "reject-publish")}}},
		"delivery limit":      {q: QueueDeclare{Args: table.Table{quorum, number("x-delivery-limit", 0)}}, lost: 10, guarded: 10},
		"dead letters":        {q: QueueDeclare{Args: deadLetterTo("wide", limit)}, atRisk: 8},
		"guard at each limit": {q: QueueDeclare{Args: deadLetterTo("wide", limit)}, guard: GuardLimits, atRisk: 8, guarded: 8},
		"full target":         {q: QueueDeclare{Args: deadLetterTo("narrow", limit)}, lost: 6, atRisk: 2, guarded: 6},
		"missing target":      {q: QueueDeclare{Args: deadLetterTo("missing", limit)}, lost: 8, guarded: 8},
		"auto-delete":         {q: QueueDeclare{AutoDelete: true}, lost: 10},
		"exclusive":           {q: QueueDeclare{Exclusive: true}, lost: 10},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.guard = c.guard
			n.restart()
			n.classic("wide")
			n.classic("narrow", limit)
			hung := connect(t, n.b)
			c.q.Name, c.q.Durable = "q", true
			hung.declare(c.q)
			for range 10 {
				n.put("q", "m")
				_, e := hung.ch.Get("q", false, func(*Delivery, int) {})
				n.ok(e)
				hung.end()
				n.elapse(0)
			}
			hung.consume(ConsumeArgs{Queue: "q"})
			hung.end()
			n.expectInventory("q", "10 unacknowledged")

			r := new(Review)
			if got := r.AddClosing(n.b, []ConnRef{{hung.Conn}}, nil); got != c.guarded {
				t.Errorf("the guard stops at %d messages, want %d", got, c.guarded)
			}
			n.expectLoss(r, c.lost, c.atRisk)
			hung.Close()
			n.expectTotal(10 - c.lost)
		})
	}
}
