package queue

import "github.com/firemq/firemq/internal/private"

// head returns the message that leaves next. There must be a ready one. Messages in transit leave in
// the order of their arrival, whatever their priorities. The result is nil if all groups are blocked.
func (q *Queue) head() *Entry {
	if q.ready.groups != nil {
		return q.ready.groups.head()
	}
	if q.transit && q.ready.levels != nil {
		return q.ready.levels.all[q.ready.levels.arrivals.first()].head()
	}
	return q.ready.head()
}

// pop removes the head. With unacked, it takes a slot of its group.
func (q *Queue) pop(unacked bool) {
	if gs := q.ready.groups; gs != nil {
		e := gs.head()
		gs.endTurn(unacked)
		q.ready.removeGrouped(e)
		return
	}
	if q.transit && q.ready.levels != nil {
		q.ready.take(q.ready.levels.arrivals.first())
		q.ready.levels.arrivals.pop()
		return
	}
	q.ready.pop()
}

// waits reports whether e must wait for the commit of its record. A position of 0 means that the record
// is not appended yet.
func waits(e *Entry, committed uint64) bool {
	if !e.Journaled || e.Msg == nil {
		return false
	}
	pos := e.Msg.Position()
	return pos == 0 || pos >= committed
}

// withholds reports whether the delivery of e must wait for the journal.
func (q *Queue) withholds(e *Entry, committed uint64) bool {
	return waits(e, committed) && !(private.Of(e.Msg).Early() && q.early)
}

// deliverEarly lets the messages that are marked as Early leave before their records have committed.
// Call Dispatch afterwards.
func (q *Queue) deliverEarly(on bool) {
	q.early = on
	if q.ready.groups != nil {
		q.ready.groups.committed = 0
	}
}

// appended precedes the Dispatch of a queue that delivers early, after the append of its newest records.
func (q *Queue) appended() {
	if gs := q.ready.groups; gs != nil && gs.unappended {
		gs.committed = 0
	}
}

// Waiting reports whether the next message or a delayed one waits only for the journal. The owner then
// calls Dispatch again after the next commit. An Early message counts too, because it cannot be paged out yet.
func (q *Queue) Waiting(committed uint64) bool {
	if q.delays != nil && q.delays.hasFresh() {
		return true
	}
	if gs := q.ready.groups; gs != nil {
		e := gs.head()
		return gs.uncommitted.first() != nil || e != nil && waits(e, committed)
	}
	return q.ready.n > 0 && waits(q.head(), committed)
}

// dispatchBytes ends a Dispatch once it has delivered this many body bytes. Receivers see their
// buffers fill only between calls, so this bounds the memory of a batch of large messages.
const dispatchBytes = 1 << 20

// Dispatch delivers ready messages, each to the next consumer of the highest priority that has room.
// Expired heads and undelivered messages over a limit go to out.Dead. At most limit messages leave the
// queue, and more reports that another call would find work. It stops at a message that waits for the
// journal. It first makes up to 1,024 due messages ready.
func (q *Queue) Dispatch(now int64, committed uint64, limit int, out *Effects) (more bool) {
	if q.delays != nil {
		more = q.delays.settle(committed, sweep)
		more = q.ripen(now, sweep, out) == sweep || more
	}
	return q.dispatch(now, committed, limit, out) || more
}

func (q *Queue) dispatch(now int64, committed uint64, limit int, out *Effects) (more bool) {
	left, bytes := limit, 0
	plain := q.ready.levels == nil && q.ready.groups == nil
	if plain {
		q.ready.plain.fifo.warm(0, warmAhead)
	} else if q.transit && !q.paused && q.ready.levels != nil { // a long requeue pauses the queue, which then sorts only once
		q.ready.levels.arrivals.update()
	}
	for q.ready.n > 0 {
		var e *Entry
		switch {
		case plain:
			q.ready.plain.fifo.warm(warmAhead, 1)
			e = q.ready.plain.head()
		case q.ready.groups != nil:
			e = q.committedHead(committed)
		default:
			e = q.head()
		}
		if e != nil && q.expired(e, now) && !q.transit && left > 0 {
			q.expireHead(out)
			left--
			continue
		}
		c := q.consumers.pick()
		if c == nil || e == nil || q.throttled && q.mustThrottle() {
			more = q.enforceLimits(now, left, out)
			break
		}
		if left == 0 || bytes >= dispatchBytes {
			more = true
			break
		}
		if q.withholds(e, committed) || q.paused {
			break
		}
		if !c.Receiver.Reserve() {
			q.consumers.park(c)
			continue
		}
		m := e.Msg
		if m == nil && out.Loader != nil {
			m = out.Loader.Load(c, e)
			if m == nil {
				break
			}
		}
		out.Deliver = append(out.Deliver, Delivery{Consumer: c, Entry: *e})
		out.Deliver[len(out.Deliver)-1].Entry.Msg = m
		bytes += int(e.Size)
		if !c.NoAck {
			c.inflight++
			q.unacked++
			q.unackedBytes += int64(e.Size)
			q.debug.take(c, e.Seq)
		}
		if plain {
			q.ready.pop()
		} else {
			q.pop(!c.NoAck)
		}
		if q.throttled {
			q.throttle.take()
		}
		q.consumers.took(c)
		left--
	}
	if q.ready.n == 0 {
		q.grace = 0
		if q.throttled {
			q.throttle.starved = false
		}
	}
	if q.stranded && q.ready.n == 0 {
		q.stranded = false
		q.consumers.passOver()
	}
	q.checkNow()
	return more
}

