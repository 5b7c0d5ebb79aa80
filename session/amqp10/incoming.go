package amqp10

import (
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/pool"
)

const (
	publisherCredit = 2048
	// alarmAllowance is how many bytes may still arrive after an alarm has withdrawn the credit.
	// Beyond it, the driver stops reading at the next publish.
	alarmAllowance = 256 << 10
)

// incomingLink is a link on which the client sends.
type incomingLink struct {
	*endpoint
	target        node
	unwatch       func() // ends the watch on the target queue; may be nil
	anonymous     bool   // each message has its address in "to"
	senderMode    uint8
	settlesSecond bool
	maxSize       int
	count, limit  uint32 // the delivery count, and its value when the credit is used up

	// The current delivery.
	id        uint32
	settled   bool
	partial   *pool.Buf // the frames so far; nil between deliveries
	announced int       // see driver.Announce
	held      int       // see broker.Conn.Hold
}

func (p *endpoint) attachIncoming(a *wire.Attach, t *wire.Terminus, reply *wire.Attach) *fault {
	l := &incomingLink{
		endpoint: p, anonymous: p.address == "" && !t.Dynamic, maxSize: p.s.c.opt.MaxMessageSize,
		senderMode: a.SenderMode, settlesSecond: a.ReceiverMode == wire.ReceiverSecond, count: a.DeliveryCount,
	}
	if p.management {
		l.maxSize = maxRequest
	} else if e := l.openTarget(t); e != nil {
		return e
	}
	reply.Target, reply.MaxMessageSize = a.Target, uint64(l.maxSize)
	if t.Dynamic {
		reply.Target = wire.Append(nil, wire.Composite(wire.DescTarget, append(p.terminusFields(t), t.Capabilities)...))
	}
	p.s.setLink(p.handle, l)
	return nil
}

func (l *incomingLink) openTarget(t *wire.Terminus) (e *fault) {
	c := l.s.c
	if !l.anonymous {
		if l.target, e = l.resolve(t); e != nil {
			return e
		}
		if e := c.conn.CheckPublish(string(l.target.exchange)); e != nil {
			return refusal(e)
		}
	}
	refused := c.b.EnableAMQP10Messages()
	if refused == nil && l.target.queue {
		l.unwatch, refused = c.conn.WatchQueue(string(l.target.key), l.onTargetDeleted)
	}
	return refusal(refused)
}

func (c *connection) incomingLinks(yield func(*incomingLink) bool) {
	for _, s := range c.sessions {
		for _, l := range s.links {
			if in, ok := l.(*incomingLink); ok && !yield(in) {
				return
			}
		}
	}
}

// onTargetDeleted runs on the goroutine that deleted the link's queue.
func (l *incomingLink) onTargetDeleted() {
	c := l.s.c
	c.d.Post(func() {
		l.s.detach(l, faultf(resourceDeleted, "queue '%s' in vhost '%s' is deleted", l.target.key, c.info.VHost))
	})
}

func (c *connection) updateCredit() {
	for l := range c.incomingLinks {
		l.updateCredit()
	}
}

func (l *incomingLink) wantedCredit() uint32 {
	switch c := l.s.c; {
	case !c.d.Alarmed() || l.management:
		return publisherCredit
	case c.conn.MayPublish(): // the client may have to publish before it can settle a delivery
		return 1
	}
	return 0
}

// credit is negative if transfers were in flight when the credit was withdrawn.
func (l *incomingLink) credit() int64 { return int64(int32(l.limit - l.count)) }

func (l *incomingLink) updateCredit() {
	if want := l.wantedCredit(); l.credit() > int64(want) || 2*l.credit() < int64(want) {
		l.grant(want)
	}
}

func (l *incomingLink) grant(credit uint32) {
	if l.partial != nil { // the delivery in progress has not been counted yet
		if credit = max(credit, 1); l.limit == l.count+credit {
			return
		}
	}
	l.limit = l.count + credit
	l.sendState()
}

func (l *incomingLink) sendState() {
	flow := wire.Flow{HasHandle: true, Handle: l.handle, DeliveryCount: l.count, Credit: uint32(max(l.credit(), 0))}
	if reason := l.s.c.d.BlockedBy(); reason != "" && flow.Credit == 0 {
		flow.Properties = wire.Append(nil, wire.Map{wire.Symbol("firemq:blocked"), reason})
	}
	l.s.sendFlow(&flow)
}

func (l *incomingLink) onFlow(p *wire.Flow) {
	if p.Echo {
		l.sendState()
	}
}

