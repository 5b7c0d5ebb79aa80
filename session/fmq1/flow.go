package fmq1

import (
	"sync/atomic"

	wire "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/session/internal/driver"
)

// A paused client holds back its publishes, so that its acks still arrive. A worker that publishes a
// result before its ack would then never drain its queue. The broker therefore permits one publish
// at a time, as long as the alarm's reserve would admit that of an AMQP client. The permitted
// publish passes the gate, so no ack waits behind it.

// permits is that state.
type permits struct {
	supported bool        // the client listed wire.CapFlowPermits; immutable from the welcome on
	open      atomic.Bool // the client may send its next publish; set with the outbox locked
	checking  atomic.Bool // a turn is scheduled to call syncFlow
	wanted    atomic.Bool // the client has unsettled deliveries and no permit
	suspended bool        // the acknowledgement timeouts are suspended; owned by the reader
}

// classifyComplete lets a large publish pass the gate, which applied while it was being received.
// In a queue it can be paged. Deferred, it would hold memory that nothing can free.
func (s *Session) classifyComplete(op wire.Op, size int) driver.Class {
	if op == wire.OpPublish && size > flow.LargeMessage {
		return driver.Pipelined
	}
	return s.classifySized(op, size)
}

// classifySized exempts a permitted publish from the gate. Its size is limited, because many
// idle connections can hold a permit.
func (s *Session) classifySized(op wire.Op, size int) driver.Class {
	if op == wire.OpPublish && size <= wire.MaxPermitted && s.permits.open.Load() {
		return driver.Pipelined
	}
	return s.classify(op)
}

// flow tells a client that has logged in when an alarm starts or ends. Any goroutine may call it.
func (s *Session) flow(pause bool) {
	s.o.Lock()
	s.permits.open.Store(false)
	active := s.welcomed && !s.quiet
	if active {
		s.stageFlow(wire.Flow{Pause: pause})
	}
	if s.o.Unlock() {
		s.o.Flush()
	}
	if active {
		s.peer.Post(s.syncFlow)
	}
}

// stageFlow needs the outbox locked.
func (s *Session) stageFlow(m wire.Flow) {
	if m.Pause {
		m.Reason = s.peer.BlockedBy()
	}
	s.o.Put(wire.Append(s.o.Tail(wire.Overhead+len(m.Reason)), wire.OpFlow, &m))
}

// schedulePermit has the reader consider a permit. The outbox must be locked.
func (s *Session) schedulePermit() {
	p := &s.permits
	if p.supported && !p.open.Load() && !p.checking.Swap(true) {
		s.peer.After(func() { p.checking.Store(false) }) // every turn ends with syncFlow
	}
}

// syncFlow gives a paused worker its next permit. While a client may be waiting to publish, its
// deliveries do not time out. It runs on the reader.
func (s *Session) syncFlow() {
	p := &s.permits
	paused := s.peer.Alarmed()
	if !paused && !p.suspended || s.state != open {
		return
	}
	wanted := paused && p.supported && !p.open.Load() && s.conn.HasUnacked()
	if wanted && s.conn.MayPublish() {
		wanted = false
		s.o.Lock()
		if s.peer.Alarmed() { // otherwise this frame could follow the one that ends the pause
			p.open.Store(true)
			s.stageFlow(wire.Flow{Pause: true, UpTo: s.lastSeq + 1})
		}
		s.o.Unlock()
	}
	p.wanted.Store(wanted)
	p.suspended = paused && (wanted || s.lastSeq > 0)
	s.conn.SuspendAckTimeouts(p.suspended)
}
