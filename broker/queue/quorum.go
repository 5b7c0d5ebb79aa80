package queue

import (
	"math"

	"github.com/firemq/firemq/broker/message"
)

// A quorum queue orders its messages as RabbitMQ 4 does. Entry.Priority holds one of these levels
// instead of the publisher's priority. The values are part of the disk format. Strict priorities
// divide the first two levels by Entry.Grade, so the stored entries serve both orders.
const (
	levelNormal   = iota
	levelHigh     // published with a priority above maxNormalPriority
	levelReturned // requeued: delivered before all others, in the order of their return
	quorumLevels
)

const (
	// Priorities is the number of priorities that a quorum queue tells apart.
	Priorities = 32
	// maxNormalPriority is also the priority of a message without one.
	maxNormalPriority = 4
	// highWeight is the number of high-priority deliveries per normal one.
	highWeight = 2
)

func (q *Queue) hasQuorumLevels() bool { return q.cfg.Quorum && !q.cfg.Grouped }

// Level returns the Entry.Priority of a message published with the given priority.
func (q *Queue) Level(priority uint8) uint8 {
	switch {
	case q.cfg.MaxPriority != None:
		return min(priority, uint8(q.cfg.MaxPriority))
	case q.hasQuorumLevels() && priority > maxNormalPriority:
		return levelHigh
	}
	return levelNormal
}

// Prioritize sets the Priority and the Grade of a new entry.
func (q *Queue) Prioritize(e *Entry, a *message.Attributes) {
	e.Priority = q.Level(a.Priority)
	if q.hasQuorumLevels() && a.HasPriority() && a.Priority != maxNormalPriority {
		e.Grade = min(a.Priority, Priorities-1) + 1
	}
}

func newQuorumLevels(strict bool) *levels {
	ls := newLevels(quorumLevels)
	if strict {
		ls = newLevels(Priorities + 1)
	}
	ls.quorum, ls.strict = true, strict
	return ls
}

// of returns the index of an entry's level.
func (ls *levels) of(e *Entry) int {
	switch {
	case !ls.strict:
		return int(e.Priority)
	case e.Priority == levelReturned:
		return Priorities
	}
	return e.publishedPriority()
}

// normal returns the index of the level of messages without a priority.
func (ls *levels) normal() int { return ls.of(new(Entry)) }

// publishedPriority is for an entry of a quorum queue that was not returned.
func (e *Entry) publishedPriority() int {
	switch {
	case e.Grade != 0:
		return int(e.Grade) - 1
	case e.Priority == levelHigh: // stored before format 10
		return maxNormalPriority + 1
	}
	return maxNormalPriority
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
	if ls.quorum && !ls.strict && p != levelReturned {
		ls.turn = (ls.turn + 1) % (highWeight + 1)
	}
}

// count updates the lengths of a quorum queue. Those of the default priority follow from the total.
func (ls *levels) count(e *Entry, by int) {
	if e.Priority|e.Grade != 0 && ls.quorum {
		ls.countPrioritized(e, by)
	}
}

func (ls *levels) countPrioritized(e *Entry, by int) {
	if e.Priority == levelReturned {
		ls.returned += by
		return
	}
	if e.Priority == levelHigh {
		ls.high += by
	}
	if ls.graded == nil {
		ls.graded = new([Priorities]int)
	}
	ls.graded[e.publishedPriority()] += by
}

// ByPriority returns the number of a quorum queue's ready messages with each priority, without the
// returned ones.
func (q *Queue) ByPriority() (lengths [Priorities]int) {
	ls := q.ready.levels
	if ls == nil || !ls.quorum {
		return lengths
	}
	if ls.graded != nil {
		lengths = *ls.graded
	}
	rest := q.ready.n - ls.returned
	for _, n := range lengths {
		rest -= n
	}
	lengths[maxNormalPriority] += rest
	return lengths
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
	if q.hasQuorumLevels() {
		q.rankLast(e)
		q.ready.ripen(e)
	} else {
		q.ready.requeue(e)
	}
	q.noteExpiry(e)
}

// requeueLevel returns the level of a requeued entry. Without a delivery limit, a message that
// consumers keep rejecting would block the queue forever, so it goes to the tail. RabbitMQ 4.3 has
// dropped that rule together with the two levels.
func (q *Queue) requeueLevel(e *Entry, nacked bool) uint8 {
	switch {
	case !q.hasQuorumLevels():
		return e.Priority
	case nacked && q.cfg.DeliveryLimit == None && !q.cfg.StrictPriorities:
		return levelNormal
	}
	return levelReturned
}

// outranked reports whether the single active consumer must yield, because another has a higher
// priority or because it is suspended.
func (cs *consumers) outranked() bool {
	if !cs.preemptive || cs.active == nil {
		return false
	}
	best := cs.candidate()
	return !best.suspended && (cs.active.suspended || best.Priority > cs.active.Priority)
}

// candidate returns the first consumer by priority and registration. It is a suspended one only if all
// are. There must be a consumer.
func (cs *consumers) candidate() *Consumer {
	for _, r := range cs.ranks {
		for c := r.first; c != nil; c = c.listNext {
			if !c.suspended {
				return c
			}
		}
	}
	return cs.ranks[0].first
}

// Suspend stops or resumes the deliveries to one consumer. In a quorum queue, another single active
// consumer takes over when it has no unacked messages. Call Dispatch afterwards.
func (q *Queue) Suspend(c *Consumer, suspended bool) {
	c.suspended = suspended
	if suspended && c.state == taking {
		q.consumers.retire(c, full)
	}
	q.consumers.admit(c)
	q.consumers.preempt()
	q.checkNow()
}

// Suspended reports the state of Queue.Suspend.
func (c *Consumer) Suspended() bool { return c.suspended }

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
