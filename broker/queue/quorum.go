package queue

import "math"

// A quorum queue orders its messages as RabbitMQ 4 does. Entry.Priority holds one of these levels
// instead of the publisher's priority. The values are part of the disk format.
const (
	levelNormal   = iota
	levelHigh     // published with a priority above maxNormalPriority
	levelReturned // requeued: delivered before all others, in the order of their return
	quorumLevels
)

const (
	maxNormalPriority = 4
	// highWeight is the number of high-priority deliveries per normal one.
	highWeight = 2
)

// Level returns the Entry.Priority of a message published with the given priority.
func (q *Queue) Level(priority uint8) uint8 {
	switch {
	case q.cfg.MaxPriority != None:
		return min(priority, uint8(q.cfg.MaxPriority))
	case q.cfg.Quorum && priority > maxNormalPriority:
		return levelHigh
	}
	return levelNormal
}

// next returns the level that holds the head. In a quorum queue every third position goes to the
// normal level, unless the first high-priority message is older.
func (ls *levels) next() int {
	if ls.turn == highWeight && ls.top == levelHigh && ls.used[0]&(1<<levelNormal) != 0 &&
		ls.all[levelNormal].head().rank() < ls.all[levelHigh].head().rank() {
		return levelNormal
	}
	return ls.top
}

// advance records that a message left level p.
func (ls *levels) advance(p int) {
	if ls.weighted && p != levelReturned {
		ls.turn = (ls.turn + 1) % (highWeight + 1)
	}
}

// count changes the length of level p. The normal level's length follows from the total.
func (ls *levels) count(p, by int) {
	switch {
	case p == levelNormal || !ls.weighted:
	case p == levelHigh:
		ls.high += by
	default:
		ls.returned += by
	}
}

// QuorumLengths returns how many ready messages have high priority, and how many were requeued.
// All others have normal priority.
func (q *Queue) QuorumLengths() (high, returned int) {
	if q.ready.levels == nil {
		return 0, 0
	}
	return q.ready.levels.high, q.ready.levels.returned
}

// rankLast gives e a rank after every message that the queue has seen.
func (q *Queue) rankLast(e *Entry) {
	e.Lag = uint32(min(q.nextSeq-e.Seq, math.MaxUint32))
	q.nextSeq++
}

// reinsert makes a requeued entry ready. A classic queue restores its original position.
func (q *Queue) reinsert(e *Entry) {
	if q.cfg.Quorum {
		q.rankLast(e)
		q.ready.ripen(e)
	} else {
		q.ready.requeue(e)
	}
	q.noteExpiry(e)
}

// requeueLevel returns the level of a requeued entry. Without a delivery limit, a message that
// consumers keep rejecting would block the queue forever, so it goes to the tail.
func (q *Queue) requeueLevel(e *Entry, nacked bool) uint8 {
	switch {
	case !q.cfg.Quorum:
		return e.Priority
	case nacked && q.cfg.DeliveryLimit == None:
		return levelNormal
	}
	return levelReturned
}

// outranked reports whether the single active consumer must yield to one of higher priority.
func (cs *consumers) outranked() bool {
	return cs.preemptive && cs.active != nil && cs.ranks[0].priority > cs.active.Priority
}

// preempt stops deliveries to an outranked active consumer, and replaces it once it has no
// unacked messages. Waiting for those keeps message processing in order.
func (cs *consumers) preempt() {
	c := cs.active
	if !cs.preemptive || c == nil {
		return
	}
	if !cs.outranked() {
		cs.admit(c) // the consumer that outranked it may have left
		return
	}
	cs.retire(c, full)
	if c.inflight == 0 {
		cs.leave(c)
		cs.join(c)
		cs.failover()
	}
}
