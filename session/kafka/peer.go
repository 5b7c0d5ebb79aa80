package kafka

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/monotonic"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// peer is the connection's driver and its driver.Protocol.
type peer struct {
	driver.Driver
	s *Session
}

func (p *peer) Read(b []byte, _ int) (int, int) { return p.s.read(b) }
func (p *peer) Fail(e *broker.Error)            { p.s.fail(e.Text) }
func (p *peer) Left()                           { p.s.state = closing }

func (p *peer) OutputEnded() { p.s.endOutboxWait() }

func (p *peer) EndTurn() {
	if p.s.state == open {
		p.s.commitProduced()
		p.s.conn.EndTurn() // its errors come from acks, which this protocol lacks
	}
}

func (p *peer) Leaving() {
	close(p.s.quit)
	if p.s.origin != nil {
		p.s.origin.Close()
	}
	if t := p.s.throttle; t != nil {
		t.quota.Close(monotonic.Nanos())
	}
	if f := p.s.fetcher; f != nil {
		p.s.conn.ReadStreams(f.close)
	}
}

// Shutdown sends the responses that wait for the disk, and closes the socket. Clients reconnect and
// repeat their other requests.
func (p *peer) Shutdown(*broker.Error) {
	p.DropDeferred()
	p.s.endWait()
	p.SetDeadline(&driver.Deadline{From: monotonic.Nanos(), After: session.DefaultCloseTimeout})
	p.s.awaitProduced()
	p.Fatal(p.End)
}

func (p *peer) Expired() {
	p.Do(func() {
		switch s := p.s; {
		case p.Ended():
		case s.state == open:
			p.End()
		case s.state == connected && s.login.idleAllowed && !p.Stopped():
			// Clients open connections in advance, and send nothing after ApiVersions.
			s.login.idleAllowed = false
			p.SetDeadline(&driver.Deadline{After: session.DefaultHandshakeTimeout})
			s.loginWithoutSASL()
			p.EndTurn()
		default:
			p.Driver.Expired()
		}
	})
}

// The protocol has no acks, no heartbeats between requests and no notice of an alarm.
func (*peer) AckTimeout(*broker.Channel) {}
func (*peer) Heartbeat()                 {}
func (*peer) Blocked(broker.Reason)      {}

// sink is the session as a broker.Sink. The outbox is locked in its methods.
type sink struct{ *Session }

func (s sink) Answer(frame []byte) { s.peer.Append(frame) }

func notRouted() { panic("BUG: kafka: the channel has no routed messages, consumers or transactions") }

func (sink) Deliver(*broker.Delivery)                  { notRouted() }
func (sink) Nack(uint64, *broker.Error)                { notRouted() }
func (sink) Return(uint64, *message.Message)           { notRouted() }
func (sink) Committed()                                { notRouted() }
func (sink) Cancelled(*broker.Consumer, *broker.Error) { notRouted() }