// mustThrottle reports whether the limits stop a delivery for which a message and a consumer are ready.
func (q *Queue) mustThrottle() bool {
	q.throttle.starved = q.throttle.starved || q.throttle.lacksToken()
	return q.allowance() == 0
}

// enforceLimits applies the time to live and the length limits when nothing can be delivered. It removes
// at most left messages, and reports whether more must go.
func (q *Queue) enforceLimits(now int64, left int, out *Effects) (more bool) {
	// Messages in transit meet the limits one by one, in the order of their arrival.
	if q.transit && q.ready.levels != nil && q.ready.n <= left && q.over() {
		left -= q.replay(now, out)
	}
	batch := 1
	if q.cfg.Quorum && !q.transit {
		batch = left // as in RabbitMQ, the whole excess goes before the next head expires
	}
	q.transit, q.grace = false, 0
	for left -= q.expire(now, left, out); left > 0 && q.trimsNow(); left -= q.expire(now, left, out) {
		left -= q.trim(min(batch, left), out)
	}
	return left == 0 && (q.due(now) || q.trimsNow())
}

func (q *Queue) expireHead(out *Effects) {
	out.Dead = append(out.Dead, Dead{Entry: *q.head(), Reason: Expired})
	q.pop(false)
}

// Get takes the next message for a basic.get, which ignores prefetch counts and a single active consumer.
// The message counts as unacked until Ack or Requeue with a nil consumer. Up to 1,024 expired heads go
// to out.Dead. ok is false if no message may be delivered, or if more heads have expired.
//
// It also returns a message that waits for the journal, because a client that publishes and then gets
// must find its message.
func (q *Queue) Get(now int64, out *Effects) (e Entry, ok bool) {
	if !q.prepareHead(now, out) {
		return Entry{}, false
	}
	return q.takeHead(out)
}

// GetCommitted is Get, except that it leaves a head that Dispatch would withhold, and reports that.
func (q *Queue) GetCommitted(now int64, committed uint64, out *Effects) (e Entry, ok, uncommitted bool) {
	ok = q.prepareHead(now, out)
	if !ok || q.withholds(q.head(), committed) {
		return Entry{}, false, ok
	}
	e, ok = q.takeHead(out)
	return e, ok, false
}

// prepareHead applies delays and expiry, and reports whether a message may be delivered.
func (q *Queue) prepareHead(now int64, out *Effects) bool {
	if q.delays != nil {
		q.ripen(now, sweep, out)
	}
	defer q.checkNow()
	expired := q.expire(now, sweep, out)
	if gs := q.ready.groups; gs != nil {
		gs.turns.prepend(&gs.uncommitted)
		for ; expired < sweep && !q.transit && gs.head() != nil && q.expired(gs.head(), now); expired++ {
			q.expireHead(out)
		}
	}
	if q.ready.n == 0 || q.Restraint() != Unrestrained {
		return false
	}
	return expired < sweep || !q.head().expired(now)
}

func (q *Queue) takeHead(out *Effects) (Entry, bool) {
	e := *q.head()
	if e.Msg == nil && out.Loader != nil {
		e.Msg = out.Loader.Load(nil, q.head())
		if e.Msg == nil {
			return Entry{}, false
		}
	}
	q.pop(false)
	if q.throttled {
		q.throttle.take()
	}
	q.Keep(&e)
	return e, true
}

// Keep counts a delivery to a NoAck consumer as unacked after all, because it could not be sent: settle it
// as after a Get, with a nil consumer.
func (q *Queue) Keep(e *Entry) {
	q.unacked++
	q.unackedBytes += int64(e.Size)
	q.debug.take(nil, e.Seq)
	if e.Group != 0 {
		q.HoldGroup(e.Group)
	}
	q.checkNow()
}

// Ack settles an unacked entry: for an ack, and for a reject that does not requeue. c is the
// consumer it was delivered to, removed or not, or nil for a Get. The owner journals the
// settlement, dead-letters what was rejected and releases the message.
func (q *Queue) Ack(c *Consumer, e *Entry) {
	q.settle(c, e)
	q.checkNow()
}

func (q *Queue) settle(c *Consumer, e *Entry) {
	q.debug.give(c, e.Seq)
	q.unacked--
	q.unackedBytes -= int64(e.Size)
	if e.Group != 0 {
		q.ready.groups.countSlots(e.Group, -1, 0)
	}
	if c != nil {
		c.inflight--
		q.consumers.freed(c)
		if q.cfg.SingleActive {
			q.consumers.preempt()
		}
	}
}
