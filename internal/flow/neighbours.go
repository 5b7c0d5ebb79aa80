package flow

import "sync/atomic"

// Small commits cost CPU time, and help only a neighbour: anything else that waits for a commit.
// A bulk publisher marks the backlog with its ID, and every other waiter clears the mark. If the mark
// is gone at the publisher's next turn, it has a neighbour. Waits before its first turn and after
// its last do not count, because it did not delay them.

const (
	// NeighbourMillis is the time for which one wait of a neighbour keeps commits small. It covers a
	// client that publishes rarely, or that connects for each message.
	NeighbourMillis = 60_000
	// LoneFactor multiplies the target of a bulk publisher without a neighbour. It bounds the first
	// wait of a new neighbour.
	LoneFactor = 4
)

// Waiter identifies a channel that waits for commits.
type Waiter uint64

// Anonymous is a waiter that is not a channel, such as an HTTP request or a background writer.
const Anonymous Waiter = 0

// ChannelWaiter returns the ID of a connection's channel.
func ChannelWaiter(connection uint32, channel uint16) Waiter {
	return 1<<48 | Waiter(connection)<<16 | Waiter(channel)
}

// neighbours is safe for concurrent use. Without a bulk publisher it is only read, so event loops do
// not contend for it.
type neighbours struct {
	mark  atomic.Uint64 // the Waiter of the latest bulk turn, or 0 if another has waited since
	until atomic.Int64  // monotonic ms until which commits stay small
	alone atomic.Bool   // as of the latest bulk turn
}

// NoteWait records that w waits for a commit. Any goroutine may call it.
func (b *Backlog) NoteWait(w Waiter) {
	if b == nil {
		return
	}
	if mark := Waiter(b.neighbours.mark.Load()); mark != 0 && mark != w {
		b.neighbours.mark.Store(0)
	}
}

// NoteBulk records a turn of the bulk publisher w, which belongs to a. now is in monotonic ms.
func (b *Backlog) NoteBulk(a *Account, w Waiter, now int64) {
	n := &b.neighbours
	if Waiter(n.mark.Swap(uint64(w))) != w && a.hasMarked {
		n.until.Store(now + NeighbourMillis)
	}
	a.hasMarked = true
	n.alone.Store(now >= n.until.Load())
}

// BulkTarget returns the uncommitted bytes above which bulk publishers wait. It never exceeds
// MaxBacklog, which bounds the memory and the time of a commit. Any goroutine may call it.
func (b *Backlog) BulkTarget() int64 {
	if b != nil && b.neighbours.alone.Load() {
		return min(LoneFactor*b.Target(), MaxBacklog)
	}
	return b.Target()
}

// BulkLimit is BulkTarget for a publisher that has just stored n bytes.
func (b *Backlog) BulkLimit(n int64) int64 {
	// The journal writes one large message while it hashes the next, so a commit needs several.
	const largeMessages = 6
	return max(min(largeMessages*n, 3*b.Target()), b.BulkTarget())
}
