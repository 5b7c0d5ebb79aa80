package broker

import (
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/flow"
)

// This file records what recovery needs to flag messages as redelivered. A delivered message must
// be flagged; flagging another one is only imprecise.
//
// After a clean stop the last checkpoint has the exact flags. After a crash a classic queue flags
// every message, as in RabbitMQ, and a quorum queue flags those up to its delivery mark.
//
// Deliveries wait for the records below without a timeout, because a disk or a cluster that does not
// respond makes a crash or failover likely. Only a full disk ends the wait: consumers must continue.

// markMillis is how long a queue must go without deliveries before its mark is sealed.
const markMillis = 1000

// deliveryMark tracks how far a quorum queue has delivered, without a record per delivery. An idle
// queue seals the mark by logging it, and logs that it is unsealed before it delivers again.
// Guarded by Queue.mu.
type deliveryMark struct {
	store.Mark
	unsealed store.Position // of the last record that unsealed the mark; 0 for none
	active   bool           // a message was delivered since the timer was set
	timerSet bool
	log      deliveryLog
}

// advance records the delivery of e.
func (m *deliveryMark) advance(e *queue.Entry) {
	if m.active = true; !e.Redelivered {
		m.Highest[e.Priority&1] = max(m.Highest[e.Priority&1], e.Seq)
	}
}

// unsealMark logs that deliveries resume. q.mu must be held, as for the methods below.
func (q *Queue) unsealMark(t *turn) {
	if m := q.mark; m.Sealed {
		m.Sealed, m.active = false, true
		m.unsealed = q.b.store.AppendMark(q.id, m.Mark)
		q.watchMark(t.mono)
	}
}

// awaitsMark reports whether the disk may still say that the mark is sealed.
func (q *Queue) awaitsMark(committed store.Position) bool {
	return q.mark.unsealed != 0 && q.mark.unsealed >= committed && !q.b.store.Stalled()
}

// unsealForGet unseals the mark of a queue with a backlog. It returns the position that a get must
// wait for, or 0. During a disk alarm the journal can stall at any time, which would block the get.
func (q *Queue) unsealForGet(t *turn) store.Position {
	if q.sm.Len()+q.sm.Delayed() == 0 {
		return 0
	}
	q.unsealMark(t)
	if !q.awaitsMark(q.b.store.Committed()) || q.b.budget.Alarm()&flow.Disk != 0 {
		return 0
	}
	return q.mark.unsealed
}

// gateOnMark pauses deliveries to consumers until the mark is unsealed on disk.
func (q *Queue) gateOnMark(t *turn, committed store.Position) {
	if q.mark.Sealed && q.sm.Deliverable() {
		q.unsealMark(t)
	}
	waiting := q.awaitsMark(committed)
	if waiting {
		q.await(committed)
	}
	q.sm.Pause(waiting || q.inReadBackoff())
}

// watchMark sets the timer that seals the mark of a queue with a backlog.
func (q *Queue) watchMark(now int64) {
	if m := q.mark; !m.Sealed && !m.timerSet && q.sm.Len()+q.sm.Delayed() > 0 {
		m.timerSet = true
		q.b.timers.set(timerKey{q, markIdle}, now+markMillis)
	}
}

// checkMark runs when the mark's timer fires. Its dispatch also notices a stalled journal.
func (q *Queue) checkMark(t *turn) {
	m := q.mark
	if !m.active && !m.Sealed && q.sm.Len()+q.sm.Delayed() > 0 && !q.sm.Deliverable() {
		m.Sealed = true
		q.b.store.AppendMark(q.id, m.Mark)
	}
	m.timerSet = false
	m.active = q.awaitsMark(q.b.store.Committed()) // a waiting get must not find the mark sealed again
	q.dispatch(t)
}

// logStart cancels the record of a clean stop before anything is delivered.
func (b *Broker) logStart() {
	_ = b.store.SyncUnlessStalled(b.store.AppendStarted()) // Options.OnFatal reports a failure
}
