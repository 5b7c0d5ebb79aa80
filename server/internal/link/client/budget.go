package client

import "sync/atomic"

// A consumer stops reading while it holds too many bytes of unacknowledged messages. Otherwise links
// could raise the memory alarm that blocks their destination, and never clear it. Only complete
// messages count, so a message of any size still passes.
const (
	maxHeld = 8 << 20
	// From maxHeldInProcess on, each consumer is limited to minHeld. That much is always allowed, so
	// that blocked links cannot stop the others.
	maxHeldInProcess = 64 << 20
	minHeld          = 128 << 10
)

var heldInProcess atomic.Int64

// budget counts one consumer's unacknowledged bytes. socket.mu guards it.
type budget struct {
	held    int
	counted int // the part of held that heldInProcess includes
}

// publish brings heldInProcess up to date. It runs once per batch, not per message.
func (b *budget) publish() {
	heldInProcess.Add(int64(b.held - b.counted))
	b.counted = b.held
}

// full needs no signal from other consumers: a full one has messages whose acknowledgement wakes it.
func (b *budget) full() bool {
	b.publish()
	return b.held >= maxHeld || b.held >= minHeld && heldInProcess.Load() >= maxHeldInProcess
}
