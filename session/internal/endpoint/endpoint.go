// Package endpoint is the part of a session that MQTT and STOMP share: one broker channel, replies
// in the order of their requests, and the optional WebSocket transport.
//
// Methods belong to the connection's reader unless they say otherwise.
package endpoint

import (
	"cmp"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// closeTimeout bounds the wait for pending replies before a connection closes.
const closeTimeout = 30 * time.Second

// ErrNoReply is a result of Protocol.Refused.
var ErrNoReply = errors.New("the publish gets no reply")

// Protocol is the protocol's side of an Endpoint.
type Protocol interface {
	// Measure returns the size of the frame that b starts with, or 0 if it is not known yet. An
	// earlier call has seen the first seen bytes without finding the size.
	Measure(b []byte, seen int) (size int, class driver.Class, err error)
	// Handle executes a complete frame. An error ends the connection.
	Handle(frame []byte) error
	// Discarded gets a complete frame that is not executed, unless it is a publish.
	Discarded(frame []byte)
	// Goodbye encodes the frame that reports err to the client, or returns nil.
	Goodbye(err error) []byte
	// Continue is called after Notify and Wake, and when the outbox drains during Withhold.
	Continue() error
	// Leaving and Left are called before and after the channel closes, if Open succeeded.
	Leaving()
	Left()

	// The remaining methods run on any goroutine, with the outbox locked.

	Deliver(d *broker.Delivery)
	// Refused changes the reply to a publish that a queue refused, or returns the error that ends the
	// connection instead. With ErrNoReply, the connection continues without that reply.
	Refused(reply []byte, cause *broker.Error) error
	// Unroutable changes the reply to a mandatory publish. reply is nil within a transaction.
	Unroutable(reply []byte)
	// Cancelled handles the end of a subscription by the broker, or returns the error that ends the
	// connection instead.
	Cancelled(c *broker.Consumer, cause *broker.Error) error
	KeepAlive()
}

// Endpoint is the protocol-independent state of a connection.
type Endpoint struct {
	driver.Driver
	Broker  *broker.Broker
	Options *session.Options
	Conn    *broker.Conn    // nil before Open
	Channel *broker.Channel // likewise

	// ReportsCancel says that the connection survives Protocol.Cancelled. It is set before Start.
	ReportsCancel bool

	proto   Protocol
	closing bool       // input is discarded while the last replies wait for the disk
	left    bool       // the channel is closed
	goodbye []byte     // the last frame, unless there is a reason
	reason  error      // why the connection ends
	socket  *webSocket // nil for plain TCP and TLS

	withheld atomic.Bool // queues keep their messages
	leaving  atomic.Bool

	// Guarded by the outbox.
	replies
	waking  bool  // resume is scheduled
	failure error // resume ends the connection with it
}

// Start initialises e. subprotocols are the names that WebSocket clients may ask for.
func (e *Endpoint) Start(o session.Outbox, b *broker.Broker, opt *session.Options, p Protocol, name string, subprotocols []string) {
	e.Broker, e.Options, e.proto = b, opt, p
	e.Init(o, b, (*hooks)(e), driver.Config{
		Protocol: name, Memory: sessionMemory, HandshakeTimeout: opt.HandshakeTimeout, Pauses: opt.Pauses, Log: opt.Log,
	})
	if opt.WebSocket {
		e.socket = newWebSocket(subprotocols)
	}
}

// MaxBody returns the size limit of a message's body.
func (e *Endpoint) MaxBody() int {
	return min(cmp.Or(e.Options.MaxMessageSize, session.DefaultMaxMessageSize), session.DefaultMaxMessageSize)
}

// Run is Post for a function whose error ends the connection.
func (e *Endpoint) Run(f func() error) { e.Post(func() { e.check(f()) }) }

// RunLater is Later for the next part of a request. Its error ends the connection.
func (e *Endpoint) RunLater(f func() error) {
	e.Later(func() {
		if !e.closing {
			e.check(f())
		}
	})
}

// Unsuspend is driver.Unsuspend for a function whose error ends the connection.
func (e *Endpoint) Unsuspend(f func() error) {
	e.Driver.Unsuspend(func() {
		if !e.closing {
			e.check(f())
		}
	})
}

// check ends the connection if err is not nil, after the replies to earlier requests.
func (e *Endpoint) check(err error) {
	if err != nil && !e.closing {
		e.LogEnd(slog.LevelWarn, "connection closed after an error", "error", err)
		e.reason = err
		e.Finish(nil)
	}
}

// Finish sends the pending replies and then goodbye, and closes the connection.
func (e *Endpoint) Finish(goodbye []byte) {
	e.LogClose()
	e.closing, e.goodbye = true, goodbye
	if e.Channel == nil {
		e.end()
		return
	}
	e.leaving.Store(true)
	e.SetDeadline(&driver.Deadline{After: closeTimeout})
	e.Notify()
	if !e.Notifying() {
		e.check(e.resume())
	}
}

// Evict closes the connection without waiting for pending replies.
func (e *Endpoint) Evict(reason error) {
	if !e.Detached() {
		e.LogEnd(slog.LevelInfo, "connection closed by the broker", "reason", reason)
		e.reason = reason
		e.end()
	}
}

// Supersede is Evict for a client that has connected again. The input that waits for a limit is
// processed first, so that it is neither lost nor overtaken.
func (e *Endpoint) Supersede(reason error) {
	e.AfterReadAhead(func(complete bool) {
		switch {
		case e.Draining():
		case complete && e.HasInput():
			e.LogEnd(slog.LevelInfo, "connection closed by the broker", "reason", reason)
			goodbye := e.proto.Goodbye(reason)
			e.Lock()
			e.Stage(goodbye)
			e.Unlock()
			e.Flush()
			e.HangUp()
		default:
			e.DiscardInput(reason.Error(), func() { e.Evict(reason) })
		}
	})
}

func (e *Endpoint) end() {
	e.Detach()
	if e.reason != nil {
		e.goodbye = e.proto.Goodbye(e.reason)
	}
	e.Lock()
	if e.socket == nil || e.socket.open {
		e.Stage(e.goodbye)
		e.stageSocketClose()
	}
	e.Unlock()
	e.End()
}

// OnClose implements session.Session.
func (e *Endpoint) OnClose(err error) {
	e.runDeferred()
	e.Driver.OnClose(err)
}

// OnDrained implements session.Session.
func (e *Endpoint) OnDrained() {
	e.Driver.OnDrained()
	if e.withheld.Load() {
		e.Run(e.resume)
	}
}

// Withhold stops or restarts deliveries. Some may still arrive. Any goroutine may call it. After a
// restart, the caller wakes the queues with Conn.Drained.
func (e *Endpoint) Withhold(on bool) { e.withheld.Store(on) }

// Withheld reports the state of Withhold.
func (e *Endpoint) Withheld() bool { return e.withheld.Load() }

// Writable implements broker.Peer.
func (e *Endpoint) Writable() bool {
	return !e.withheld.Load() && !e.leaving.Load() && e.Outbox.Writable()
}

// Wake schedules Protocol.Continue. The outbox must be locked.
func (e *Endpoint) Wake() {
	if !e.waking {
		e.waking = true
		e.After(func() { e.check(e.resume()) })
	}
}

func (e *Endpoint) resume() error {
	e.Lock()
	failure := e.failure
	e.waking = false
	e.Unlock()
	switch {
	case failure != nil:
		e.Evict(failure)
	case e.Notifying():
	case e.closing:
		e.end()
	default:
		return e.proto.Continue()
	}
	return nil
}

// EndTurn executes what the turn has collected.
func (e *Endpoint) EndTurn() {
	for e.Conn != nil && !e.left {
		_, err := e.Conn.EndTurn()
		if err == nil {
			return
		}
		e.check(err)
	}
}

// hooks is the endpoint as a driver.Protocol. A type of its own keeps these methods apart from those
// of the protocols that embed Endpoint.
type hooks Endpoint

func (h *hooks) Read(b []byte, seen int) (int, int) { return (*Endpoint)(h).read(b, seen) }
func (h *hooks) EndTurn()                           { (*Endpoint)(h).EndTurn() }
func (h *hooks) Fail(e *broker.Error)               { (*Endpoint)(h).check(e) }
func (h *hooks) Shutdown(e *broker.Error)           { (*Endpoint)(h).Evict(e) }
func (h *hooks) Blocked(broker.Reason)              {} // neither protocol can announce an alarm

func (h *hooks) AckTimeout(ch *broker.Channel) {
	late, e := ch.Late()
	for ; e != nil && !h.closing && h.ReportsCancel && late.Suspends(); late, e = ch.Late() {
		if _, first := ch.Suspend(late); first {
			ch.Cancel(late.Consumer.Tag)
			h.Lock()
			ch.Sink().Cancelled(late.Consumer, e)
			if h.Unlock() {
				h.Flush()
			}
		}
		h.EndTurn()
	}
	if e != nil && !h.closing {
		ch.BeforeClose(late)
		h.EndTurn()
		(*Endpoint)(h).Evict(e)
	}
}

func (h *hooks) Leaving() {
	h.leaving.Store(true)
	h.closing = true
	if h.Channel != nil {
		h.proto.Leaving()
		h.EndTurn()
	}
	h.left = true
}

func (h *hooks) Left() {
	if h.Channel != nil {
		h.proto.Left()
	}
}

func (h *hooks) Heartbeat() {
	h.Lock()
	if !h.leaving.Load() {
		h.proto.KeepAlive()
	}
	if h.Unlock() {
		h.Flush()
	}
}

// Err converts a broker's result, so that a nil pointer becomes a nil error.
func Err(e *broker.Error) error {
	if e == nil {
		return nil
	}
	return e
}
