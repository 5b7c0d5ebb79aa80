// Package endpoint is the part of a session that MQTT and STOMP share: one broker channel, replies
// in the order of their requests, login, and the optional WebSocket transport.
//
// Methods belong to the connection's reader unless they say otherwise.
package endpoint

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

// MaxBeforeLogin is the largest frame of a client that has not logged in, in bytes.
const MaxBeforeLogin = 64 << 10

// closeTimeout bounds the wait for pending replies before a connection closes.
const closeTimeout = 30 * time.Second

// Protocol is the protocol's side of an Endpoint.
type Protocol interface {
	// Measure returns the size of the frame that b starts with, or 0 if it is not known yet. An
	// earlier call has seen the first seen bytes without finding the size.
	Measure(b []byte, seen int) (size int, class driver.Class, err error)
	// Handle executes a complete frame. An error ends the connection.
	Handle(frame []byte) error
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
	// connection instead.
	Refused(reply []byte, cause *broker.Error) error
	// Unroutable changes the reply to a mandatory publish. reply is nil within a transaction.
	Unroutable(reply []byte)
	KeepAlive()
}

// Session is what a transport drives; see loop.Session.
type Session interface {
	OnData(b []byte) (n, want int)
	OnTick(now int64)
	OnDrained()
	OnClose(err error)
}

type phase uint8

const (
	running   phase = iota
	suspended       // input is kept until Unsuspend
	closing         // input is discarded while the last replies wait for the disk
	ended
)

// Endpoint is the protocol-independent state of a connection.
type Endpoint struct {
	driver.Driver
	Broker  *broker.Broker
	Options *session.Options
	Conn    *broker.Conn    // nil before Open
	Channel *broker.Channel // likewise

	proto   Protocol
	name    string        // of the protocol
	client  string        // the client's own identifier, for logs
	opened  time.Duration // since epoch; a third of the size of a time.Time
	phase   phase
	goodbye []byte // the last frame, unless there is a reason
	reason  error  // why the connection ends
	input
	socket *webSocket // nil for plain TCP and TLS

	withheld atomic.Bool // queues keep their messages
	leaving  atomic.Bool

	// Guarded by the outbox.
	replies
	wake    bool  // Unlock schedules resume
	failure error // resume ends the connection with it
}

// Start initialises e. subprotocols are the names that WebSocket clients may ask for.
func (e *Endpoint) Start(o session.Outbox, b *broker.Broker, opt *session.Options, p Protocol, name string, subprotocols []string) {
	e.Broker, e.Options, e.proto, e.name = b, opt, p, name
	if e.Init(o, b, e, false, opt.Pauses); opt.WebSocket {
		e.socket = newWebSocket(subprotocols)
	}
	e.SetDeadline(&driver.Deadline{After: cmp.Or(opt.HandshakeTimeout, 10*time.Second)})
}

// MaxBody returns the size limit of a message's body.
func (e *Endpoint) MaxBody() int { return min(cmp.Or(e.Options.MaxMessageSize, 16<<20), 128<<20) }

// Log writes a line that identifies the connection. A logger per connection would cost memory.
func (e *Endpoint) Log(level slog.Level, text string, args ...any) {
	log, ctx := e.Options.Log, context.Background()
	if log == nil || !log.Enabled(ctx, level) {
		return
	}
	all := append(make([]any, 0, 16), "peer", e.peerName())
	if e.Conn != nil {
		all = append(all, "user", e.Conn.User(), "vhost", e.Conn.VHost())
	}
	if e.client != "" {
		all = append(all, "connection_name", e.client)
	}
	log.Log(ctx, level, text, append(all, args...)...)
}

var epoch = time.Now()

// Age returns the time since the connection was opened.
func (e *Endpoint) Age() time.Duration { return (time.Since(epoch) - e.opened).Round(time.Millisecond) }

func (e *Endpoint) peerName() string {
	return e.RemoteAddr().String() + " -> " + e.LocalAddr().String()
}

// Run calls f on the reader, as a turn of its own. Any goroutine may call it.
func (e *Endpoint) Run(f func() error) {
	e.Do(func() {
		if e.phase != ended {
			e.check(f())
			e.EndTurn()
		}
	})
}

// check ends the connection if err is not nil, after the replies to earlier requests.
func (e *Endpoint) check(err error) {
	if err != nil && e.phase < closing {
		e.Log(slog.LevelWarn, "connection closed after an error", "error", err)
		e.reason = err
		e.Finish(nil)
	}
}

