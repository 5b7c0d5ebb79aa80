// Package queue is one queue as a state machine: ready messages, unacked deliveries,
// consumers, limits.
//
//	Publish ───────> ready ──Dispatch, Get──> unacked ──Ack──> gone
//	   └─> delayed ───^ ^ │                      │
//	                    │ └─> Dead: expired,     │
//	                    │     over a limit       │
//	                    └─────── Requeue ────────┘──> Dead: delivery limit
//
// A Queue has no goroutine, lock, clock, randomness or I/O. Its owner holds the queue's mutex
// around every call, passes the time (Unix ms) and the journal's committed position in, and
// carries out the Effects that the call appended: sends what is in Deliver, dead-letters or
// drops what is in Dead. All methods are for the holder of that mutex only.
//
// # What the owner does after a batch
//
//	Publish... Ack... Requeue...          any number of them
//	for q.Dispatch(now, committed, ...)   while it says more, outside the lock now and then
//	q.NextExpiry()                        arm the queue's one timer, which calls Expire
//	q.Waiting(committed)                  Dispatch again after the next commit
//
// # Order
//
// Within a priority level messages leave in publish order. A requeued message goes back to its
// original place. Nothing overtakes the message that is next: when that one waits for the
// journal, everything behind it waits too, lower levels included. Quorum queues differ: see quorum.go.
// With deliverEarly, a message that its owner has marked as Early does not wait for its own commit.
//
// A message with a delay becomes ready at its due time, as if it were published then: behind
// everything that is ready, those due in order of due time, then of publishing. It stays delayed
// while its record is not committed.
//
// A requeue can have a delay too. Such a retry returns to the head when it is due.
//
// # Message groups and delivery limits
//
// With Config.Grouped, that order holds within each group, and groups are served in turn; see groups.go.
// Limits throttle the deliveries. While they or the groups allow none, the consumers count as full, so
// the length limits and the time to live apply.
//
// # Memory
//
// A queue takes memory for what it holds only: 72 bytes for an entry beside its message. PageOut
// leaves journaled messages to the journal, and their entries then take 1 to 8 bytes, or up to 12
// where delays are mixed.
//
// # Messages in transit
//
// RabbitMQ hands a message straight to a ready consumer and then applies neither the length
// limits nor the time to live. Here a persistent message has to wait for the journal first, and a
// batch is published before it is dispatched. So a run of messages that found the queue empty
// and a consumer ready is in transit: it leaves in publish order, whatever the priorities, and neither
// expires nor is dropped until Dispatch finds that no consumer takes it after all.
//
// Messages that come back or become due have the same protection from the length limits: see offerFirst.
package queue

import "unsafe"

// sweep is how many messages at most expire or are dropped in one call that has no limit of its
// own, so that a queue's lock is never held for a whole backlog. NextExpiry says when more are due.
const sweep = 1024

// Queue is one queue. See the package comment for who may call it.
//
// Invariants (checked by check in tests and race builds):
//   - every unsettled message is in exactly one of delays, ready and unacked, and counted there;
//   - within a priority level, ready is in order of rank, whatever was requeued;
//   - a consumer's inflight never exceeds its prefetch, unless SetPrefetch lowered that;
//   - the ring holds exactly the consumers that may take a message and are not parked.
type Queue struct {
	has[Queue, queueView]

	// What every message of a queue without priorities and limits needs comes first, up to what consumers begins with: see
	// HotBytes.
	nextSeq      uint64
	unacked      int
	unackedBytes int64
	delays       *schedule // nil while there never was one
	retains      bool      // retained is not nil; kept here so that the hot path need not load it
	closed       bool
	paused       bool // see Pause
	// transit: every ready message was published while a consumer was ready to take it and
	// nothing was before it that was not in transit too. Meaningless while ready is empty.
	transit bool
	// stranded: a message died because consumers had room only for those in transit before it. Once these are
	// handed out, the consumers have lost a turn to it.
	stranded  bool
	throttled bool   // throttle is not nil
	grace     uint16 // publishes until the limits apply again; see offerFirst
	cfg       Config
	ready     ready

	consumers consumers

	// beyond is what came in transit and found no room at a consumer, while bytes of a full queue are refused.
	beyond struct {
		n     uint64
		bytes int64
	}
	// soonest bounds the expiry of every ready message from below, 0 for none, while ExpireAnywhere;
	// before resume nobody looks for those that have expired.
	soonest, resume int64

	throttle *throttle // nil without a rate and a limit on unacked messages
	retained *ready    // dead letters that wait for a retry; nil when there are none
	requeues uint64    // see Requeues
	suspects suspectCount
	retried  bool // see HasRetried
	early    bool // see deliverEarly; read only for a message that is marked
	trimming bool // an excess is left to Expire; see trim.go

	debug debug
}

// HotBytes is how much of a Queue, from its beginning on, the messages of most queues need: the owner of very many asks for
// it ahead.
const HotBytes = unsafe.Offsetof(Queue{}.consumers) + unsafe.Offsetof(consumers{}.n)

// WarmBytes is HotBytes without the list of registered consumers, which no message needs.
const WarmBytes = unsafe.Offsetof(Queue{}.consumers) + unsafe.Offsetof(consumers{}.plain) + unsafe.Offsetof(rank{}.first)

// Purge takes every ready and delayed message off the queue, at once however many there are. Unacked
// messages are untouched.
func (q *Queue) Purge() Backlog {
	b := q.detach()
	q.checkNow()
	return b
}

func (q *Queue) detach() Backlog {
	b := Backlog{q.ready.detach(), q.delays, q.retained}
	q.delays, q.retained, q.retains = nil, nil, false
	q.suspects = suspectCount{}
	return b
}

// Close ends the queue for its deletion: it takes off every ready and delayed message, at once, and
// removes the consumers. Afterwards only Ack (for what is still unacked, which is thereby forgotten) and the
// counters may be called.
func (q *Queue) Close() Backlog {
	b := q.detach()
	for c := range q.consumers.all() {
		q.RemoveConsumer(c)
	}
	q.closed = true
	q.checkNow()
	return b
}

// Len is the number of ready messages, Bytes the size of their bodies.
func (q *Queue) Len() int     { return q.ready.n }
func (q *Queue) Bytes() int64 { return q.ready.bytes }

// Delayed is the number of messages that are not ready yet, DelayedBytes the size of their bodies.
func (q *Queue) Delayed() int {
	if q.delays == nil {
		return 0
	}
	n, _ := q.delays.total(published)
	return n
}

func (q *Queue) DelayedBytes() int64 {
	if q.delays == nil {
		return 0
	}
	_, bytes := q.delays.total(published)
	return bytes
}

// Unacked is the number of messages delivered or got and not yet settled, UnackedBytes the size
// of their bodies. Deliveries to NoAck consumers do not count.
func (q *Queue) Unacked() int        { return q.unacked }
func (q *Queue) UnackedBytes() int64 { return q.unackedBytes }
