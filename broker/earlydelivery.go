package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/private"
)

// A queue that delivers early hands out a message as soon as its record is appended to the journal,
// instead of when that record has committed. Confirms are not affected.
//
// The delivery never precedes the append. So every record that a consumer causes, such as an ack, a
// delivery count, a dead letter or a mark of the trash, follows the message's record in the journal.
// A crash keeps a prefix of the journal, so recovery needs no rule for early messages.

// maxEarlyWrites is the number of sockets that a turn writes before it starts the commit. Each write
// delays the confirms of all connections by a system call.
const maxEarlyWrites = 8

// earlyRun is a turn's state of early delivery.
type earlyRun struct {
	marks  bool     // the current enqueue has reached a queue that delivers early
	queues []*Queue // that the current enqueue dispatches after its append

	// The journal's writer would preempt an event loop on the same core. So the last appends of a
	// connection's turn leave it asleep until the deliveries are written to their sockets.
	endsTurn bool
	wakeup   store.Wakeup
}

// configureEarly applies the policy key or the broker's setting, and reports a change. q.mu must be held.
func (q *Queue) configureEarly(s *effective) (changed bool) {
	on := q.b.opt.deliverEarly
	if byPolicy := private.Of(&s.Settings).DeliverEarly(); byPolicy != nil {
		on = *byPolicy
	}
	on = on && q.journaled() && s.Type != policy.Stream
	if on == q.deliversEarly {
		return false
	}
	q.deliversEarly = on
	private.Of(&q.sm).DeliverEarly(on)
	return true
}

// mayLeaveEarly reports whether a crash can undo a delivered message without breaking a promise.
//
// A transaction is all or nothing. A publisher that uses deduplication must be able to retry without
// causing a second delivery. A message that the broker itself publishes, such as a dead letter or a moved
// one, would return to its source and be delivered twice.
func (p *publish) mayLeaveEarly() bool {
	return p.direct && !p.dead && !p.keyed && !p.claims.Keyed() && p.msg.Delay == 0
}

// enlist follows the put of stored messages into a queue that delivers early. It reports whether
// dispatchEarly will serve the queue. q.mu must be held.
func (r *earlyRun) enlist(q *Queue, pubs []publish) bool {
	if !slices.ContainsFunc(pubs, func(p publish) bool { return p.mayLeaveEarly() }) {
		return false
	}
	r.marks = true // also for a get, or for a consumer that starts before the commit
	if q.sm.Consumers() == 0 {
		return false
	}
	r.queues = append(r.queues, q)
	return true
}

// wakeupSlot returns the argument of store.Store.AppendLate for the current enqueue.
func (r *earlyRun) wakeupSlot() *store.Wakeup {
	if r.endsTurn && len(r.queues) > 0 {
		return &r.wakeup
	}
	return nil
}

// dispatchEarly follows the append of an enqueue. No lock is held.
func (t *turn) dispatchEarly() {
	for _, q := range t.early.queues {
		committed := t.b.store.Committed()
		q.mu.Lock()
		if q.deleted {
			q.adopt(t)
		} else {
			private.Of(&q.sm).Appended()
			q.dispatch(t)
		}
		if q.sm.Len() > 0 { // only committed bodies can leave memory
			q.await(committed)
		}
		q.mu.Unlock()
	}
	clear(t.early.queues)
	t.early.queues = kept(t.early.queues)
	t.early.marks = false
}

// flushEarly writes the deliveries for which the journal's writer still sleeps. No lock is held.
func (t *turn) flushEarly() {
	if t.early.wakeup.Owed() && len(t.dirty) <= maxEarlyWrites {
		t.flush()
	}
}

// startCommit must follow the setting of endsTurn.
func (r *earlyRun) startCommit() {
	r.endsTurn = false
	r.wakeup.Send()
	r.wakeup = store.Wakeup{}
}

// allEarly reports whether each entry is delivered before its commit. q.mu must be held.
func (q *Queue) allEarly(entries []queue.Entry) bool {
	if !q.deliversEarly {
		return false
	}
	committed := q.b.store.Committed()
	return !slices.ContainsFunc(entries, func(e queue.Entry) bool { return !private.Of(e.Msg).Early() || e.Position() < committed })
}

// awaitMessage makes the connection's next Channel.Fence wait for the commit of a delivered message.
func (c *Conn) awaitMessage(m *message.Message) {
	if private.Of(m).Early() {
		c.changed = max(c.changed, m.Position())
	}
}
