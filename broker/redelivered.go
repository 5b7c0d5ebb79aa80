package broker

import (
	"github.com/firemq/firemq/broker/internal/store"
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

// unsealMark logs that deliveries resume. q.mu must be held, as for the methods below.
func (q *Queue) unsealMark(t *turn) {
	if q.mark.Sealed {
		q.mark.Unseal()
		q.watchMark(t.mono)
	}
}

// unsealForGet unseals the mark of a queue with a backlog. It returns the position that a get must
// wait for, or 0. During a disk alarm the journal can stall at any time, which would block the get.
func (q *Queue) unsealForGet(t *turn) store.Position {
	if q.sm.Len()+q.sm.Delayed() == 0 {
		return 0
	}
	q.unsealMark(t)
	if !q.mark.Pending(q.b.store.Committed()) || q.b.budget.Alarm()&flow.Disk != 0 {
		return 0
	}
	return q.mark.Position()
}

// gateOnMark pauses deliveries to consumers until the mark is unsealed on disk.
func (q *Queue) gateOnMark(t *turn, committed store.Position) {
	if q.mark.Sealed && q.sm.Deliverable() {
		q.unsealMark(t)
	}
	waiting := q.mark.Pending(committed)
	if waiting {
		q.b.store.NoteWait(q.mark.Position())
		q.await(committed)
	}
	q.sm.Pause(waiting || q.mustWait())
}

// watchMark sets the timer that seals the mark of a queue with a backlog.
func (q *Queue) watchMark(now int64) {
	needsTimer := q.mark.ArmTimer(q.sm.Len() + q.sm.Delayed())
	if needsTimer {
		q.b.timers.set(timerKey{q, markIdle}, now+markMillis)
	}
}

// checkMark runs when the mark's timer fires. Its dispatch also notices a stalled journal.
func (q *Queue) checkMark(t *turn) {
	idle := q.sm.Len()+q.sm.Delayed() > 0 && !q.sm.Deliverable()
	q.mark.OnTimer(idle, q.b.store.Committed())
	q.dispatch(t)
}

// logStart cancels the record of a clean stop before anything is delivered.
func (b *Broker) logStart() {
	_ = b.store.SyncUnlessStalled(b.store.AppendStarted()) // Options.OnFatal reports a failure
}
