package endpoint

import (
	"errors"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/session/internal/driver"
)

// OnData implements session.Session.
func (e *Endpoint) OnData(b []byte) (n, want int) {
	switch {
	case e.closing:
		return len(b), 0
	case e.socket != nil:
		return e.readSocket(b), 0
	}
	return e.Driver.OnData(b)
}

// read returns the bytes consumed and the size of the incomplete frame, if it is known.
func (e *Endpoint) read(b []byte, seen int) (n, incomplete int) {
	for ; n < len(b) && !e.closing && !e.Stopped(); seen = 0 {
		size, class, err := e.proto.Measure(b[n:], seen)
		switch {
		case err != nil:
			e.Fatal(e.failLater(err))
		case size == 0 || size > len(b)-n:
			e.Incomplete(class, 0)
			return n, size
		default:
			e.execute(class, b[n:n+size])
			n += size
		}
	}
	if e.closing {
		return len(b), 0
	}
	return n, 0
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

// runDeferred executes the frames that a client sent just before it closed the socket. Neither
// protocol makes a client wait for a response first. An alarm or a full vhost still stops publishes.
// A connection under a limit drains instead.
func (e *Endpoint) runDeferred() {
	if e.KeepsInput() {
		return
	}
	for b := e.TakeDeferred(); len(b) > 0 && !e.closing; {
		size, class, _ := e.proto.Measure(b, 0)
		if class != driver.Publish || !e.Broker.Alarmed() && e.Conn.Limits().FullVHost() == nil {
			e.check(e.proto.Handle(b[:size]))
		} else {
			e.CountUnstored(1)
		}
		b = b[size:]
	}
}

// Skip implements driver.Skipper.
func (h *hooks) Skip(b []byte) (size, messages int) {
	size, class, err := h.proto.Measure(b, 0)
	switch {
	case err != nil:
		return len(b), 0
	case size == 0 || size > len(b):
	case class == driver.Publish:
		messages = 1
	default:
		h.proto.Discarded(b[:size])
	}
	return size, messages
}
