// Package driver handles what all protocols have in common: pausing, deferred frames, accounting
// for partial input, heartbeats and deadlines. A Driver is the broker.Peer of one connection.
//
// A session keeps its own decode loop and calls the driver from OnData:
//
//	d.BeginRead()
//	for each complete frame:
//		if d.Gated() && d.Defer(classify(frame), frame) { continue }
//		execute the frame
//	end the broker's turn
//	d.Buffer(...); d.EndRead(...)
//
// Invariants:
//   - Frames run in the order received. Only heartbeats overtake a deferred frame.
//   - Deferred input is bounded by MaxDeferred, one read and one frame.
//   - A client is not timed out for silence while the broker does not read from it.
//
// The methods of broker.Peer, Tick, Drained, Replied and Alarmed are safe for any goroutine. All
// others belong to the connection's reader.
package driver

import (
	"sync/atomic"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/session"
)

// Protocol is the session's side of a Driver.
type Protocol interface {
	// These methods run on the connection's reader.
	Replay(frames []byte)          // pass deferred frames through the decode loop again
	EndTurn()                      // call broker.Conn.EndTurn and report its errors
	AckTimeout(ch *broker.Channel) // see broker.Peer.Late
	Shutdown(e *broker.Error)      // tell the client why the broker closes the connection

	// These methods run on any goroutine, with the outbox unlocked.
	Blocked(r broker.Reason) // announce an alarm, or its end if r is 0
	Heartbeat()              // send a heartbeat
	Expired()                // the deadline has passed
}

// Driver is the protocol-independent state of one connection.
type Driver struct {
	session.Outbox
	b     *broker.Broker
	proto Protocol
	// advisory: the client is asked to stop when an alarm begins, and blocked only if it continues.
	advisory bool

	// Owned by the reader.
	conn     *broker.Conn // nil before Connect and after Detach
	detached bool
	buffered int   // accounted bytes of the incomplete frame
	guest    int64 // bytes accounted before Connect
	deferral

	shared  atomic.Pointer[broker.Conn] // conn, for other goroutines
	reading session.Reading
	alarm   atomic.Uint32 // the broker.Reason that the client was told
	replied atomic.Bool   // this turn staged replies
	timers
}

// Init prepares a zero Driver. advisory becomes broker.ConnInfo.AlarmsAtOnce. pauses may be nil.
func (d *Driver) Init(o session.Outbox, b *broker.Broker, p Protocol, advisory bool, pauses *session.Pauses) {
	d.Outbox, d.b, d.proto, d.advisory = o, b, p, advisory
	d.reading.Of(o, uint32(broker.PauseAlarm)|session.PauseThrottle, uint32(broker.PausePublish)|session.PauseThrottle, pauses)
}

// Connect opens the broker connection. peer is the driver, or a type that embeds it.
func (d *Driver) Connect(u *broker.User, peer broker.Peer, info *broker.ConnInfo) (*broker.Conn, *broker.Error) {
	info.Paused, info.AlarmsAtOnce = d.paused, d.advisory
	if o, ok := d.Outbox.(session.Counting); ok {
		info.Octets = func() (n broker.Octets) {
			n.Received, n.Sent, n.Reads, n.Writes = o.Octets()
			return n
		}
	}
	d.b.HoldGuest(&d.guest, -d.guest)
	d.buffered = 0
	c, e := d.b.Connect(u, peer, info)
	if e == nil {
		d.conn, d.checkAlarm = c, c.Account().OpenedInAlarm()
		d.shared.Store(c)
	}
	return c, e
}

// Detach drops deferred input and ends all pauses, so that the client's close reply can be read.
func (d *Driver) Detach() {
	d.reset()
	d.b.HoldGuest(&d.guest, -d.guest)
	d.conn, d.detached = nil, true
	d.shared.Store(nil)
	d.SetHeartbeat(0, 0)
	d.reading.Free()
}

// Hold accounts for n more bytes of incomplete input, before or after the login.
func (d *Driver) Hold(n int64) *broker.Error {
	if d.conn != nil {
		return d.conn.Hold(n)
	}
	return d.b.HoldGuest(&d.guest, n)
}

// Buffer accounts for the transport's copy of an incomplete frame, which has left of want bytes.
func (d *Driver) Buffer(left, want int) *broker.Error {
	n := min(2*left, want) // the buffer grows by doubling
	if left <= 2<<10 {
		n = 0 // most reads end in a short tail
	}
	if n == d.buffered || d.detached {
		return nil
	}
	e := d.Hold(int64(n - d.buffered))
	if e == nil {
		d.buffered = n
	}
	return e
}

// Announce declares an incomplete message of size bytes, or its end if size is negative. Reading
// pauses until the broker has memory for a large one.
func (d *Driver) Announce(size int) {
	if d.conn == nil || max(size, -size) <= flow.LargeMessage {
		return
	}
	if d.conn.Account().Announce(int64(size)); size < 0 {
		d.upload.completed.Store(true)
	}
}

// Buffered returns the bytes of deferred frames and those accounted by Buffer.
func (d *Driver) Buffered() (deferred, incomplete int) { return len(d.frames), d.buffered }

// Replied notes that the turn staged a reply, a return or a confirm. If the outbox is full at the
// end of the turn, reading pauses. Deliveries do not count: their acks must still be read.
func (d *Driver) Replied() {
	if !d.replied.Load() {
		d.replied.Store(true)
	}
}

// Drained resumes reading and deliveries after the outbox has emptied.
func (d *Driver) Drained() {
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
	alarm := r & broker.PauseAlarm
	if d.advisory {
		r &^= alarm
	}
	if d.reading.Pause(uint32(r)); alarm != 0 && d.alarm.Or(uint32(alarm)) == 0 {
		d.proto.Blocked(alarm)
	}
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

// Close implements broker.Peer.
func (d *Driver) Close(e *broker.Error) { d.Do(func() { d.proto.Shutdown(e) }) }

// Late implements broker.Peer.
func (d *Driver) Late(ch *broker.Channel) { d.Do(func() { d.proto.AckTimeout(ch) }) }

func (d *Driver) paused() (broker.Reason, int64) {
	r := d.reading.Reasons()
	if r&session.PauseThrottle != 0 {
		r = r&^session.PauseThrottle | d.alarm.Load()
	}
	return broker.Reason(r), d.reading.Last()
}