// Finish sends the pending replies and then goodbye, and closes the connection.
func (e *Endpoint) Finish(goodbye []byte) {
	if e.phase, e.goodbye = closing, goodbye; e.Channel == nil {
		e.end()
		return
	}
	e.leaving.Store(true)
	e.SetDeadline(&driver.Deadline{After: closeTimeout})
	if e.Notify(); !e.Notifying() {
		e.check(e.resume())
	}
}

// Evict closes the connection without waiting for pending replies.
func (e *Endpoint) Evict(reason error) {
	if e.phase != ended {
		e.Log(slog.LevelInfo, "connection closed by the broker", "reason", reason)
		e.reason = reason
		e.end()
	}
}

func (e *Endpoint) end() {
	if e.leave(); e.reason != nil {
		e.goodbye = e.proto.Goodbye(e.reason)
	}
	e.Lock()
	if e.socket == nil || e.socket.open {
		e.Stage(e.goodbye)
		e.stageSocketClose()
	}
	e.Outbox.Unlock()
	e.CloseAfterFlush()
}

// leave returns everything to the broker, which stages nothing afterwards.
func (e *Endpoint) leave() {
	if e.phase == ended {
		return
	}
	e.leaving.Store(true)
	if e.phase = closing; e.Channel != nil {
		e.proto.Leaving()
		e.EndTurn()
	}
	if e.phase = ended; e.Conn != nil {
		e.Conn.Quiesce()
	}
	e.Detach()
	e.SetDeadline(nil)
	e.Outbox.Resume(pauseSuspended)
	if e.Channel != nil {
		e.proto.Left()
	}
}

// OnClose implements Session.
func (e *Endpoint) OnClose(err error) {
	if e.Conn != nil {
		defer e.Conn.Close()
	}
	if e.runDeferred(); e.phase < closing && e.Channel != nil {
		e.Log(slog.LevelWarn, "connection lost", "error", err, "duration", e.Age())
	}
	e.leave()
}

// OnTick implements Session.
func (e *Endpoint) OnTick(now int64) { e.Tick(now) }

// OnDrained implements Session.
func (e *Endpoint) OnDrained() {
	if e.Drained(); e.withheld.Load() {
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

// Unlock implements broker.Peer.
func (e *Endpoint) Unlock() bool {
	wake := e.wake
	e.wake = false
	flush := e.Outbox.Unlock()
	if wake {
		e.Run(e.resume)
	}
	return flush
}

// Wake schedules Protocol.Continue. The outbox must be locked.
func (e *Endpoint) Wake() { e.wake = true }

func (e *Endpoint) resume() error {
	e.Lock()
	failure := e.failure
	e.Unlock()
	switch {
	case failure != nil:
		e.Evict(failure)
	case e.Notifying():
	case e.phase == closing:
		e.end()
	default:
		return e.proto.Continue()
	}
	return nil
}

// EndTurn implements driver.Protocol.
func (e *Endpoint) EndTurn() {
	for e.Conn != nil && e.phase != ended {
		_, err := e.Conn.EndTurn()
		if err == nil {
			return
		}
		e.check(err)
	}
}

// AckTimeout implements driver.Protocol.
func (e *Endpoint) AckTimeout(ch *broker.Channel) {
	if e.phase != running {
		return
	}
	if _, late := ch.Late(); late != nil {
		e.Evict(late)
	}
}

// Shutdown implements driver.Protocol.
func (e *Endpoint) Shutdown(reason *broker.Error) { e.Evict(reason) }

// Blocked implements driver.Protocol. Neither protocol can announce an alarm.
func (*Endpoint) Blocked(broker.Reason) {}

// Heartbeat implements driver.Protocol.
func (e *Endpoint) Heartbeat() {
	if e.Lock(); !e.leaving.Load() {
		e.proto.KeepAlive()
	}
	if e.Unlock() {
		e.Flush()
	}
}

var errTimeout = errors.New("timed out while opening or closing the connection")

// Expired implements driver.Protocol.
func (e *Endpoint) Expired() {
	e.Run(func() error {
		if e.phase == closing && e.Channel == nil { // the pause after a throttled login
			e.end()
		} else {
			e.Abort(errTimeout)
		}
		return nil
	})
}

// Err converts a broker's result, so that a nil pointer becomes a nil error.
func Err(e *broker.Error) error {
	if e == nil {
		return nil
	}
	return e
}
