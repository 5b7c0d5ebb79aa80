package driver

import (
	"slices"
	"sync/atomic"

	"github.com/firemq/firemq/session"
)

// Class says what a frame has to wait for.
type Class uint8

// The classes of frames.
const (
	Pipelined Class = iota // has no reply, or one that is queued behind pending replies
	Barrier                // its reply would overtake a reply that waits for the disk
	Publish                // starts a message
	Content                // continues a message
	Heartbeat              // never waits
)

// MaxDeferred is how many bytes are read behind a blocked publish, to see the client's heartbeats.
const MaxDeferred = 8 << 10

// deferral is the input that cannot run yet, in this order: frames[:failAt], fail, frames[failAt:],
// fatal.
type deferral struct {
	active     bool
	onPublish  bool  // waits for the publish gate, not for pending replies
	onLimit    bool  // with onPublish: waits for a limit of its vhost or user
	limited    bool  // such limits apply in this turn
	slowed     bool  // they make its reads small
	stopped    bool  // reading is paused with session.PauseHeld
	checkAlarm bool  // the next publish cannot have been in flight when the alarm began
	incoming   int   // size of the incomplete frame after frames
	incomplete Class // of that frame
	frames     []byte
	failAt     int
	fail       func()
	fatal      func()
	armed      atomic.Bool // Answered schedules a replay
}

func (w *deferral) reset() {
	w.active, w.onPublish, w.frames, w.failAt, w.fail, w.fatal = false, false, nil, 0, nil, nil
	w.onLimit = false
	w.armed.Store(false)
}

// endRead pauses or resumes reading after a turn. incoming is the size of the incomplete frame at
// the end of the input, or 0.
func (d *Driver) endRead(incoming int) {
	d.incoming = incoming
	if d.replied.Load() && d.replied.Swap(false) && !d.Detached() && !d.Writable() && !d.Draining() {
		d.reading.Pause(session.PauseBacklog)
		if d.Writable() { // drained in between
			d.reading.Resume(session.PauseBacklog)
		}
	}
	d.syncReading()
}

func (d *Driver) syncReading() {
	stop := d.active && (!d.onPublish || d.fail != nil || d.fatal != nil || len(d.frames)+d.incoming > MaxDeferred)
	if stop && !d.stopped {
		d.reading.Pause(session.PauseHeld)
	} else if !stop && d.stopped {
		d.reading.Resume(session.PauseHeld)
	}
	d.stopped = stop
}

// Gated reports whether the next frame must be offered to Defer.
func (d *Driver) Gated() bool {
	return d.conn != nil && (d.active || d.checkAlarm || d.limited || d.reading.PublishesWait() || d.conn.Kept())
}

// Waiting reports whether input is deferred or replies are pending. An error must then be reported
// through Later or Fatal.
func (d *Driver) Waiting() bool { return d.active || d.conn != nil && d.conn.Kept() }

// Defer copies a frame for a later Protocol.Read if it cannot run now, and reports whether it did.
// An empty frame stands for an incomplete one that must not be read meanwhile.
func (d *Driver) Defer(c Class, frame []byte) bool {
	if c == Heartbeat {
		return false
	}
	if !d.active {
		if d.checkAlarm && (c == Publish || c == Content) {
			d.checkAlarm = false
			if d.conn.Publishing(); d.advisory {
				d.Throttle()
			}
		}
		d.onPublish = d.blocks(c, len(frame)) || !d.conn.Rests() && d.exceedsLimit(c)
		if !d.onPublish && !d.conn.Rests() && (c != Barrier || !d.conn.Kept()) {
			return false
		}
	}
	d.reserve(cap(frame)) // the rest of the read, which is deferred too
	d.frames = append(d.frames, frame...)
	d.begin()
	return true
}

// reserve makes room for n more bytes in one step. When an alarm blocks many publishers at once,
// growing frame by frame would leave several times their deferred input as garbage.
func (w *deferral) reserve(n int) {
	if w.onPublish && len(w.frames)+n > MaxDeferred/2 {
		// A busy publisher is read until it exceeds MaxDeferred, which one more small read can do.
		n = max(n, MaxDeferred*3/2-len(w.frames))
	}
	w.frames = slices.Grow(w.frames, n)
}

