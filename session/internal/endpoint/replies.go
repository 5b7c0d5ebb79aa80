package endpoint

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/websocket"
	"github.com/firemq/firemq/session/internal/driver"
)

const (
	// Input waits while more replies than this, or more bytes, are pending.
	maxReplies    = 16 << 10
	maxReplyBytes = 1 << 20
	keptBytes     = 64 << 10 // capacity that outlasts a burst
)

// replies is a FIFO of encoded frames. Each has a number in the channel's sequence of confirms and
// is sent when the broker confirms that number.
type replies struct {
	encoded  []byte
	ends     []int  // offsets in encoded
	base     uint64 // the number before that of ends[0]
	sent     uint64 // the last number that was confirmed
	notifyAt uint64
}

func (r *replies) last() uint64 { return r.base + uint64(len(r.ends)) }

func (r *replies) endOf(seq uint64) int {
	if seq == r.base {
		return 0
	}
	return r.ends[seq-r.base-1]
}

func (r *replies) frame(seq uint64) []byte { return r.encoded[r.endOf(seq-1):r.endOf(seq)] }

// compact drops the sent replies when they are at least half of all.
func (r *replies) compact() {
	count, size := int(r.sent-r.base), r.endOf(r.sent)
	if 2*count < len(r.ends) {
		return
	}
	r.encoded = r.encoded[:copy(r.encoded, r.encoded[size:])]
	r.ends, r.base = r.ends[:copy(r.ends, r.ends[count:])], r.sent
	for i := range r.ends {
		r.ends[i] -= size
	}
	if len(r.ends) == 0 && cap(r.encoded) > keptBytes {
		r.encoded, r.ends = nil, nil
	}
}

// enqueue adds a reply, which may be empty, and reports whether too many are pending.
func (e *Endpoint) enqueue(frame []byte) (seq uint64, full bool) {
	e.Replied()
	e.Lock()
	if len(frame) > 0 {
		e.encoded = append(e.appendPrefix(e.encoded, frame, nil, ""), frame...)
	}
	e.ends = append(e.ends, len(e.encoded))
	seq = e.last()
	full = seq-e.sent > maxReplies || len(e.encoded)-e.endOf(e.sent) > maxReplyBytes
	e.Unlock()
	return seq, full
}

// Reply sends a frame after all earlier replies, and after the connection's changes are on disk.
func (e *Endpoint) Reply(frame []byte) {
	seq, full := e.enqueue(frame)
	if e.Channel.Fence(seq); full {
		e.Channel.AwaitConfirms()
	}
}

// Publish routes a message and sends reply when it is confirmed. After an error no reply is sent.
func (e *Endpoint) Publish(p *broker.Publish, reply []byte) *broker.Error {
	var full bool
	p.Seq, full = e.enqueue(reply)
	err := e.Channel.Publish(p)
	if err != nil {
		e.Lock()
		e.encoded, e.ends = e.encoded[:e.endOf(p.Seq-1)], e.ends[:len(e.ends)-1]
		e.Unlock()
	} else if full {
		e.Channel.AwaitConfirms()
	}
	return err
}

// Notify schedules Protocol.Continue for when all pending replies have been sent.
func (e *Endpoint) Notify() {
	e.Lock()
	e.notifyAt = e.last() + 1
	e.Unlock()
	e.Reply(nil)
}

// Notifying reports whether replies from before the last Notify are pending.
func (e *Endpoint) Notifying() bool {
	e.Lock()
	defer e.Unlock()
	return e.notifyAt > e.sent
}

// HasReplied reports whether the first reply has been sent.
func (e *Endpoint) HasReplied() bool {
	e.Lock()
	defer e.Unlock()
	return e.HasRepliedLocked()
}

// HasRepliedLocked is HasReplied with the outbox locked.
func (e *Endpoint) HasRepliedLocked() bool { return e.sent > 0 }

// Stage sends a frame now. The outbox must be locked, as for all methods below.
func (e *Endpoint) Stage(frame []byte) {
	if len(frame) > 0 {
		e.Put(append(e.appendPrefix(e.Tail(websocket.MaxOverhead+len(frame)), frame, nil, ""), frame...))
	}
}

// StageMessage sends one frame that consists of head, the body of m, and tail.
func (e *Endpoint) StageMessage(head []byte, m *message.Message, tail string) {
	body, room := m.Body(), websocket.MaxOverhead+len(head)+len(tail)
	if len(body) < driver.ByReference {
		b := e.appendPrefix(e.Tail(room+len(body)), head, body, tail)
		e.Put(append(append(append(b, head...), body...), tail...))
		return
	}
	e.Put(append(e.appendPrefix(e.Tail(room), head, body, tail), head...))
	m.Buf().Retain()
	e.Ref(m.Buf(), body)
	e.Put(append(e.Tail(len(tail)), tail...))
}

// sink is the endpoint as a broker.Sink.
type sink Endpoint

func (s *sink) Deliver(d *broker.Delivery) { s.proto.Deliver(d) }

func (s *sink) Confirm(seq uint64, _ bool) {
	if due := s.encoded[s.endOf(s.sent):s.endOf(seq)]; len(due) > 0 && s.failure == nil {
		s.Append(due)
	}
	if s.sent < s.notifyAt && s.notifyAt <= seq {
		(*Endpoint)(s).Wake()
	}
	s.sent = seq
	s.compact()
}

func (s *sink) Nack(seq uint64, cause *broker.Error) {
	err := s.proto.Refused(s.frame(seq), cause)
	if err == ErrNoReply {
		s.Confirm(seq-1, false)
		s.sent = seq
		s.compact()
		return
	}
	s.fail(err)
	s.Confirm(seq, false)
}

func (s *sink) Return(seq uint64, _ *message.Message) {
	if seq == 0 {
		s.proto.Unroutable(nil)
	} else {
		s.proto.Unroutable(s.frame(seq))
	}
}

func (s *sink) Cancelled(c *broker.Consumer, cause *broker.Error) {
	s.fail(s.proto.Cancelled(c, cause))
}

// Committed and Answer have nothing to send. Later replies wait behind them.
func (*sink) Committed()    {}
func (*sink) Answer([]byte) {}

func (s *sink) fail(err error) {
	if err != nil && s.failure == nil {
		s.failure = err
		(*Endpoint)(s).Wake()
	}
}

// CancelledError ends a connection whose subscription the broker has cancelled.
type CancelledError struct{ Cause *broker.Error }

func (e *CancelledError) Error() string { return "subscription cancelled: " + e.Cause.Text }
