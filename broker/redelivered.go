package broker

import (
	"time"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/queue"
)

// This file records what recovery needs to flag messages as redelivered. A delivered message must
// be flagged; flagging another one is only imprecise.
//
// After a clean stop the last checkpoint has the exact flags. After a crash a classic queue flags
// every message, as in RabbitMQ, and a quorum queue flags those up to its delivery mark.

// markMillis is how long a queue must go without deliveries before its mark is sealed. It also
// bounds the wait for a state record, so that consumers can drain a full disk.
const markMillis = 1000

// deliveryMark tracks how far a quorum queue has delivered, without a record per delivery. An idle
// queue seals the mark by logging it, and logs that it is unsealed before it delivers again.
// Guarded by Queue.mu.
type deliveryMark struct {
	store.Mark
	unsealed store.Position // of the record that consumers wait for; 0 for none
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

// gateOnMark pauses deliveries to consumers until the mark is unsealed on disk.
func (q *Queue) gateOnMark(t *turn, committed store.Position) {
	m := q.mark
	if m.Sealed && q.sm.Deliverable() {
		q.unsealMark(t)
	}
	waiting := m.unsealed != 0 && m.unsealed >= committed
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

// checkMark runs when the mark's timer fires.
func (q *Queue) checkMark(t *turn) {
	m := q.mark
	if !m.active && !m.Sealed && q.sm.Len()+q.sm.Delayed() > 0 && !q.sm.Deliverable() {
		m.Sealed = true
		q.b.store.AppendMark(q.id, m.Mark)
	}
	m.timerSet, m.active, m.unsealed = false, false, 0
	q.dispatch(t)
}

// logStart cancels the record of a clean stop before anything is delivered.
func (b *Broker) logStart() {
	timeout := time.NewTimer(markMillis * time.Millisecond)
	defer timeout.Stop()
	select {
	case <-b.done.await(b.store.AppendStarted()):
	case <-timeout.C:
	}
}
