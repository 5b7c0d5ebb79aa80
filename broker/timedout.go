package broker

import "github.com/firemq/firemq/broker/internal/unacked"

// With policy.Settings.TimeoutSuspends, a late delivery does not close its channel. The queue takes the
// message back and suspends the consumer. The delivery's tag stays valid without effect, and the consumer
// resumes when the client has settled all such tags.

// Suspends reports whether the session should call Channel.Suspend, if its client can be told.
func (l Late) Suspends() bool { return l.Consumer != nil && l.queue.settings.Load().TimeoutSuspends }

// BeforeClose precedes the close of a channel for a late delivery. Where a timeout is no failure, it
// returns the consumer's messages. Only the connection's reader may call it.
func (ch *Channel) BeforeClose(l Late) {
	if l.queue.settings.Load().TimeoutSuspends {
		ch.Withdraw(l)
	}
}

// Suspend requeues the late deliveries of a consumer and returns their tags in order. first is false if
// the consumer was suspended or cancelled before. Only the connection's reader may call it.
func (ch *Channel) Suspend(l Late) (tags []uint64, first bool) {
	t, c, q := ch.conn.begin(), l.Consumer, l.queue
	q.mu.Lock()
	member := q.consumers.Has(c)
	first = member && !c.Suspended()
	q.sm.Suspend(&c.Consumer, true)
	q.mu.Unlock()
	if ch.timedOut == nil {
		ch.timedOut = unacked.NewTimedOut[Consumer]()
	}
	var late unackedRing
	ch.extract(l, func(s *slot) *unackedRing {
		if s.Tag != l.Tag && s.At+l.Timeout >= t.mono {
			return nil
		}
		tags = append(tags, s.Tag)
		ch.timedOut.Add(s.Tag, c)
		return &late
	})
	ch.settleAll(t, settleAll{left: late, verb: verbWithdraw, requeue: true}, settleNow)
	return tags, first
}

// resumeConsumers follows resolve. No lock is held.
func (ch *Channel) resumeConsumers() {
	x := ch.timedOut
	for _, c := range x.TakeResumed() {
		c.q.locked(ch.conn.begin(), func(q *Queue, t *turn) {
			q.sm.Suspend(&c.Consumer, false)
			q.dispatch(t)
		})
	}
	if x.Empty() {
		ch.timedOut = nil
	}
}
