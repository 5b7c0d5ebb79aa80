package amqp10

import (
	"sync/atomic"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

// incomingWindow is in transfer frames. It is always renewed: link credit and the driver's publish
// gate provide the back-pressure.
const incomingWindow = 1 << 16

// session is one AMQP 1.0 session and the broker.Sink of its channel.
type session struct {
	c       *connection
	channel uint16
	ch      *broker.Channel // nil once the session has ended
	links   []link          // by handle; written under the outbox lock

	nextIncoming atomic.Uint32 // transfer ID; written by the reader
	unrenewed    uint32        // transfers received since the window was renewed
	lastSeq      uint64        // of the last publish that needs a disposition
	lastRun      publishRun

	// Guarded by the outbox lock.
	nextOutgoing uint32 // transfer ID
	remoteWindow uint32
	nextDelivery uint64 // the low 32 bits are the delivery ID
	backlog      fifo[outgoing]
	unsettled    unsettledList
	confirmed    uint64 // the last publish with a disposition
	runs         fifo[publishRun]
	unroutable   fifo[uint64]
	answers      fifo[*outgoingLink] // the links of the responses that broker.Channel.Answer keeps
}

func (c *connection) begin(channel uint16, f *wire.Fields) *fault {
	remote, nextOutgoing, window := f.Next(), f.Required().Uint(0), f.Required().Uint(0)
	switch {
	case f.Invalid:
		return malformed("begin")
	case channel > c.info.ChannelMax:
		return faultf(framingError, "channel number (%d) exceeds maximum channel number (%d)", channel, c.info.ChannelMax)
	case remote != nil || c.sessions[channel] != nil:
		return faultf(illegalState, "begin on channel %d does not start a new session", channel)
	}
	s := &session{c: c, channel: channel, remoteWindow: window}
	s.nextIncoming.Store(nextOutgoing)
	var e *broker.Error
	if s.ch, e = c.conn.Open(channel, s); e == nil {
		e = s.ch.Confirms()
	}
	if e != nil {
		return refusal(e)
	}
	c.sessions[channel] = s
	c.send(channel, wire.Composite(wire.DescBegin, channel, uint32(0), uint32(incomingWindow), wire.OutgoingWindow, uint32(maxHandle)))
	return nil
}

// frame executes a performative. It returns only errors that close the connection.
func (s *session) frame(d wire.Descriptor, f *wire.Fields, payload []byte) *fault {
	switch {
	case d == wire.DescEnd:
		if s.ch != nil {
			s.close()
			s.c.send(s.channel, wire.Composite(wire.DescEnd))
		}
		delete(s.c.sessions, s.channel)
		s.c.recent = nil
		return nil
	case s.ch == nil: // the client has not seen the broker's end yet
		return nil
	case d == wire.DescTransfer:
		return s.onTransfer(f, payload)
	case d == wire.DescDisposition:
		return s.onDisposition(f)
	case d == wire.DescFlow:
		return s.onFlow(f)
	case d == wire.DescAttach:
		return s.onAttach(f)
	case d == wire.DescDetach:
		return s.onDetach(f)
	}
	return faultf(decodeError, "unknown performative 0x%x", uint64(d))
}

// fail ends the session with an error.
func (s *session) fail(e *fault) {
	s.c.logFault("session error", e, "channel", s.channel)
	s.close()
	s.c.send(s.channel, wire.Composite(wire.DescEnd, e.value()))
}

func (s *session) close() {
	mustSettle(s.ch.Settle())
	s.ch.Close()
	s.c.conn.Cascade(len(s.links), func() {
		for _, l := range s.links {
			if l != nil {
				l.common().deleteTemporaryQueue()
			}
		}
	})
	s.release()
}

// release frees the session's buffers after its channel has closed.
func (s *session) release() {
	for _, l := range s.links {
		if l != nil {
			l.release()
			s.c.links--
		}
	}
	s.c.d.Lock()
	s.c.responses -= s.answers.len()
	s.ch, s.links, s.unsettled, s.answers = nil, nil, unsettledList{}, fifo[*outgoingLink]{}
	s.c.d.Unlock()
}

func (s *session) onFlow(f *wire.Fields) *fault {
	var p wire.Flow
	if p.Decode(f); f.Invalid {
		return malformed("flow")
	}
	s.c.d.Lock()
	s.remoteWindow = remaining(p.IncomingWindow, p.NextIncomingID, s.nextOutgoing)
	stalled := s.backlog.len() > 0
	if p.Echo && !p.HasHandle {
		s.writeFlow(&wire.Flow{})
	}
	s.c.d.Unlock()
	if p.Echo || p.Drain {
		s.c.d.Replied()
	}
	if p.HasHandle {
		switch l := s.link(p.Handle).(type) {
		case nil:
			s.failUnattached(p.Handle)
			return nil
		case *incomingLink:
			l.onFlow(&p)
		case *outgoingLink:
			l.onFlow(&p)
		}
	}
	if stalled {
		s.sendBacklog()
	}
	return nil
}

// remaining returns what is left of a window or of credit that the client granted when it had seen
// a counter at the value seen, which has since advanced to current. Counters wrap around.
func remaining(granted, seen, current uint32) uint32 {
	inFlight := uint32(max(int32(current-seen), 0))
	return granted - min(granted, inFlight)
}

// writeFlow adds the session's state to p and stages it. The outbox is locked.
func (s *session) writeFlow(p *wire.Flow) {
	p.NextIncomingID, p.IncomingWindow, p.NextOutgoingID = s.nextIncoming.Load(), incomingWindow, s.nextOutgoing
	s.c.d.Put(p.AppendFrame(s.c.d.Tail(wire.MaxControlSize+len(p.Properties)), s.channel))
}

// sendFlow is writeFlow for the reader, with the outbox unlocked.
func (s *session) sendFlow(p *wire.Flow) {
	s.unrenewed = 0
	s.c.d.Lock()
	s.writeFlow(p)
	s.c.d.Unlock()
}

// writeDisposition stages p. The outbox is locked.
func (s *session) writeDisposition(p *wire.Disposition) {
	s.c.d.Put(p.AppendFrame(s.c.d.Tail(wire.MaxControlSize+len(p.State)), s.channel))
}

// sendDisposition is writeDisposition for the reader, with the outbox unlocked.
func (s *session) sendDisposition(p *wire.Disposition) {
	s.c.d.Replied()
	s.c.d.Lock()
	s.writeDisposition(p)
	s.c.d.Unlock()
}
