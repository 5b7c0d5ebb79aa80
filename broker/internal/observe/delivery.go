package observe

import (
	"cmp"
	"strings"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/message"
)

// Delivery describes a delivery or a get.
type Delivery struct {
	Entry
	Client           string // the connection's name
	Tag              uint64
	Get, Redelivered bool
}

// Deliveries has the contexts of one channel's sampled, unsettled deliveries. The zero value is
// empty. The channel's outbox lock guards it.
type Deliveries struct {
	byTag map[uint64]spanContext // nil while it is empty
}

// Delivered records a span from the arrival of m until now, if m is sampled. unsettled is nil if no
// settlement will follow.
func (b *Batch) Delivered(m *message.Message, d *Delivery, unsettled *Deliveries, now int64) {
	c, _ := b.readContext(m)
	if !c.sampled() {
		return
	}
	r := b.Recorder
	c.parent = d.enqueueSpan(c.trace, r.Salt)
	s := c.child(StepDeliver, cmp.Or(m.Taken, now))
	if d.Get {
		s.Step = StepGet
	}
	s.setMessage(m)
	s.setQueue(&d.Entry)
	s.Client, s.Tag, s.Redelivered = d.Client, d.Tag, d.Redelivered
	r.end(&s)
	if unsettled == nil {
		return
	}
	if r.Unsettled.Load() >= MaxUnsettled {
		r.Tracer.Drop(1)
		return
	}
	r.Unsettled.Add(1)
	if unsettled.byTag == nil {
		unsettled.byTag = make(map[uint64]spanContext)
	}
	unsettled.byTag[d.Tag] = spanContext{s.Trace, s.ID, strings.Clone(s.State)}
}

// Take removes a delivery and returns its settle span, which starts at deliveredAt in Unix ms. It
// returns nil for a delivery that is not listed. Pass the span to Settled after unlocking.
func (u *Deliveries) Take(tag uint64, deliveredAt int64) *Span {
	c, listed := u.byTag[tag]
	if !listed {
		return nil
	}
	delete(u.byTag, tag)
	if len(u.byTag) == 0 {
		u.byTag = nil
	}
	s := c.child(StepSettle, deliveredAt)
	s.Tag = tag
	return &s
}

// Settled completes and records a span from Deliveries.Take.
func (r *Recorder) Settled(s *Span, e Entry, client string, verb base.Verb, requeue bool) {
	r.Unsettled.Add(-1)
	s.setQueue(&e)
	s.Client, s.Verb, s.Requeue = client, verb, requeue
	r.end(s)
}
