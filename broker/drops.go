package broker

import "github.com/firemq/firemq/broker/queue"

// drop is called for a dead message that reaches no other queue. An error means that its queue must
// retain it. A TTL, a length limit and a reject drop messages on purpose. A quorum queue has a
// delivery limit by default, so the operator may not expect that loss, and it is reported.
func (t *turn) drop(d *deadItem) error {
	if diedOfSize(d, t.now) {
		return OversizedError{Seq: d.q.numbering.Shown(d.Entry.Seq), Size: int(d.Entry.Size)}
	}
	if d.Reason != queue.DeliveryLimit {
		return nil
	}
	q := d.q
	if total, due := q.countDrop(t); due {
		q.b.log.Warn("message dropped at the delivery limit; set a dead-letter exchange with a bound queue to keep such messages",
			"queue", q.name, "vhost", q.vhost, "delivery_limit", q.DeliveryLimit(), "dropped_since_start", total)
	}
	return nil
}

// countDrop returns the number of drops so far, and whether to log this one. No lock is held.
func (q *Queue) countDrop(t *turn) (total int, due bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.faults.CountDrop(t.now, t.mono)
}