// blocks reports whether the publish gate stops n bytes of a frame. Behind a write that waits for
// disk space, it stops every frame.
func (d *Driver) blocks(c Class, n int) bool {
	if d.conn == nil {
		return false
	}
	return d.conn.AwaitsDisk() || (c == Publish || c == Content) && d.reading.Reasons()&gateReasons != 0 &&
		!d.conn.MayPublish() && (c == Publish || !d.conn.Account().MayFinish(n))
}

// MayStream reports whether n bytes of an incomplete content frame may be consumed now.
func (d *Driver) MayStream(n int) bool { return !d.active && !d.conn.Rests() && !d.blocks(Content, n) }

// Incomplete applies the publish gate to an incomplete frame, of which n bytes were just consumed.
func (d *Driver) Incomplete(c Class, n int) {
	d.incomplete = c
	if !d.active && (d.exceedsLimit(c) || d.blocks(c, n)) {
		d.onPublish = true
		d.begin()
	}
}

// Later calls fail after the pending replies and deferred frames. Further frames wait for it.
func (d *Driver) Later(fail func()) {
	if first := d.fail; first == nil {
		d.fail, d.failAt = fail, len(d.frames)
	} else {
		d.fail = func() {
			first()
			if !d.Detached() {
				fail()
			}
		}
	}
	d.begin()
	d.syncReading()
}

// Fatal calls fail, which must end the connection, after the pending replies and deferred frames.
// Further input is discarded. It does nothing if the connection has already failed.
func (d *Driver) Fatal(fail func()) {
	switch {
	case d.phase == ended || d.fatal != nil:
	case d.Waiting():
		d.fatal = func() { d.Fatal(fail) }
		d.begin()
		d.syncReading()
	default:
		fail()
	}
}

// Deferred returns the frames that wait for a replay.
func (d *Driver) Deferred() []byte { return d.frames }

// TakeDeferred is Deferred for a caller that handles the frames itself, at the connection's end.
func (d *Driver) TakeDeferred() (frames []byte) {
	frames, d.frames, d.failAt = d.frames, nil, 0
	return frames
}

// DropDeferred discards the frames and errors that wait for a replay, and counts their messages.
func (d *Driver) DropDeferred() {
	d.skip(d.frames)
	d.reset()
}

func (d *Driver) begin() {
	if !d.active {
		d.active = true
		d.conn.Holds(true)
		if d.limited {
			d.BeginWait(false)
		}
		d.arm()
	}
}

// arm requests a replay. It checks the cause again, which may have ended before armed was set.
func (d *Driver) arm() {
	d.armed.Store(true)
	var waits bool
	switch {
	case d.onLimit:
		waits = d.conn.Limits().Waits() || d.LoginWaits()
	case d.onPublish:
		waits = d.blocks(Publish, 0)
	default:
		waits = d.conn.Kept()
	}
	if !waits {
		d.Answered()
	}
}

// Answered implements broker.Peer.
func (d *Driver) Answered() {
	if d.armed.Swap(false) {
		d.Do(d.replay)
	}
}

func (d *Driver) replay() {
	if !d.active {
		return
	}
	frames, at, fail, fatal := d.frames, d.failAt, d.fail, d.fatal
	if fail == nil && fatal == nil && len(frames) == 0 && d.blocks(Publish, 0) { // within a frame
		d.onLimit = false
		d.onPublish = true
		d.arm()
		return
	}
	d.reset()
	d.endWait()
	d.refreshLimits()
	d.frames = frames[:0] // frames that are deferred again move to the front
	d.replayFrames(frames[:at])
	if fail != nil && d.Waiting() {
		d.Later(fail)
	} else if fail != nil {
		fail()
	}
	d.replayFrames(frames[at:])
	if fatal != nil {
		fatal()
	}
	d.proto.EndTurn()
	if d.limited && d.incomplete == Publish { // its rest may be the last part of a large frame, which passes the gate
		d.Incomplete(Publish, 0)
	}
	if !d.active {
		d.frames = nil
		if d.conn != nil {
			d.conn.Holds(false)
		}
	}
	d.endRead(d.incoming)
}

func (d *Driver) replayFrames(frames []byte) {
	if len(frames) > 0 {
		d.proto.Read(slices.Clip(frames), 0)
	}
}
