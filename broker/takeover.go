package broker

// takeover pauses a queue's deliveries while the messages of a previous consumer return. The next
// consumer would otherwise receive newer messages before them.
type takeover struct {
	holds int // requeues in progress that take the queue's lock several times
	// leaving is the former single active consumer while its client releases prefetched messages, or nil.
	leaving *Consumer
}

// releaseWaitMillis bounds the wait for takeover.leaving, whose application may keep a message for long.
const releaseWaitMillis = 1000

// holdOrderedQueues pauses the queues of deliveries that are about to be requeued in several steps, and
// returns them for endHold. It skips queues with competing consumers, which have no order to keep.
// No lock is held.
func holdOrderedQueues(deliveries *unackedRing) (held []*Queue) {
	if deliveries.Len() <= sweepBatch {
		return nil
	}
	seen := map[*Queue]bool{}
	var previous *Queue
	for i := range deliveries.End() {
		q := deliveries.At(i).Queue
		if q == nil || q == previous {
			continue
		}
		previous = q
		if seen[q] {
			continue
		}
		seen[q] = true
		q.mu.Lock()
		if q.consumers.Len() <= 1 || q.own.Config.SingleActive {
			q.takeover.holds++
			q.sm.Pause(true)
			held = append(held, q)
		}
		q.mu.Unlock()
	}
	return held
}

// endHold follows the last step of the requeue. q.mu must be held, as for the methods below.
func (q *Queue) endHold(t *turn) {
	q.takeover.holds--
	q.sm.Pause(q.mustWait())
	q.dispatch(t)
}

// awaitReleases precedes the removal of a consumer. An SDK releases its prefetched messages only after
// it has unsubscribed, because they would otherwise return to it.
func (q *Queue) awaitReleases(t *turn, c *Consumer) {
	if c.releases && c.Unacked() > 0 && q.sm.Active() == &c.Consumer {
		q.setLeaving(c)
		q.b.timers.set(timerKey{q, takeoverDue}, t.mono+releaseWaitMillis)
	}
}

func (q *Queue) endReleaseWait(t *turn) {
	q.setLeaving(nil)
	q.dispatch(t)
}

// setLeaving starts the wait for c, or ends the wait if c is nil.
func (q *Queue) setLeaving(c *Consumer) {
	if previous := q.takeover.leaving; previous != nil {
		previous.leaving = false
	}
	if c != nil {
		c.leaving = true
	}
	q.takeover.leaving = c
	q.sm.Pause(q.mustWait())
}

// mustWait reports whether a delivery would overtake an older message. Each dispatch of a quorum queue
// adds the wait for its delivery mark.
func (q *Queue) mustWait() bool {
	return q.takeover != takeover{} || q.faults.InReadBackoff()
}
