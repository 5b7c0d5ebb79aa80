// Package driver owns what all protocols have in common: login, token renewal, the close sequence,
// log lines, pausing, deferred frames, accounting for partial input, heartbeats and deadlines. A
// protocol parses frames and encodes replies. A Driver is the broker.Peer of one connection.
//
// A protocol keeps its own decode loop, Protocol.Read, so that interface calls happen per read and
// not per frame:
//
//	for each complete frame, until d.Stopped():
//		if d.Gated() && d.Defer(classify(frame), frame) { continue }
//		execute the frame
//
// The lifecycle is Init, Login, Connect, Detach, End and OnClose. Any step may be the last before
// OnClose, and each of the last three implies those before it.
//
// Invariants:
//   - Frames run in the order received. Only heartbeats overtake a deferred frame.
//   - Deferred input is bounded by MaxDeferred, one read and one frame.
//   - Input that waits for a limit outlasts the client's close. Messages that do not are counted.
//   - A client is not timed out for silence while the broker does not read from it.
//
// The methods of broker.Peer, OnTick, OnDrained, Replied and Alarmed are safe for any goroutine.
// Unless stated otherwise, all others belong to the connection's reader.
package driver

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/session"
)

// Protocol is the session's side of a Driver.
type Protocol interface {
	// These methods run on the connection's reader.

	// Read executes or defers the complete frames of b. It returns the bytes consumed and the size of
	// the incomplete frame after them, or 0 if that is unknown. An earlier call has seen the first
	// seen bytes of b.
	Read(b []byte, seen int) (n, incomplete int)
	EndTurn()                      // call broker.Conn.EndTurn and report its errors
	AckTimeout(ch *broker.Channel) // see broker.Peer.Late
	Fail(e *broker.Error)          // end the connection because its input cannot be buffered
	Shutdown(e *broker.Error)      // end the connection because the broker closes it
	Leaving()                      // called once by Detach, before the channels close
	Left()                         // likewise, afterwards

	// These methods run on any goroutine, with the outbox unlocked.

	Blocked(r broker.Reason) // announce an alarm, or its end if r is 0
	Heartbeat()              // send a heartbeat
	Expired()                // the deadline has passed
}

// Config describes a protocol and the listener of one connection.
type Config struct {
	Protocol string // see broker.ConnInfo
	Memory   int    // likewise
	// Advisory protocols ask the client to stop when an alarm begins, and block it only if it
	// continues.
	Advisory bool
	// AnnouncesMessages protocols split messages into frames, and call Announce themselves.
	AnnouncesMessages bool
	// AppliesLimits protocols use broker.Conn.Limits themselves, because they can tell a client to wait.
	AppliesLimits bool

	HandshakeTimeout time.Duration // 0: session.DefaultHandshakeTimeout
	Pauses           *session.Pauses
	Log              *slog.Logger // nil: discarded
}

// Driver is the protocol-independent state of one connection.
type Driver struct {
	session.Outbox
	b      *broker.Broker
	proto  Protocol
	log    *slog.Logger
	ticket *admission.Ticket // nil after the login, or if the transport has none

	advisory, announcesMessages, appliesLimits bool

	// Owned by the reader.
	phase      phase
	forced     bool // the broker closes the connection
	refreshing bool // a new secret is being verified
	endLogged  bool
	conn       *broker.Conn // nil before Connect and after Detach
	registered *broker.Conn // conn, also after Detach
	guest      int64        // bytes accounted before Connect
	input
	deferral
	losses

	// Set during the handshake and immutable after Connect.
	Info     broker.ConnInfo // the session fills in what it negotiates
	user     *broker.User
	userName string
	opened   time.Duration // since epoch

	after []func() // guarded by the outbox

	shared   atomic.Pointer[broker.Conn] // conn, for other goroutines
	reading  session.Reading
	alarm    atomic.Uint32           // the broker.Reason that the client was told
	replied  atomic.Bool             // this turn staged replies
	confirms atomic.Bool             // see SetConfirms
	drainer  atomic.Pointer[drainer] // nil before KeepInput
	timers
}

// Init prepares a zero Driver and starts the handshake timeout.
func (d *Driver) Init(o session.Outbox, b *broker.Broker, p Protocol, c Config) {
	d.Outbox, d.b, d.proto, d.log = o, b, p, c.Log
	d.advisory, d.announcesMessages, d.appliesLimits = c.Advisory, c.AnnouncesMessages, c.AppliesLimits
	d.Info = broker.ConnInfo{
		Protocol: c.Protocol, Name: fmt.Sprint(o.RemoteAddr(), " -> ", o.LocalAddr()),
		Remote: o.RemoteAddr(), Local: o.LocalAddr(), Memory: c.Memory,
	}
	if c, ok := o.(ticketHolder); ok {
		d.ticket = c.Ticket()
	}
	d.skipper, _ = o.(tickSkipper)
	d.reading.Of(o, uint32(announced)|session.PauseThrottle, gateReasons|limitReasons, c.Pauses)
	d.SetDeadline(&Deadline{After: cmp.Or(c.HandshakeTimeout, session.DefaultHandshakeTimeout)})
}

// Replied notes that the turn staged a reply, a return or a confirm. If the outbox is full at the
// end of the turn, reading pauses. Deliveries do not count: their acks must still be read.
func (d *Driver) Replied() {
	if !d.replied.Load() {
		d.replied.Store(true)
	}
}

// OnDrained resumes reading and deliveries after the outbox has emptied.
func (d *Driver) OnDrained() {
	d.reading.Resume(session.PauseBacklog)
	if c := d.shared.Load(); c != nil {
		c.Drained()
	}
}

// Alarmed reports whether the client has been told of an alarm that is still in effect.
func (d *Driver) Alarmed() bool { return d.alarm.Load() != 0 }

// Throttle blocks the publishes of a client that ignores an advisory alarm.
func (d *Driver) Throttle() {
	if d.reading.Pause(session.PauseThrottle); !d.Alarmed() {
		d.reading.Resume(session.PauseThrottle)
	}
}

// Pause implements broker.Peer.
func (d *Driver) Pause(r broker.Reason) {
	alarm := r & announced
	if d.advisory {
		r &^= broker.PauseAlarm
	}
	if d.reading.Pause(uint32(r)); alarm != 0 && d.alarm.Or(uint32(alarm)) == 0 {
		d.proto.Blocked(alarm)
	}
	d.requestTick()
}

// Resume implements broker.Peer.
func (d *Driver) Resume(r broker.Reason) {
	reasons := uint32(r)
	if was := d.alarm.And(^reasons); was != 0 && was&^reasons == 0 {
		d.proto.Blocked(0)
		reasons |= session.PauseThrottle
	}
	d.reading.Resume(reasons)
	d.Answered()
}

// Careful implements broker.Peer.
func (d *Driver) Careful(on bool) { d.reading.Careful(on) }

// Late implements broker.Peer.
func (d *Driver) Late(ch *broker.Channel) { d.Post(func() { d.proto.AckTimeout(ch) }) }

func (d *Driver) paused() (broker.Reason, int64) {
	r := d.reading.Reasons()
	if r&session.PauseThrottle != 0 {
		r = r&^session.PauseThrottle | d.alarm.Load()
	}
	return broker.Reason(r), d.reading.Last()
}
