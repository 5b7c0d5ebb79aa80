package queue

// die removes the head for the given reason.
func (q *Queue) die(r Reason, out *Effects) {
	out.Dead = append(out.Dead, Dead{Entry: *q.ready.head(), Reason: r})
	q.ready.pop()
}

// expired reads the setting last, so that a message within its TTL does not pay for it.
func (q *Queue) expired(e *Entry, now int64) bool { return e.expired(now) && !q.cfg.NoExpiry }

// due says whether a head has expired.
func (q *Queue) due(now int64) bool {
	if q.ready.n == 0 || q.transit {
		return false
	}
	at := q.ready.firstExpiry()
	return at != 0 && at <= now && !q.cfg.NoExpiry
}

// expire removes at most limit expired heads.
func (q *Queue) expire(now int64, limit int, out *Effects) (expired int) {
	for expired < limit && q.due(now) {
		out.Dead = append(out.Dead, Dead{Entry: q.ready.takeExpired(now), Reason: Expired})
		expired++
	}
	return expired
}

// Expire makes due messages ready, and then removes expired heads and messages over the limits. Each step
// handles up to 1,024 messages, and NextExpiry reports the rest. An expired message behind one that
// has not expired stays, unless ExpireAnywhere is set.
func (q *Queue) Expire(now int64, out *Effects) {
	if q.delays != nil {
		q.ripen(now, sweep, out)
	}
	if !q.transit {
		n := q.expire(now, sweep, out)
		q.trimSweep(sweep-n, out)
		q.expunge(now, sweep, out)
	}
	q.checkNow()
}

// NextExpiry returns the Unix ms at which the owner must call Expire, which can be in the past. It is 1
// if the queue is over its limits, and 0 if nothing is pending. Any call can change it.
func (q *Queue) NextExpiry() int64 {
	at := q.headExpiry()
	if q.delays != nil {
		if e, _ := q.delays.next(); e != nil {
			return earliest(at, e.Due)
		}
	}
	return at
}

func (q *Queue) headExpiry() int64 {
	switch {
	case q.ready.n == 0 || q.transit:
		return 0
	case q.over():
		return 1
	case q.cfg.NoExpiry:
		return 0
	}
	return earliest(q.ready.firstExpiry(), q.nextExpunge())
}
