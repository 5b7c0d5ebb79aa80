package queue

import (
	"math"

	"github.com/firemq/firemq/broker/message"
)

// Publish appends m and returns its entry. Seq counts from 1. Expiry is now, or the due time, plus the
// lower of the queue's and the message's TTL. A journaled message is delivered only after its record
// has committed, except with DeliverEarly.
//
// If ok, the queue has taken one reference of m. out.Dead gets the messages that have expired or that
// a DropHead limit has removed, which can include m.
//
// A delayed message counts toward a DropHead limit when it is due, and toward other limits at once.
//
// If not ok, a full queue has refused m, and the caller keeps its reference. RejectPublishDLX also adds
// m to out.Dead, with Seq 0 and a reference of its own.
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
	// A composite literal would be built elsewhere and copied.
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

// fit applies the limits after a message has become ready that is not in transit. It drops from the head
// and then removes expired heads, so that the result does not depend on the size of a batch.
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

// ripen makes up to limit due messages ready, and returns their number.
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

// refuses reports whether a message of size bytes would exceed a limit. Messages in transit count only if
// the consumers have no room for them. The new message always counts.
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
		// The consumers' room has changed, so the size of the excess is unknown. Count all messages.
		return stay > 0 && (stay != q.beyond.n || q.beyond.bytes+size > limit)
	}
	return false
}