func (s *session) onTransfer(f *wire.Fields, payload []byte) *fault {
	var t wire.Transfer
	if t.Decode(f); f.Invalid {
		return malformed("transfer")
	}
	s.nextIncoming.Add(1)
	if s.unrenewed++; s.unrenewed >= incomingWindow/2 {
		s.sendFlow(&wire.Flow{})
	}
	switch l := s.link(t.Handle).(type) {
	case *incomingLink:
		if e := l.onTransfer(&t, payload); e != nil {
			s.detach(l, e)
		}
	case *outgoingLink:
		s.detach(l, faultf(illegalState, "the client sent a transfer on a link on which it is the receiver"))
	case nil:
		s.failUnattached(t.Handle)
	}
	return nil
}

func (l *incomingLink) onTransfer(t *wire.Transfer, payload []byte) *fault {
	if e := l.checkTransfer(t); e != nil {
		return e
	}
	if c := l.s.c; c.d.Alarmed() && !l.management {
		if c.alarmBytes += len(payload) + wire.MaxControlSize; c.alarmBytes > alarmAllowance {
			c.d.Throttle()
		}
	}
	if l.partial == nil {
		l.id, l.settled = t.DeliveryID, l.senderMode == wire.SenderSettled
	}
	l.settled = l.settled || t.Settled
	if !t.Aborted && (t.More || l.partial != nil) {
		if e := l.collect(payload); e != nil || t.More {
			return e
		}
		whole := l.partial
		whole.Retain()
		defer whole.Release()
		payload = whole.B
	}
	l.dropPartial()
	l.count++
	l.updateCredit()
	switch {
	case t.Aborted:
		return nil
	case len(payload) > l.maxSize:
		return l.tooLarge(uint64(len(payload)))
	}
	return l.onMessage(payload)
}

func (l *incomingLink) checkTransfer(t *wire.Transfer) *fault {
	switch state, _ := t.State.Described(); {
	case state == wire.DescTransactionalState:
		return noTransactions
	case t.Resume:
		return noResumption
	case t.Format != 0:
		return faultf(notImplemented, "message-format %d is not supported; use format 0", t.Format)
	case l.partial == nil && !t.HasDeliveryID:
		return faultf(invalidField, "the first transfer of a delivery needs a delivery-id")
	case l.partial != nil && t.HasDeliveryID && t.DeliveryID != l.id:
		return faultf(invalidField, "delivery %d started before delivery %d was complete", t.DeliveryID, l.id)
	case t.Settled && !t.Aborted && l.senderMode == wire.SenderUnsettled:
		return faultf(invalidField, "the transfer is settled, but the link's snd-settle-mode is unsettled")
	}
	return nil
}

func (l *incomingLink) tooLarge(size uint64) *fault {
	return faultf(messageSizeExceeded, "message size (%d bytes) exceeds the maximum message size (%d bytes)", size, l.maxSize)
}

// collect adds a frame's payload to the current delivery. Memory is allocated in proportion to the
// bytes received, never for a size that the client has only declared.
func (l *incomingLink) collect(payload []byte) *fault {
	c := l.s.c
	if l.partial == nil {
		declared := wire.MinSize(payload)
		if declared > uint64(l.maxSize) {
			return l.tooLarge(declared)
		}
		l.partial, l.announced = pool.Get(0, pool.Messages), int(declared)
		c.d.Announce(l.announced)
	}
	size := len(l.partial.B) + len(payload)
	if size > l.maxSize {
		return l.tooLarge(uint64(size))
	}
	if size > l.held {
		capacity := min(size+size/2, l.maxSize)
		if size <= l.announced && c.conn.Account().Admitted() {
			capacity = min(4*size, l.announced)
		}
		if e := c.conn.Hold(int64(capacity - l.held)); e != nil {
			return refusal(e)
		}
		grown := pool.Get(capacity, pool.Messages)
		grown.B = append(grown.B[:0], l.partial.B...)
		l.partial.Release()
		l.partial, l.held = grown, capacity
	}
	l.partial.B = append(l.partial.B, payload...)
	return nil
}

// release drops the frames of the current delivery.
func (l *incomingLink) release() {
	if l.unwatch != nil {
		l.unwatch()
	}
	l.dropPartial()
}

func (l *incomingLink) dropPartial() {
	if l.partial != nil {
		l.partial.Release()
		l.s.c.conn.Hold(-int64(l.held))
		l.s.c.d.Announce(-l.announced)
		l.partial, l.held, l.announced = nil, 0, 0
	}
}
