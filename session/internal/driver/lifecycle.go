package driver

import (
	"errors"
	"log/slog"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session"
)

// phase is the position of a connection in its lifecycle. It only increases.
type phase uint8

const (
	handshake phase = iota // before Connect
	open
	detached // the broker's side is released; only the client's close is still expected
	ended    // input is discarded
)

// Connect opens Info.VHost for the user of Login. peer is the driver, or a type that embeds it.
func (d *Driver) Connect(peer broker.Peer) (*broker.Conn, *broker.Error) {
	d.Info.Paused, d.Info.AlarmsAtOnce = d.paused, d.advisory
	if state := d.TLS(); state.Version != 0 {
		d.Info.TLS = new(state)
	}
	if o, ok := d.Outbox.(session.Counting); ok {
		d.Info.Octets = func() (n broker.Octets) {
			n.Received, n.Sent, n.Reads, n.Writes = o.Octets()
			return n
		}
	}
	d.b.HoldGuest(&d.guest, -d.guest)
	d.buffered = 0
	c, e := d.b.Connect(d.user, peer, &d.Info)
	if e != nil {
		return nil, e
	}
	d.conn, d.registered, d.phase = c, c, open
	d.checkAlarm, d.opened = c.Account().OpenedInAlarm(), time.Since(epoch)
	d.shared.Store(c)
	d.refreshLimits()
	if d.advisory {
		c.Limits().Warn()
	}
	d.endAdmission()
	d.SetDeadline(nil)
	d.slowLogin()
	d.Log(slog.LevelInfo, "connection open")
	return c, nil
}

// OpenChannel is Connect for a protocol that has one channel, on which confirms are always on.
func (d *Driver) OpenChannel(peer broker.Peer, sink broker.Sink) (*broker.Conn, *broker.Channel, *broker.Error) {
	c, e := d.Connect(peer)
	if e != nil {
		return nil, nil, e
	}
	ch, e := c.Open(1, sink)
	if e != nil {
		return nil, nil, e
	}
	return c, ch, ch.Confirms()
}

// Post runs f on the reader as a turn of its own, unless the connection detaches first. Any
// goroutine may call it, with the outbox unlocked.
func (d *Driver) Post(f func()) {
	d.Do(func() {
		if d.phase < detached {
			f()
			d.proto.EndTurn()
		}
	})
}

// Close implements broker.Peer.
func (d *Driver) Close(e *broker.Error) {
	if c := d.shared.Load(); c != nil {
		c.Interrupt()
	}
	d.Post(func() {
		d.forced = true
		d.LogEnd(slog.LevelInfo, "connection closed by the broker", d.describe(e, e.Text)...)
		d.AfterReadAhead(func(bool) {
			d.DiscardInput(e.Text, func() { d.proto.Shutdown(e) })
		})
	})
}

// Detach closes the channels, requeues unacked deliveries and drops deferred input. The broker
// calls no Sink method afterwards. All pauses end, so that the client's close can be read.
func (d *Driver) Detach() {
	if d.phase >= detached {
		return
	}
	d.phase = detached
	d.offloaded.Store(false)
	if d.expired.Load() {
		d.ticket.TimedOut()
	}
	d.endAdmission()
	d.skip(d.TakeDeferred())
	d.proto.Leaving()
	d.reportUnstored()
	d.endDrain()
	if d.conn != nil {
		d.conn.Quiesce()
	}
	d.reset()
	d.b.HoldGuest(&d.guest, -d.guest)
	d.conn, d.suspended, d.kept = nil, false, nil
	d.limited = false
	d.shared.Store(nil)
	d.SetHeartbeat(0, 0)
	d.SetDeadline(nil)
	d.reading.Free()
	d.proto.Left()
	if d.registered != nil && d.registered.DelaysHandover() {
		d.unregister()
	}
}

// Detached reports whether Detach has been called.
func (d *Driver) Detached() bool { return d.phase >= detached }

// AwaitClose detaches, and gives the client time to respond to the close frame that the session
// sends next. The time restarts while the client accepts earlier output, up to six times.
func (d *Driver) AwaitClose(timeout time.Duration) {
	d.Detach()
	d.SetDeadline(&Deadline{After: timeout, Max: 6 * timeout})
}

// End detaches, sends the staged output and closes the socket.
func (d *Driver) End() {
	d.leave()
	d.CloseAfterFlush()
}

// clientCloseTimeout is how long EndAfterClient keeps the socket open.
const clientCloseTimeout = 2 * time.Second

// EndAfterClient is End after the response to a client's close, and lets the client close the socket
// first, as RabbitMQ does. amqp091-go reports an earlier end of the stream as a lost connection, even
// if it follows the response, and that report can deadlock its Close.
func (d *Driver) EndAfterClient() {
	d.leave()
	d.SetDeadline(&Deadline{After: clientCloseTimeout, graceful: true})
}

// leave releases everything but the socket.
func (d *Driver) leave() {
	d.stop()
	// A broker that shuts down waits for its connections, which must send their last frames first.
	// Otherwise the client may reconnect at once, and must not count against limits twice.
	if !d.forced {
		d.unregister()
	}
}

// Ended reports whether End, EndAfterClient or OnClose has been called.
func (d *Driver) Ended() bool { return d.phase == ended }

// OnClose implements session.Session.
func (d *Driver) OnClose(err error) {
	if d.phase == open {
		text := "connection lost"
		if d.mayHaveLostInput(err) {
			text = "connection reset while it waited for a limit; its last messages are probably lost; use confirms to detect that"
		}
		d.LogEnd(slog.LevelWarn, text, "error", err)
	}
	d.stop()
	d.unregister()
}

func (d *Driver) stop() {
	d.Detach()
	d.phase = ended
	d.SetDeadline(nil)
}

func (d *Driver) unregister() {
	if d.registered != nil {
		d.registered.Close()
	}
}

// ErrTimeout ends a connection whose deadline has passed.
var ErrTimeout = errors.New("timed out waiting for the peer")

// Expired is the default of Protocol.Expired.
func (d *Driver) Expired() { d.Abort(ErrTimeout) }
