package queue

// This file holds the operations that keep a message in its queue after a delivery or
// dead-lettering attempt has failed.

// Pause stops or resumes deliveries to consumers. Expiry and Get are not affected.
func (q *Queue) Pause(paused bool) { q.paused = paused }

// Deliverable reports whether a message is ready, or about to be, and a consumer has capacity.
func (q *Queue) Deliverable() bool { return q.consumers.takers > 0 && q.ready.n+q.Delayed() > 0 }

// Refund cancels the accounting of a delivery that was never sent: c regains its prefetch slot or
// credit. c is nil for a Get. The caller then removes the entry or passes it to Return.
func (q *Queue) Refund(c *Consumer, e *Entry) {
	if c == nil || !c.NoAck {
		q.settle(c, e)
	}
	if c != nil && c.Credited {
		q.consumers.grant(c, 1)
	}
	q.checkNow()
}

// Rejects reports whether Publish would refuse a message with a body of size bytes.
func (q *Queue) Rejects(size int) bool {
	return q.cfg.Overflow != DropHead && q.refuses(int64(size), !q.cfg.Grouped && q.arrives(0))
}

// Retain keeps a dead letter that could not be forwarded, and returns its new state. Consumers do
// not see it. It counts towards the limits of a queue that rejects publishes, unless it yields.
func (q *Queue) Retain(d Dead) State {
	d.Entry.Death = uint8(d.Reason) + 1
	q.rankLast(&d.Entry)
	q.retain(&d.Entry)
	return d.Entry.State()
}

func (q *Queue) retain(e *Entry) {
	if q.retained == nil {
		q.retained, q.retains = new(ready), true
	}
	q.suspects.count(e, 1)
	q.retained.ripen(e)
}

// RetainFirst puts a dead letter from Retry back in its place, before those that were not retried.
func (q *Queue) RetainFirst(e Entry) {
	if q.retained == nil {
		q.retained, q.retains = &ready{plain: level{ripe: &fifo{ripe: true}}}, true
	}
	q.suspects.count(&e, 1)
	q.retained.requeue(&e)
}

// Retry moves the oldest retained dead letters to out.Dead, until it reaches either limit.
func (q *Queue) Retry(maxCount int, maxBytes int64, out *Effects) {
	for ; maxCount > 0 && maxBytes > 0 && q.retained != nil; maxCount-- {
		e := q.retained.head()
		maxBytes -= int64(e.Size)
		q.suspects.count(e, -1)
		out.Dead = append(out.Dead, Dead{Entry: *e, Reason: Reason(e.Death - 1)})
		if q.retained.pop(); q.retained.n == 0 {
			q.retained, q.retains = nil, false
		}
	}
}

// Retained returns the number of retained dead letters and the size of their bodies.
func (q *Queue) Retained() (n int, bytes int64) {
	if q.retained == nil {
		return 0, 0
	}
	return q.retained.n, q.retained.bytes
}

// BrowseRetained is Browse for retained dead letters, in retry order. A retry of all of them moves
// each failed entry to the back, so successive calls can return it twice.
func (q *Queue) BrowseRetained(at *Place, limit int, out *[]Entry) (more bool) {
	before := len(*out)
	more = q.retained != nil && q.retained.browse(at, limit, out)
	if n := len(*out); n > before {
		*at = (*out)[n-1].Place(false)
	}
	return more
}
