package queue

import (
	"math"

	"github.com/firemq/firemq/broker/message"
)

// Publish enqueues m as the newest message and says which entry it became: Seq counts from 1
// up, Expiry is now, or the due time, plus the smaller of the queue's and the message's time to
// live. journaled
// says that its record for this queue is, or is about to be, appended to the journal: it is then
// handed out only once committed.
//
// When ok, the queue has taken one reference of m. Under DropHead the publish, or what was due by now, may have pushed
// the queue over its limits: the messages that had to go are in out.Dead, and so is what expired for it. Either
// may be m itself: without time to live, and without a consumer that takes it, it dies at once, unless it is
// behind others.
//
// A message with a delay takes part in DropHead limits when it is due; for the other modes delayed
// ones count as much as ready ones.
//
// When not ok, a full queue refused m: it has no place in the queue, the reference remains the
// caller's, and the owner nacks. RejectPublishDLX adds m, with a reference of its own, to
// out.Dead with Seq 0.
func (q *Queue) Publish(m *message.Message, journaled bool, now int64, out *Effects) (e Entry, ok bool) {
	return q.PublishTo(NoKey, m, journaled, now, out)
}

// PublishTo is Publish for a message of a group. A queue without Config.Grouped ignores the group.
func (q *Queue) PublishTo(group uint64, m *message.Message, journaled bool, now int64, out *Effects) (e Entry, ok bool) {
	if q.closed {
		panic("BUG: queue: publish to a closed queue")
	}
	if q.delays != nil {
		q.ripen(now, sweep, out) // what is due by now comes before m
	}
	size := len(m.Body())
	from := now
	if m.Delay > 0 {
		from = m.Due(now)
		e.Due = from
	}
	if q.cfg.Grouped {
		e.Group = group
	}
	transit := e.Due == 0 && q.arrives(e.Group)
	// Field by field: a literal would be made apart and copied.
	e.Msg, e.Size, e.Journaled, e.Transient = m, uint32(size), journaled, journaled && !m.Durable() && !q.cfg.Quorum
	e.Expiry = q.expiry(m, from)
	if m.HasPriority() {
		q.Prioritize(&e, &m.Attributes)
	}
	if q.cfg.Overflow != DropHead && q.refuses(int64(size), transit) {
		var fits bool
		if fits, transit = q.yield(&e, now, out); !fits {
			if q.cfg.Overflow == RejectPublishDLX {
				m.Retain(1)
				e.Journaled, e.Transient = false, false
				out.Dead = append(out.Dead, Dead{Entry: e, Reason: MaxLen})
			}
			q.checkNow()
			return Entry{}, false
		}
	}
	e.Seq = q.nextSeq
	q.nextSeq++
	if e.Due != 0 {
		q.delay()[published].push(&e)
		q.checkNow()
		return e, true
	}
	if q.transit = transit; transit {
		if e.Expiry != 0 && q.strands(&e, now, out) {
			q.checkNow()
			return e, true
		}
		q.arrive(&e)
	} else if q.fleets(&e, now, out) {
		q.checkNow()
		return e, true
	}
	q.ready.push(&e)
	q.noteExpiry(&e)
	if !transit {
		if q.grace > 0 {
			q.grace--
		}
		q.fit(e.Size, now, out)
	}
	q.checkNow()
	return e, true
}

// yield removes expired heads until a refused entry fits, and reports whether that is then in transit.
func (q *Queue) yield(e *Entry, now int64, out *Effects) (fits, transit bool) {
	for q.expire(now, 1, out) > 0 {
		transit = e.Due == 0 && q.arrives(e.Group)
		if !q.refuses(int64(e.Size), transit) {
			return true, transit
		}
	}
	return false, false
}

// fit lets go what has to once a message has become ready that is not in transit: from the head until the
// queue is within its limits, then what has expired and is the head only now. So each message finds the queue as if
// it came alone.
func (q *Queue) fit(size uint32, now int64, out *Effects) {
	q.offer()
	// The timer can be late, and expired messages of one level must not push out those of another.
	if q.cfg.StrictPriorities && q.over() && q.expire(now, sweep, out) == sweep {
		return
	}
	dropped := q.trimFor(size, out)
	if dropped > 0 || q.ready.n == 1 {
		q.expire(now, sweep, out)
	}
}

func (q *Queue) delay() *schedule {
	if q.delays == nil {
		q.delays = new(schedule)
	}
	return q.delays
}

// ripen makes at most limit delayed messages ready whose time has come. It says how many.
func (q *Queue) ripen(now int64, limit int, out *Effects) (n int) {
	for ; n < limit; n++ {
		next, in := q.delays.next()
		if next == nil || next.Due > now {
			break
		}
		e := *next
		in.pop()
		if e.Retried {
			q.endRetry(&e, now, out)
			continue
		}
		q.rankLast(&e)
		q.transit = q.arrives(e.Group)
		if q.transit {
			if q.strands(&e, now, out) {
				continue
			}
			q.arrive(&e)
		} else if q.fleets(&e, now, out) {
			continue
		}
		q.ready.ripen(&e)
		if e.Group != 0 {
			out.Joined = append(out.Joined, e)
		}
		q.noteExpiry(&e)
		if !q.transit {
			q.offerFirst()
			q.fit(e.Size, now, out)
		}
	}
	return n
}

// expiry is the time at which m expires in this queue, 0 for never.
func (q *Queue) expiry(m *message.Message, now int64) int64 {
	ttl := m.Expiration
	if q.cfg.MessageTTL >= 0 && (ttl < 0 || q.cfg.MessageTTL < ttl) {
		ttl = q.cfg.MessageTTL
	}
	switch {
	case ttl < 0:
		return 0
	case ttl > math.MaxInt64-now:
		return math.MaxInt64
	}
	return now + ttl
}

// refuses says whether a message of size bytes would exceed a limit. What is in transit counts only
// as far as the consumers have no room for it; the message itself counts whoever is ready for it.
func (q *Queue) refuses(size int64, transit bool) bool {
	n, bytes := int64(q.ready.n)+1, q.ready.bytes+size
	maxLength, maxBytes := q.cfg.MaxLength, q.cfg.MaxBytes
	waiting, waitingBytes := q.waitingWithin(&q.cfg)
	if maxLength >= 0 {
		maxLength = max(maxLength-int64(waiting), 0)
	}
	if maxBytes >= 0 {
		maxBytes = max(maxBytes-waitingBytes, 0)
	}
	if limit := maxLength; limit >= 0 && n > limit {
		if limit == 0 || !transit || !q.haveRoom(uint64(n-limit)) {
			return true
		}
	}
	if limit := maxBytes; limit >= 0 && bytes > limit {
		if size > limit || !transit {
			return true
		}
		waiting := uint64(q.ready.n)
		stay := waiting - q.roomFor(waiting)
		// With other room than when they came, nobody knows what those that stay take: everything then.
		return stay > 0 && (stay != q.beyond.n || q.beyond.bytes+size > limit)
	}
	return false
}
