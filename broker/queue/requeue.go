package queue

// Cause describes why a delivery comes back.
type Cause struct {
	// Nacked is true if the client refused the message, and false if the broker takes it back,
	// as when its channel closes.
	Nacked bool
	// Failed is false for a return, with which a client says that it has not processed the message.
	Failed bool
	// RetryAt is the time in Unix ms before which the message is not ready again, or 0.
	RetryAt int64
}

// Requeue puts an unacked entry back to its original position: by Seq within its priority level.
// It is Redelivered from then on and keeps its Expiry. c as in Ack. The entry dies instead when it
// came back more often than the delivery limit allows. Requeued ends a run of these.
func (q *Queue) Requeue(c *Consumer, e Entry, now int64, out *Effects) {
	q.RequeueAs(c, e, true, now, out)
}

// RequeueAs is RequeueFor after a failure, without a delay.
func (q *Queue) RequeueAs(c *Consumer, e Entry, nacked bool, now int64, out *Effects) State {
	return q.RequeueFor(c, e, Cause{Nacked: nacked, Failed: true}, now, out)
}

// RequeueFor is Requeue with its cause. It returns the entry's new state.
func (q *Queue) RequeueFor(c *Consumer, e Entry, cause Cause, now int64, out *Effects) State {
	if q.closed {
		panic("BUG: queue: requeue to a closed queue")
	}
	q.settle(c, &e)
	q.requeues++
	delayed := cause.RetryAt > now
	e.Redelivered, e.Priority = true, q.requeueLevel(&e, cause.Nacked && !delayed)
	e.countRequeue(cause.Failed, cause.Failed || !q.cfg.FreeReturns)
	if waiting, _ := q.Retries(); q.cfg.OfferFirst || delayed || waiting > 0 {
		q.offerFirst()
	}
	switch {
	case q.cfg.DeliveryLimit != None && int64(e.Deliveries) > q.cfg.DeliveryLimit:
		out.Dead = append(out.Dead, Dead{Entry: e, Reason: DeliveryLimit})
	case delayed:
		e.Retried, e.Due, e.Lag = true, cause.RetryAt, 0
		q.retried = true
		q.delay()[retries].push(&e)
		q.countRetry(&e, 1)
	case q.readmit(&e, now, out):
		q.reinsert(&e)
		if q.transit && !cause.Nacked && q.ready.levels != nil {
			q.ready.levels.arrivals.outdated = true
		}
	}
	q.checkNow()
	return e.State()
}

// offerFirst suspends the DropHead limits until Dispatch has emptied the queue or run out of consumers.
// Dispatch can wait for the disk, and a timer, publish, ack or policy change in between would drop
// messages that a consumer is waiting for. Publishers could outrun the disk forever, so the limits
// also apply again after as many publishes as one trim can drop.
func (q *Queue) offerFirst() {
	if q.grace == 0 {
		q.grace = sweep
	}
}

// readmit prepares the queue for an entry that comes back. It returns false if the entry has died.
func (q *Queue) readmit(e *Entry, now int64, out *Effects) bool {
	if q.ready.n == 0 || !q.transit || q.cfg.Grouped { // e may take the slot of a message in transit
		q.transit = false
		return true
	}
	// Messages in transit count as delivered already, so e meets an empty queue.
	reason, dies := q.doom(e, now)
	if q.cfg.OfferFirst || e.Retried {
		reason, dies = Expired, q.expired(e, now)
	}
	if dies {
		out.Dead = append(out.Dead, Dead{Entry: *e, Reason: reason})
		return false
	}
	q.arrive(e)
	return true
}

// Reclaim is RequeueAs for a delivery that the broker itself interrupted, so it is not counted.
func (q *Queue) Reclaim(c *Consumer, e Entry) {
	if q.closed {
		panic("BUG: queue: requeue to a closed queue")
	}
	q.settle(c, &e)
	q.requeues++
	e.Redelivered, e.Priority = true, q.requeueLevel(&e, false)
	q.transit = false
	q.offerFirst()
	q.reinsert(&e)
	q.checkNow()
}

// Requeued applies DropHead limits to what came back, all of it at once as in RabbitMQ: 1,024 messages at most
// go, with OfferFirst none before Dispatch. Reject modes do not apply to it.
func (q *Queue) Requeued(out *Effects) {
	if !q.transit && !q.cfg.OfferFirst && q.trimsNow() {
		q.trimSweep(sweep, out)
	}
	q.checkNow()
}

// maxHeadRetries bounds the due retries at the head of a classic queue's level, where entries cannot
// be packed. Further ones go to the tail.
const maxHeadRetries = 16 << 10

// endRetry makes a retry ready, before the messages that were never delivered.
func (q *Queue) endRetry(e *Entry, now int64, out *Effects) {
	q.requeues++
	q.offerFirst()
	q.countRetry(e, -1)
	switch {
	case !q.readmit(e, now, out):
	case q.cfg.Quorum || q.cfg.Grouped || q.ready.levelOf(e).openBack(e.rank()):
		q.reinsert(e)
	default:
		q.rankLast(e)
		q.ready.ripen(e)
		q.noteExpiry(e)
	}
}

// openBack reports whether back can take an entry with this rank. After a restart, the fifos can have
// older entries, which it moves there first.
func (l *level) openBack(rank uint64) bool {
	for len(l.back) < maxHeadRetries {
		f := l.front()
		if f.empty() || f.front().rank() > rank {
			return true
		}
		l.back.push(f.front())
		f.pop()
	}
	return false
}

// Retries returns the number and the body size of the delayed messages that wait for a retry.
func (q *Queue) Retries() (n int, bytes int64) {
	if q.delays == nil {
		return 0, 0
	}
	return q.delays.total(retries)
}

// Requeues changes whenever a delivered message comes back, or its retry is due.
func (q *Queue) Requeues() uint64 { return q.requeues }

// HasRetried reports whether an entry may be Retried.
func (q *Queue) HasRetried() bool { return q.retried }

// BeginRelease selects the retries that wait now for ReleaseRetries, unless a release is in progress.
func (q *Queue) BeginRelease() {
	if s := q.delays; s != nil && s[releasing].n == 0 {
		s[releasing], s[retries] = s[retries], delays{}
	}
}

// ReleaseRetries ends the wait of up to limit selected retries, and returns their entries. Those carry
// no reference. Call Dispatch afterwards.
func (q *Queue) ReleaseRetries(now int64, limit int, out *Effects) (released []Entry) {
	if q.delays == nil {
		return nil
	}
	q.delays[releasing].take(limit, &released)
	for i := range released {
		e := &released[i]
		e.Due = min(e.Due, now)
		q.endRetry(e, now, out)
	}
	q.checkNow()
	return released
}
