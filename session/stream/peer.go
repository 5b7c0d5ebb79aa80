package stream

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/session/internal/driver"
)

// peer is the connection's driver and its driver.Protocol.
type peer struct {
	driver.Driver
	s *Session
}

func (p *peer) Unlock() bool {
	after := p.s.after
	p.s.after = nil
	flush := p.s.o.Unlock()
	for _, f := range after {
		p.Do(f)
	}
	return flush
}

func (p *peer) Replay(frames []byte) {
	p.s.inTurn = true
	p.s.read(frames)
}

func (p *peer) EndTurn() {
	if p.s.inTurn = false; p.s.state == open {
		p.s.conn.EndTurn() // its errors come from acks, which this protocol lacks
	}
}

func (p *peer) Shutdown(e *broker.Error) {
	if s := p.s; s.state < closing {
		s.log.Info("connection closed by the broker", "reason", e.Text)
		s.sendClose(wire.OK, e.Text)
		s.state = closing
		s.setDeadline(closeTimeout)
	}
}

func (p *peer) Heartbeat() {
	p.Lock()
	p.s.put(wire.Begin(nil, wire.Heartbeat, 1).End(0))
	if p.Unlock() {
		p.Flush()
	}
}

func (p *peer) Expired() { p.Do(p.s.deadlinePassed) }

// The protocol has no acks and no notice of an alarm.
func (*peer) AckTimeout(*broker.Channel) {}
func (*peer) Blocked(broker.Reason)      {}

// sink is the session as a broker.Sink and broker.StreamSink. The outbox is locked in its methods.
type sink struct{ *Session }

var _ broker.StreamSink = sink{}

func (s sink) Answer(frame []byte) { s.put(frame) }

func (s sink) Cancelled(c *broker.Consumer, _ *broker.Error) {
	s.after = append(s.after, func() {
		if s.subscriptions[uint8(c.Handle)] == c {
			s.dropStream(c.Queue)
		}
	})
}

func (s sink) StreamDeleted(name string) {
	s.after = append(s.after, func() {
		for _, p := range s.publishers {
			if p.Stream == name && p.Orphaned() {
				s.dropStream(name)
			}
		}
	})
}

// dropStream ends all publishers and subscriptions of a stream, as clients do on a MetadataUpdate.
func (s *Session) dropStream(name string) {
	if s.state != open {
		return
	}
	for _, p := range s.publishers {
		if p.Stream == name {
			s.closePublisher(p)
		}
	}
	for _, c := range s.subscriptions {
		if c.Queue == name {
			s.cancel(c)
		}
	}
	s.send(wire.Begin(s.response, wire.MetadataUpdate, 1).Code(wire.StreamUnavailable).Text(name))
	s.conn.EndTurn()
}

func notRouted() { panic("BUG: streamsession: the channel has no routed messages or transactions") }

func (sink) Deliver(*broker.Delivery)        { notRouted() }
func (sink) Nack(uint64, *broker.Error)      { notRouted() }
func (sink) Return(uint64, *message.Message) { notRouted() }
func (sink) Committed()                      { notRouted() }
