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
	q.mu.Lock()
	f := q.fault()
	f.Dropped++
	f.DroppedAt = t.now
	total := f.Dropped
	due := total == 1 || t.mono-f.dropLoggedAt >= dropLogMillis
	if due {
		f.dropLoggedAt = t.mono
	}
	q.mu.Unlock()
	if due {
		q.b.log.Warn("message dropped at the delivery limit; set a dead-letter exchange with a bound queue to keep such messages",
			"queue", q.name, "vhost", q.vhost, "delivery_limit", q.DeliveryLimit(), "dropped_since_start", total)
	}
}

// dropped returns Faults.Dropped. q.mu must be held.
func (q *Queue) dropped() int {
	if q.faults == nil {
		return 0
	}
	return q.faults.Dropped
}
