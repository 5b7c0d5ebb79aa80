package driver

import (
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session"
)

// ErrHeartbeat ends a connection that has been silent for too long.
var ErrHeartbeat = errors.New("missed heartbeats from client")

// IdleCloser is a Protocol that tells a silent client why its connection is closed. IdleTimeout
// replaces the abort, and runs on any goroutine.
type IdleCloser interface{ IdleTimeout() }

// tickSkipper is an outbox that can omit ticks; see loop.Conn.SkipTicks.
type tickSkipper interface {
	SkipTicks(until int64)
	RequestTick()
}

// timers holds durations in ns and times in monotonic.Nanos.
type timers struct {
	skipper            tickSkipper // nil if every tick arrives; immutable
	sendAfter, timeout atomic.Int64
	excused            atomic.Int64 // silence before this time does not count
	waiting            atomic.Bool  // the reader is in Wait
	offloaded          atomic.Bool  // the login is in Offload
	expired            atomic.Bool  // a deadline has passed
	deadline           atomic.Pointer[Deadline]
	upload             upload
	reassured          int64 // owned by OnTick
}

// Deadline limits a handshake.
type Deadline struct {
	From  int64 // monotonic.Nanos; 0 is the next tick
	After time.Duration
	// Max, if set, restarts After whenever the client accepts output, up to Max in total.
	Max time.Duration

	graceful bool // the expiry is no error, and closes the socket after the staged output
}

// SetDeadline replaces the deadline and takes ownership of it. nil removes it.
func (d *Driver) SetDeadline(t *Deadline) {
	d.deadline.Store(t)
	d.requestTick()
}

// SetHeartbeat sends a heartbeat after sendAfter without output, and aborts the connection after
// timeout without input. A timeout of 0 disables both.
func (d *Driver) SetHeartbeat(sendAfter, timeout time.Duration) {
	d.sendAfter.Store(int64(sendAfter))
	d.timeout.Store(int64(timeout))
	d.requestTick()
}

// requestTick must follow each change that can make nextTick earlier.
func (d *Driver) requestTick() {
	if d.skipper != nil {
		d.skipper.RequestTick()
	}
}

// OnTick checks the timers. now is monotonic.Nanos. Calls must not overlap.
func (d *Driver) OnTick(now int64) {
	d.checkTimers(now)
	c := d.shared.Load()
	if c == nil {
		return
	}
	c.NoteTraffic() // a tick follows every read and write
	if d.skipper != nil {
		d.skipper.SkipTicks(d.nextTick(c))
	}
}

// nextTick returns the time before which checkTimers has nothing to do on an idle connection.
func (d *Driver) nextTick(c *broker.Conn) int64 {
	paused := d.reading.Stops() != 0 || d.waiting.Load() || d.Draining()
	if paused || d.deadline.Load() != nil || d.Alarmed() || c.Account().Uploading() {
		return 0
	}
	timeout := d.timeout.Load()
	if timeout == 0 {
		return math.MaxInt64
	}
	lastSign := max(d.LastRead(), d.excused.Load())
	return min(addSaturating(lastSign, timeout), addSaturating(d.LastWrite(), d.sendAfter.Load()))
}

func addSaturating(at, duration int64) int64 {
	return at + min(duration, math.MaxInt64-at)
}

func (d *Driver) checkTimers(now int64) {
	if t := d.deadline.Load(); t != nil {
		// The time that a backend takes for a login is not the client's fault.
		if t.From == 0 || d.shared.Load() == nil && (d.offloaded.Load() || d.waiting.Load()) {
			t.From = now
		}
		end := max(t.From+int64(t.After), min(d.LastWrite()+int64(t.After), t.From+int64(t.Max)))
		if now >= end && d.deadline.CompareAndSwap(t, nil) {
			d.expire(t)
		}
	}
	if k := d.drainer.Load(); k != nil && k.tick(now) {
		return
	}
	paused := d.reading.Stops()
	if d.waiting.Load() || d.LoginWaits() {
		paused |= pauseSuspended
	}
	d.checkUpload(now, paused)
	timeout := d.timeout.Load()
	switch {
	case timeout == 0:
		return
	case paused&^session.PauseBacklog != 0:
		d.excused.Store(now)
		d.reassure(now, timeout)
	case paused != 0:
		// The socket of a slow reader can take no output for minutes, while its heartbeats wait unread.
		d.excused.Store(max(d.excused.Load(), d.LastWrite(), d.lastArrival()))
	}
	if now-max(d.LastRead(), d.excused.Load()) > timeout {
		if p, ok := d.proto.(IdleCloser); ok {
			p.IdleTimeout()
			return
		}
		d.Abort(ErrHeartbeat)
	} else if now-d.LastWrite() >= d.sendAfter.Load() && d.Writable() {
		d.heartbeat()
	}
}

// lastArrival includes unread input if the outbox reports it; see loop.Conn.LastArrival.
func (d *Driver) lastArrival() int64 {
	if o, ok := d.Outbox.(interface{ LastArrival() int64 }); ok {
		return o.LastArrival()
	}
	return d.LastRead()
}

func (d *Driver) expire(t *Deadline) {
	if t.graceful {
		d.CloseAfterFlush()
		return
	}
	d.expired.Store(true)
	d.proto.Expired()
}

// A client whose large message keeps others waiting must send minUpload bytes per uploadWindow.
const (
	uploadWindow = 5 * time.Second
	minUpload    = 512 << 10
)

// upload measures that rate. OnTick owns all fields but completed.
type upload struct {
	completed atomic.Bool // a large message ended since the last tick
	start     int64       // of the window; 0 if no other connection waits
	received  uint64      // at start
	due       int64       // bytes, over all windows
}

func (d *Driver) checkUpload(now int64, paused uint32) {
	c, u := d.shared.Load(), &d.upload
	counter, ok := d.Outbox.(session.Counting)
	if c == nil || !ok {
		return
	}
	size, cause := c.Account().Obstructs()
	if c.Limits().BlockedBy() != nil { // it has interleaved two messages, and other vhosts must not wait with it
		paused = 0
	}
	if u.completed.Swap(false) || cause == nil || paused&^session.PauseBacklog != 0 {
		u.start, u.due = 0, 0
		return
	}
	received, _, _, _ := counter.Octets()
	if u.start != 0 {
		if now-u.start < int64(uploadWindow) {
			return
		}
		// The second condition catches a client that sends other frames instead of the message.
		if u.due += minUpload; received-u.received < minUpload || u.due > size+minUpload {
			d.Close(&broker.Error{Kind: broker.ResourceError, Text: cause.Error()})
		}
	}
	u.start, u.received = now, received
}
