package broker

import "github.com/firemq/firemq/broker/queue"

// dropLogMillis is the least time between two log entries about one queue's drops.
const dropLogMillis = 60_000

// reportDrop is called for a dead message that reaches no other queue. A TTL, a length limit and a
// reject drop messages on purpose. A quorum queue has a delivery limit by default, so the operator
// may not expect that loss.
func (t *turn) reportDrop(d *deadItem) {
	if d.Reason != queue.DeliveryLimit {
		return
	}
	q := d.q
	if total, due := q.countDrop(t); due {
		q.b.log.Warn("message dropped at the delivery limit; set a dead-letter exchange with a bound queue to keep such messages",
			"queue", q.name, "vhost", q.vhost, "delivery_limit", q.DeliveryLimit(), "dropped_since_start", total)
	}
}

// countDrop returns the number of drops so far, and whether to log this one. No lock is held.
func (q *Queue) countDrop(t *turn) (total int, due bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f := q.fault()
	f.Dropped++
	f.DroppedAt = t.now
	due = f.Dropped == 1 || t.mono-f.dropLoggedAt >= dropLogMillis
	if due {
		f.dropLoggedAt = t.mono
	}
	return f.Dropped, due
}

// dropped returns Faults.Dropped. q.mu must be held.
func (q *Queue) dropped() int {
	if q.faults == nil {
		return 0
	}
	return q.faults.Dropped
}
