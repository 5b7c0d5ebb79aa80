package amqp10

import (
	"slices"
	"sort"
	"strings"

	"github.com/firemq/firemq/broker"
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

// find returns the first outstanding delivery with an ID from first to last.
func (u *unsettledList) find(first, last uint64) (unsettled, bool) {
	items := u.items()
	i := sort.Search(len(items), func(i int) bool { return items[i].id >= first })
	for ; i < len(items) && items[i].id <= last; i++ {
		if items[i].tag != 0 {
			return items[i], true
		}
	}
	return unsettled{}, false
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
	retryAt      int64 // x-opt-delivery-time, or 0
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
	v.retryAt, _ = v.annotations.Get("x-opt-delivery-time").Int()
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
	if e != nil {
		s.fail(e)
		return nil
	}
	x := disposition{verdict: v, state: d, firstID: p.First, lastID: p.Last, settled: p.Settled}
	s.c.d.Lock()
	// The range is fixed here, so it cannot cover the redeliveries that it causes.
	x.first = s.nextDelivery - uint64(uint32(s.nextDelivery)-p.First)
	x.last = min(x.first+uint64(p.Last-p.First), s.nextDelivery-1)
	if len(v.annotations) > 0 {
		s.c.d.Unlock()
		x.annotations = slices.Clone(v.annotations) // they may outlast the frame
		s.annotateRange(x)
		return nil
	}
	s.settleAndUnlock(x.first, x.last, &v)
	s.confirmDisposition(&x)
	return nil
}

// disposition is a client's outcome for a range of deliveries.
type disposition struct {
	verdict
	state           wire.Descriptor
	firstID, lastID uint32 // as the client sent them
	settled         bool
	first, last     uint64 // the deliveries that are left
	annotated       int    // bytes so far
}

// confirmDisposition responds to a client with rcv-settle-mode second.
func (s *session) confirmDisposition(x *disposition) {
	if x.settled {
		return
	}
	p := wire.Disposition{First: x.firstID, Last: x.lastID, Settled: true, State: accepted}
	if !x.ack {
		p.State = outcome(x.state)
	}
	s.sendDisposition(&p)
}

// maxAnnotated limits the bytes of annotations that one disposition adds to all its messages.
const maxAnnotated = 4 << 20

// annotateRange annotates and settles one delivery at a time. If a message has to be read from disk,
// it continues in a later turn, and the connection's further frames wait.
func (s *session) annotateRange(x disposition) {
	for s.ch != nil { // the session can end during a read
		s.c.d.Lock()
		next, found := s.unsettled.find(x.first, x.last)
		s.c.d.Unlock()
		if !found {
			s.confirmDisposition(&x)
			return
		}
		if x.annotated+len(x.annotations) > maxAnnotated {
			s.fail(faultf(resourceLimitExceeded, "the disposition adds more than %d bytes of annotations; settle fewer messages at once", maxAnnotated))
			return
		}
		e := s.ch.Annotate(next.tag, x.annotations, maxMetadata)
		if e == broker.ErrReadWait {
			s.c.d.Later(func() { s.annotateRange(x) })
			return
		}
		if e != nil {
			s.fail(refusal(e))
			return
		}
		x.annotated += len(x.annotations)
		x.first = next.id + 1
		s.c.d.Lock()
		s.settleAndUnlock(next.id, next.id, &x.verdict)
	}
}

// settleAndUnlock is called with the outbox locked. It ignores IDs that are not outstanding.
func (s *session) settleAndUnlock(first, last uint64, v *verdict) {
	var buf [32]uint64
	for {
		tags, next := s.unsettled.take(buf[:0], first, last)
		s.c.d.Unlock()
		for _, tag := range tags {
			s.settle(tag, v)
		}
		if len(tags) < len(buf) {
			return
		}
		first = next
		s.c.d.Lock()
	}
}

func (s *session) settle(tag uint64, v *verdict) {
	switch {
	case v.ack:
		mustSettle(s.ch.Ack(tag, false))
	case v.requeue && v.retryAt > 0:
		mustSettle(s.ch.RetryAt(tag, v.failed, v.retryAt))
	case v.failed:
		mustSettle(s.ch.Reject(tag, v.requeue))
	default:
		mustSettle(s.ch.Nack(tag, false, v.requeue))
	}
}

// reportReleased tells the client that deliveries have timed out. It still has to settle them.
func (s *session) reportReleased(tags []uint64) {
	s.c.d.Lock()
	defer s.c.d.Unlock()
	for _, d := range s.unsettled.items() {
		if _, late := slices.BinarySearch(tags, d.tag); late {
			s.writeDisposition(&wire.Disposition{First: uint32(d.id), Last: uint32(d.id), State: released})
		}
	}
}
