package stream

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// peer is the connection's driver and its driver.Protocol.
type peer struct {
	driver.Driver
	s *Session
}

func (p *peer) Read(b []byte, _ int) (int, int) { return p.s.read(b) }
func (p *peer) Heartbeat()                      { p.Send(wire.Begin(nil, wire.Heartbeat, 1).End(0)) }
func (p *peer) Left()                           { p.s.state = closing }

func (p *peer) EndTurn() {
	if p.s.state == open {
		p.s.conn.EndTurn() // its errors come from acks, which this protocol lacks
	}
}

func (p *peer) Leaving() {
	for _, publisher := range p.s.publishers {
		publisher.Close()
	}
	clear(p.s.publishers)
}

func (p *peer) Fail(e *broker.Error) { p.s.fail(wire.InternalError, e.Text) }

// Shutdown sends the pending confirms and closes the socket without a Close frame, as RabbitMQ does.
// The Java client takes that frame for a planned end and never reconnects, and the Node.js client
// cannot decode it.
func (p *peer) Shutdown(*broker.Error) {
	p.DropDeferred()
	p.s.forced = true
	p.s.setDeadline(session.DefaultCloseTimeout)
	p.s.ch.AwaitConfirms()
	p.Fatal(p.End)
}

func (p *peer) Expired() {
	p.Do(func() {
		switch s := p.s; {
		case p.Ended():
		case s.forced || s.state == failed:
			p.End()
		case s.state == open:
			s.fail(wire.InternalError, "no response to a consumer update within "+updateTimeout.String())
		default:
			p.Driver.Expired()
		}
	})
}

// The protocol has no acks and no notice of an alarm.
func (*peer) AckTimeout(*broker.Channel) {}
func (*peer) Blocked(broker.Reason)      {}

// sink is the session as a broker.Sink and broker.StreamSink. The outbox is locked in its methods.
type sink struct{ *Session }

var _ broker.StreamSink = sink{}

func (s sink) Answer(frame []byte) { s.put(frame) }

func (s sink) Cancelled(c *broker.Consumer, _ *broker.Error) {
	s.peer.After(func() {
		if s.subscriptions[uint8(c.Handle)] == c {
			s.dropStream(c.Queue)
		}
	})
}

func (s sink) StreamDeleted(name string) {
	s.peer.After(func() {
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
	s.countError(wire.StreamUnavailable)
	s.send(wire.Begin(s.response, wire.MetadataUpdate, 1).Code(wire.StreamUnavailable).Text(name))
}

func notRouted() { panic("BUG: stream: the channel has no routed messages or transactions") }

func (sink) Deliver(*broker.Delivery)        { notRouted() }
func (sink) Nack(uint64, *broker.Error)      { notRouted() }
func (sink) Return(uint64, *message.Message) { notRouted() }
func (sink) Committed()                      { notRouted() }
