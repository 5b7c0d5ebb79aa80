package endpoint

import (
	"bytes"
	"errors"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/session/internal/driver"
)

// pauseSuspended is the reason to pause reading between Suspend and Unsuspend.
const pauseSuspended = 1 << 30

// input is the state of the decode loop.
type input struct {
	kept      []byte // input that the transport cannot keep: unmasked, or received while suspended
	seen      int    // bytes of the incomplete frame that Measure has seen
	announced int    // size of that frame, if it is large
}

// OnData implements Session.
func (e *Endpoint) OnData(b []byte) (n, want int) {
	switch {
	case e.phase >= closing:
	case e.socket != nil:
		return e.readSocket(b), 0
	case len(e.kept) > 0 || e.phase == suspended:
		e.feed(b)
	default:
		if n, want = e.turn(b); e.phase == running {
			return n, want
		}
		e.kept = bytes.Clone(b[n:])
	}
	return len(b), 0
}

// feed processes the kept input followed by b, and keeps the rest.
func (e *Endpoint) feed(b []byte) {
	joined := len(e.kept) > 0
	if joined {
		e.kept = append(e.kept, b...)
		b = e.kept
	}
	if n, _ := e.turn(b); n > 0 || !joined {
		e.kept = append([]byte(nil), b[n:]...)
	}
}

// Suspend stops the processing of input after the current frame.
func (e *Endpoint) Suspend() {
	e.phase = suspended
	e.Outbox.Pause(pauseSuspended)
}

// Unsuspend runs f on the reader and continues with the input. Any goroutine may call it.
func (e *Endpoint) Unsuspend(f func() error) {
	e.Run(func() error {
		if e.phase == suspended {
			e.phase = running
			e.Outbox.Resume(pauseSuspended)
			e.check(f())
			e.feed(nil)
		}
		return nil
	})
}

// turn processes the complete frames of b and accounts for the incomplete one.
func (e *Endpoint) turn(b []byte) (n, want int) {
	e.BeginRead()
	n, size := e.read(b, e.seen)
	if e.EndTurn(); e.phase != running {
		e.seen = 0
		return n, 0
	}
	e.seen = len(b) - n
	// A large frame is revisited whenever its buffer doubles, so that the memory is accounted for.
	want = min(size, max(2*e.seen, MaxBeforeLogin))
	buffer := want
	if size == 0 {
		buffer = 2 * e.seen
	}
	if max(size, e.announced) > flow.LargeMessage && (n > 0 || size != e.announced) {
		e.Buffer(0, 0)
		e.Announce(-e.announced)
		e.Announce(size)
		e.announced = size
	}
	e.check(Err(e.Buffer(e.seen, buffer)))
	e.EndRead(buffer)
	return n, want
}

// read returns the bytes consumed and the size of the incomplete frame, if it is known.
func (e *Endpoint) read(b []byte, seen int) (n, incomplete int) {
	for ; n < len(b) && e.phase == running && !e.Discarding(); seen = 0 {
		size, class, err := e.proto.Measure(b[n:], seen)
		switch {
		case err != nil && e.Waiting():
			e.Fatal(e.failLater(err))
		case err != nil:
			e.check(err)
		case size == 0 || size > len(b)-n:
			e.Incomplete(class, 0)
			return n, size
		default:
			e.execute(class, b[n:n+size])
			n += size
		}
	}
	if e.phase == suspended {
		return n, 0
	}
	return len(b), 0
}

// execute handles or defers a complete frame. A frame that needs more disk space is offered again,
// and is then deferred because the connection rests.
func (e *Endpoint) execute(class driver.Class, frame []byte) {
	for !e.Gated() || !e.Defer(e.gate(class, len(frame)), frame) {
		err := e.proto.Handle(frame)
		if !errors.Is(err, broker.ErrDiskWait) {
			e.check(err)
			return
		}
	}
}

func (e *Endpoint) failLater(err error) func() { return func() { e.check(err) } }

// gate returns what a complete frame waits for.
func (e *Endpoint) gate(class driver.Class, size int) driver.Class {
	switch {
	case class != driver.Heartbeat && e.Conn.Kept():
		return driver.Barrier // too many replies are pending
	case size > flow.LargeMessage:
		return driver.Pipelined // it passed the publish gate while it was received
	}
	return class
}

// Replay implements driver.Protocol.
func (e *Endpoint) Replay(frames []byte) { e.read(frames, 0) }

// runDeferred executes the frames that a client sent just before it closed the socket. Neither
// protocol makes a client wait for a response first. An alarm still stops publishes.
func (e *Endpoint) runDeferred() {
	for b := e.Deferred(); len(b) > 0 && e.phase == running; {
		size, class, _ := e.proto.Measure(b, 0)
		if class != driver.Publish || !e.Broker.Alarmed() {
			e.check(e.proto.Handle(b[:size]))
		}
		b = b[size:]
	}
}
