package amqp10

import (
	"bytes"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/pool"
	"github.com/firemq/firemq/session/internal/driver"
)

// The parts of an encoded message.
const (
	partHead = iota
	partBody
	partFooter
)

// outgoing is a delivery with bytes left to send.
type outgoing struct {
	link    *outgoingLink
	parts   [3][]byte
	buf     *pool.Buf // holds the body and the footer; nil for a management response
	tag     uint64
	started bool // it has the session's latest delivery ID
}

func (o *outgoing) size() int {
	return len(o.parts[partHead]) + len(o.parts[partBody]) + len(o.parts[partFooter])
}

// Deliver implements broker.Sink.
func (s *session) Deliver(d *broker.Delivery) {
	c, l := s.c, s.links[d.Consumer.Handle].(*outgoingLink)
	var m wire.Message
	c.outbound.View(&m, d.Msg, c.b.Codec(d.Msg))
	envelope := wire.Envelope{
		Exchange: d.Msg.Exchange(), Key: d.Msg.Key(), FirstAcquirer: !d.Redelivered,
		DeliveryCount: d.Failures, Returns: d.Count, Acquired: d.Acquired, HasOffset: d.HasOffset, Offset: d.Offset,
	}
	if m.WasRejected() { // section 3.4.3
		envelope.DeliveryCount++
	}
	head, body := m.AppendHead(c.head[:0], &envelope)
	if cap(head) <= maxScratch {
		c.head = head
	}
	o := outgoing{link: l, parts: [...][]byte{head, body, m.Footer}, buf: d.Msg.Buf(), tag: d.Tag}
	if size := o.size(); uint64(size) > l.maxSize {
		d.Excess = &broker.Excess{Limit: "max-message-size", Size: size, Max: int(l.maxSize)}
		l.detachLater(faultf(messageSizeExceeded, "message size (%d bytes) exceeds the link's max-message-size (%d bytes)", size, l.maxSize))
	}
	if l.ended { // closing the link requeues the message
		if d.Unsent = true; l.settled {
			l.unsent = append(l.unsent, d.Tag)
		}
		d.Consumer.Suspend()
		return
	}
	if !s.send(&o) {
		l.suspended = true
		d.Consumer.Suspend()
	}
}

// send uses one credit to write o. If the client's session window is too small, it adds the rest to
// the backlog and returns false. The outbox is locked.
func (s *session) send(o *outgoing) bool {
	o.link.count++
	if s.backlog.len() == 0 && s.writeTransfers(o) {
		return true
	}
	o.parts[partHead] = bytes.Clone(o.parts[partHead])
	if o.link.backlogged++; o.buf != nil {
		o.buf.Retain()
	} else {
		s.c.responses++
	}
	s.backlog.push(*o)
	return false
}

func (o *outgoing) leaveBacklog() {
	if o.link.backlogged--; o.buf != nil {
		o.buf.Release()
	} else {
		o.link.s.c.responses--
	}
}

// writeTransfers writes as many frames as the window allows and reports whether o is complete.
func (s *session) writeTransfers(o *outgoing) bool {
	out, l := s.c.d.Outbox, o.link
	for s.remoteWindow > 0 {
		if !o.started {
			if !l.settled {
				s.unsettled.add(unsettled{id: s.nextDelivery, tag: o.tag, handle: l.handle})
			}
			o.started = true
			s.nextDelivery++
		}
		s.remoteWindow--
		s.nextOutgoing++

		var parts [3][]byte
		size := 0
		for i, part := range o.parts {
			n := min(len(part), s.c.maxFrameOut-wire.MaxControlSize-size)
			parts[i], o.parts[i], size = part[:n], part[n:], size+n
		}
		t := wire.Transfer{Handle: l.handle, DeliveryID: uint32(s.nextDelivery - 1), Settled: l.settled, More: o.size() > 0}
		head, body, footer := parts[partHead], parts[partBody], parts[partFooter]
		if len(body) < driver.ByReference {
			b := t.AppendFrame(out.Tail(wire.MaxControlSize+size), s.channel, size)
			out.Put(append(append(append(b, head...), body...), footer...))
		} else {
			out.Put(append(t.AppendFrame(out.Tail(wire.MaxControlSize+len(head)), s.channel, size), head...))
			o.buf.Retain()
			if out.Ref(o.buf, body); len(footer) > 0 {
				out.Put(append(out.Tail(len(footer)), footer...))
			}
		}
		if !t.More {
			return true
		}
	}
	return false
}

// sendBacklog continues after the client has opened its window.
func (s *session) sendBacklog() {
	d := &s.c.d
	d.Lock()
	defer d.Unlock()
	for s.backlog.len() > 0 && s.writeTransfers(&s.backlog.items()[0]) {
		o := s.backlog.pop()
		o.leaveBacklog()
		o.link.writeStateIfDue()
	}
	// A link with nothing left in the backlog may add its next batch, so links share the window.
	for _, l := range s.links {
		if out, ok := l.(*outgoingLink); ok && out.suspended && out.backlogged == 0 {
			out.suspended = false
			d.Unlock()
			out.consumer.Start()
			d.Lock()
		}
	}
}
