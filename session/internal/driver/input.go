package driver

import (
	"bytes"
	"math"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/flow"
)

// MaxBeforeLogin is the largest frame of a client that has not logged in, in bytes. Access tokens
// and the client properties of some frameworks take several KiB.
const MaxBeforeLogin = 64 << 10

// pauseSuspended is the reason to pause reading between Suspend and Unsuspend.
const pauseSuspended = 1 << 30

// input is the state of the bytes that the protocol has not consumed.
type input struct {
	kept      []byte // input that the transport does not keep; see Feed
	seen      int    // bytes of the incomplete frame that the protocol has seen
	buffered  int    // accounted bytes of that frame
	announced int    // its size, if it is large
	suspended bool
	received  uint16 // bytes since Connect, up to carefulStart
	// Streaming is for the protocol to set while it consumes a frame in parts. Such a frame cannot
	// be deferred.
	Streaming bool
}

// OnData implements session.Session.
func (d *Driver) OnData(b []byte) (n, want int) {
	if len(d.kept) > 0 || d.Stopped() {
		d.Feed(b)
		return len(b), 0
	}
	n, want = d.turn(b)
	if !d.Stopped() {
		return n, want
	}
	d.keep(bytes.Clone(b[n:]))
	return len(b), 0
}

// Feed is OnData for input that the transport cannot keep. The driver keeps the unconsumed part.
func (d *Driver) Feed(b []byte) {
	joined := len(d.kept) > 0
	if joined {
		d.kept = append(d.kept, b...)
		b = d.kept
	}
	n := 0
	if !d.Stopped() {
		n, _ = d.turn(b)
	}
	if n > 0 || !joined {
		b = append([]byte(nil), b[n:]...)
	}
	d.keep(b)
}

func (d *Driver) keep(rest []byte) {
	d.kept = rest
	if d.suspended {
		d.check(d.buffer(len(rest), len(rest)))
	} else if d.Stopped() {
		d.kept = nil
	}
}

// Stopped reports whether Protocol.Read must return before the next frame.
func (d *Driver) Stopped() bool { return d.suspended || d.phase == ended || d.fatal != nil }

// Suspend stops the processing of input after the current frame.
func (d *Driver) Suspend() {
	d.suspended = true
	d.Outbox.Pause(pauseSuspended)
	d.BeginWait(false)
}

// Unsuspend runs f as Post does, and continues with the input.
func (d *Driver) Unsuspend(f func()) {
	d.Post(func() {
		d.suspended = false
		d.endWait()
		d.Outbox.Resume(pauseSuspended)
		f()
		d.Feed(nil)
	})
}

// turn executes the complete frames of b and accounts for the incomplete one.
func (d *Driver) turn(b []byte) (n, want int) {
	if d.discardCause != "" && !d.Detached() {
		return d.skip(b)
	}
	if d.phase == handshake { // input ends the client's silence
		d.ticket.Busy()
		defer d.ticket.Idle()
	}
	d.checkAlarm = d.checkAlarm || d.b.Budget().GraceOver()
	d.refreshLimits()
	d.incomplete = Pipelined
	n, size := d.proto.Read(slices.Clip(b), d.seen) // Defer goes by the capacity of a frame
	if d.conn != nil {
		fresh := max(len(b)-d.seen, 0)
		d.conn.Received(fresh)
		d.received = uint16(min(int(d.received)+fresh, carefulStart))
	}
	d.proto.EndTurn()
	d.seen = len(b) - n
	if d.Stopped() {
		d.seen, size = 0, 0
	}
	want = size
	if !d.announcesMessages {
		// A large frame is revisited whenever its buffer doubles, so that the memory is accounted for.
		want = min(size, max(2*d.seen, flow.LargeMessage))
		d.announceFrame(d.admittedSize(size), n > 0)
	}
	incoming := want
	if size == 0 { // the size is unknown, or nothing is left
		incoming = 2 * d.seen
	}
	d.check(d.buffer(d.seen, incoming))
	if d.limited && d.conn.Limits().Admitted() { // the turn has ended within that message
		d.conn.Limits().Prepay(int64(d.seen))
	}
	if d.Streaming {
		incoming = math.MaxInt32
	}
	d.endRead(incoming)
	return n, want
}

func (d *Driver) check(e *broker.Error) {
	if e != nil {
		d.proto.Fail(e)
	}
}

// announceFrame replaces the announcement of the previous incomplete frame, unless it is the same.
// Before Connect there is no account, so a large frame is neither announced nor withdrawn.
func (d *Driver) announceFrame(size int, advanced bool) {
	if d.conn != nil && max(size, d.announced) > flow.LargeMessage && (advanced || size != d.announced) {
		d.buffer(0, 0)
		d.Announce(-d.announced)
		d.Announce(size)
		d.announced = size
	}
}

// Hold accounts for n more bytes of incomplete input, before or after the login.
func (d *Driver) Hold(n int64) *broker.Error {
	if d.conn != nil {
		return d.conn.Hold(n)
	}
	return d.b.HoldGuest(&d.guest, n)
}

// buffer accounts for the transport's copy of an incomplete frame, which has left of want bytes.
func (d *Driver) buffer(left, want int) *broker.Error {
	n := min(2*left, want) // the buffer grows by doubling
	if left <= 2<<10 {
		n = 0 // most reads end in a short tail
	}
	if n == d.buffered || d.Detached() {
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
	d.conn.Account().Announce(int64(size))
	if size < 0 {
		d.upload.completed.Store(true)
	}
}

// Buffered returns the bytes of deferred frames and those accounted for the incomplete one.
func (d *Driver) Buffered() (deferred, incomplete int) { return len(d.frames), d.buffered }
