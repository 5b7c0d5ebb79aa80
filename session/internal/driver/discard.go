package driver

import (
	"cmp"
	"log/slog"
)

// Skipper is a Protocol that can count the messages in input that the broker discards.
type Skipper interface {
	// Skip returns the size of the frame that b starts with, or 0 if that is unknown, and the messages
	// in a complete one. Invalid input is one frame without messages.
	Skip(b []byte) (size, messages int)
}

const causeBound = "too many closed connections of the vhost or user wait for a limit; publish more slowly, or raise the limit"

// losses is the input that a connection could not process before its end.
type losses struct {
	discardCause string // all further input is discarded, unless this is empty
	unstored     int    // messages
}

// DiscardInput counts the input that waits for a limit, and then calls end, which must detach. A
// draining connection ends by itself instead.
func (d *Driver) DiscardInput(cause string, end func()) {
	k := d.drainer.Load()
	if k != nil && (k.buffered > 0 || d.Draining()) {
		d.discard(cause)
	}
	switch {
	case d.Detached() || d.Draining():
	case k != nil && k.buffered > 0:
		d.Post(func() { d.DiscardInput(cause, end) })
	default:
		end()
	}
}

// discard gives up the rest of the connection's input. That includes its acks and commits,
// which must not take effect without the publishes before them.
func (d *Driver) discard(cause string) {
	if d.discardCause != "" || d.Detached() {
		return
	}
	d.discardCause = cause
	d.DropDeferred()
	d.suspended = false
	d.reading.Free()
	d.Post(func() { d.Feed(nil) })
}

// skip is Protocol.Read for discarded input.
func (d *Driver) skip(b []byte) (n, incomplete int) {
	p, ok := d.proto.(Skipper)
	for ok && n < len(b) {
		size, messages := p.Skip(b[n:])
		if size == 0 || size > len(b)-n {
			return n, size
		}
		d.unstored += messages
		n += size
	}
	return len(b), 0
}

// CountUnstored adds messages that the protocol holds itself, and that the connection's end would
// drop. A negative count withdraws them.
func (d *Driver) CountUnstored(messages int) { d.unstored += messages }

// waitCause returns why the connection's publishes wait.
func (d *Driver) waitCause() string {
	if d.b.Alarmed() {
		return "a memory or disk alarm is in effect"
	}
	return cmp.Or(d.BlockedBy(), "the connection ended while they waited")
}

func (d *Driver) reportUnstored() {
	if d.unstored > 0 {
		d.b.Budget().CountUnstored(d.unstored)
		d.Log(slog.LevelWarn, "cannot store the last messages of a closed connection; use confirms to detect that",
			"count", d.unstored, "reason", cmp.Or(d.discardCause, d.waitCause()))
	}
}
