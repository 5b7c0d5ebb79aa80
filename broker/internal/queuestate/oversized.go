package queuestate

import (
	"slices"
	"sync/atomic"

	"github.com/firemq/firemq/broker/queue"
)

// Excess describes a delivery that exceeds a limit of its client.
type Excess struct {
	Limit   string // the protocol's name for it; empty if the client has not stated one
	Size    int    // bytes, as that limit counts them
	Max     int
	Skipped bool // the protocol requires the message to be rejected instead of kept
}

// Oversized is the latest message of a queue that was too large for a consumer.
type Oversized struct {
	Excess
	Seq                        uint64 // in a stream, the offset
	Protocol, Connection, User string
	At                         int64 // Unix ms

	loggedAt int64 // monotonic ms
}

// A worker that restarts in a loop meets the same message many times per second.
const (
	sameMessageLogMillis  = 60_000
	otherMessageLogMillis = 1000
)

// OversizedTracker keeps a queue's Oversized. It needs no lock, because the consumers of a stream do
// not hold the stream's.
type OversizedTracker struct{ latest atomic.Pointer[Oversized] }

// Latest returns nil if no message has been too large.
func (t *OversizedTracker) Latest() *Oversized { return t.latest.Load() }

// Record replaces the latest message, and reports whether to log it.
func (t *OversizedTracker) Record(o Oversized, mono int64) (log bool) {
	last := t.Latest()
	log = last == nil || mono-last.loggedAt >= sameMessageLogMillis || last.Seq != o.Seq && mono-last.loggedAt >= otherMessageLogMillis
	o.loggedAt = mono
	if !log {
		o.loggedAt = last.loggedAt
	}
	t.latest.Store(&o)
	return log
}

// Obstructs reports whether the message is ready near the head of q, where a requeue puts it.
func (o *Oversized) Obstructs(q *queue.Queue) bool {
	const depth = 4096
	var head []queue.Entry
	q.Browse(new(queue.Before(false)), depth, &head)
	return slices.ContainsFunc(head, func(e queue.Entry) bool { return e.Seq == o.Seq })
}
