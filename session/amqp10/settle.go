package amqp10

import (
	"sort"
	"strings"

	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

// unsettled is a delivery that waits for the client's outcome.
type unsettled struct {
	id     uint64 // see session.nextDelivery
	tag    uint64 // the broker's; 0 once settled
	handle uint32
}

// unsettledList is ordered by ID. Settled entries are removed from the front, or all at once when
// they outnumber the others.
type unsettledList struct {
	fifo[unsettled]
	live int
}

func (u *unsettledList) add(d unsettled) {
	u.push(d)
	u.live++
}

// take removes deliveries with IDs from first to last and appends their tags to dst, up to its
// capacity. It returns the ID at which to continue.
func (u *unsettledList) take(dst []uint64, first, last uint64) (_ []uint64, next uint64) {
	items, i := u.items(), 0
	if len(items) > 0 && items[0].id < first {
		i = sort.Search(len(items), func(i int) bool { return items[i].id >= first })
	}
	for next = last + 1; i < len(items) && items[i].id <= last; i++ {
		if len(dst) == cap(dst) {
			next = items[i].id
			break
		}
		if d := &items[i]; d.tag != 0 {
			dst, d.tag = append(dst, d.tag), 0
			u.live--
		}
	}
	for u.len() > 0 && u.items()[0].tag == 0 {
		u.pop()
	}
	if u.len() > 2*u.live+64 {
		u.deleteFunc(func(d unsettled) bool { return d.tag == 0 })
	}
	return dst, next
}

func (u *unsettledList) dropLink(handle uint32) {
	u.deleteFunc(func(d unsettled) bool { return d.tag == 0 || d.handle == handle })
	u.live = u.len()
}

// verdict is what an outcome asks of the broker.
type verdict struct {
	ack, requeue bool
	failed       bool // a requeue counts as a failed delivery attempt
	annotations  wire.Entries
}

func parseOutcome(d wire.Descriptor, state wire.Value) (verdict, *fault) {
	switch {
	case d == wire.DescAccepted:
		return verdict{ack: true}, nil
	case d == wire.DescRejected:
		return verdict{}, nil
	case d == wire.DescReleased, d == wire.DescReceived, state == nil: // released is the default outcome
		return verdict{requeue: true}, nil
	case d == wire.DescTransactionalState:
		return verdict{}, noTransactions
	case d != wire.DescModified:
		return verdict{}, faultf(invalidField, "unknown delivery state 0x%x", uint64(d))
	}
	f := state.Fields()
	v := verdict{failed: f.Bool(), requeue: !f.Bool(), annotations: f.Next().Entries()}
	if f.Invalid {
		return v, malformed("the modified outcome")
	}
	for key := range v.annotations.All {
		if name, _ := key.Text(); !strings.HasPrefix(name, "x-") {
			return v, faultf(invalidField, "the annotation '%s' of a modified outcome must start with 'x-'", name)
		}
	}
	return v, nil
}

func (s *session) onDisposition(f *wire.Fields) *fault {
	var p wire.Disposition
	if p.Decode(f); f.Invalid {
		return malformed("disposition")
	}
	d, state := p.State.Described()
	if !p.Receiver || !p.Settled && (state == nil || d == wire.DescReceived) {
		return nil // the broker keeps no state for its own outcomes, nor for a receiver's progress
	}
	v, e := parseOutcome(d, state)
	if e == nil && int32(p.Last-p.First) < 0 {
		e = faultf(invalidField, "the disposition's last (%d) precedes its first (%d)", p.Last, p.First)
	}
	if e == nil {
		e = s.settleRange(p.First, p.Last, &v)
	}
	if e != nil {
		s.fail(e)
	} else if !p.Settled { // rcv-settle-mode second
		if p.Receiver, p.Settled, p.State = false, true, accepted; !v.ack {
			p.State = outcome(d)
		}
		s.sendDisposition(&p)
	}
	return nil
}

// maxAnnotated limits the bytes of annotations that one disposition adds to all its messages.
const maxAnnotated = 4 << 20

// settleRange ignores IDs that are not outstanding.
func (s *session) settleRange(firstID, lastID uint32, v *verdict) *fault {
	var buf [32]uint64
	annotated := 0
	s.c.d.Lock()
	// The range is fixed here, so it cannot cover the redeliveries that it causes.
	first := s.nextDelivery - uint64(uint32(s.nextDelivery)-firstID)
	last := min(first+uint64(lastID-firstID), s.nextDelivery-1)
	for {
		tags, next := s.unsettled.take(buf[:0], first, last)
		s.c.d.Unlock()
		for _, tag := range tags {
			if annotated += len(v.annotations); annotated > maxAnnotated {
				return faultf(resourceLimitExceeded, "the disposition adds more than %d bytes of annotations; settle fewer messages at once", maxAnnotated)
			}
			if e := s.settle(tag, v); e != nil {
				return e
			}
		}
		if first = next; len(tags) < len(buf) {
			return nil
		}
		s.c.d.Lock()
	}
}

func (s *session) settle(tag uint64, v *verdict) *fault {
	if v.ack {
		mustSettle(s.ch.Ack(tag, false))
		return nil
	}
	if len(v.annotations) > 0 {
		if e := s.ch.Annotate(tag, v.annotations, maxMetadata); e != nil {
			return refusal(e)
		}
	}
	if v.failed {
		mustSettle(s.ch.Reject(tag, v.requeue))
	} else {
		mustSettle(s.ch.Nack(tag, false, v.requeue))
	}
	return nil
}
