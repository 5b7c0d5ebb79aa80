package broker

import (
	"math"
	"time"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/journal"
)

// This file decides which recovered messages are flagged as redelivered. A delivered message must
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
	highest  [2]uint64        // sequence numbers delivered at normal and at high priority
	sealed   bool             // the journal says that nothing above highest was delivered
	unsealed journal.Position // of the record that consumers wait for; 0 for none
	active   bool             // a message was delivered since the timer was set
	timerSet bool
}

func (m *deliveryMark) append(dst []byte, id uint64) []byte {
	return appendStateItem(dst, stateDelivered, id, m.highest[0], m.highest[1])
}

// advance records the delivery of e.
func (m *deliveryMark) advance(e *queue.Entry) {
	if m.active = true; !e.Redelivered {
		m.highest[e.Priority&1] = max(m.highest[e.Priority&1], e.Seq)
	}
}

// sealMark logs the mark. q.mu must be held, as for all methods of Queue in this file.
func (q *Queue) sealMark() {
	q.mark.sealed = true
	q.b.appendState(q.mark.append(nil, q.id))
}

func (q *Queue) unsealMark(t *turn) {
	if m := q.mark; m.sealed {
		m.sealed, m.active = false, true
		m.unsealed = q.b.appendState(appendStateItem(nil, stateDelivering, q.id))
		q.watchMark(t.now)
	}
}

// gateOnMark pauses deliveries to consumers until the mark is unsealed on disk.
func (q *Queue) gateOnMark(t *turn, committed journal.Position) {
	m := q.mark
	if m.sealed && q.sm.Deliverable() {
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
	if m := q.mark; !m.sealed && !m.timerSet && q.sm.Len()+q.sm.Delayed() > 0 {
		m.timerSet = true
		q.b.timers.set(timerKey{q, markIdle}, now+markMillis)
	}
}

// checkMark runs when the mark's timer fires.
func (q *Queue) checkMark(t *turn) {
	m := q.mark
	if !m.active && !m.sealed && q.sm.Len()+q.sm.Delayed() > 0 && !q.sm.Deliverable() {
		q.sealMark()
	}
	m.timerSet, m.active, m.unsealed = false, false, 0
	q.dispatch(t)
}

// deliveredUpTo returns, for normal and high priority, the sequence number up to which q's
// recovered messages must be flagged in addition to those whose entries have the flag.
func (r *recovery) deliveredUpTo(q *rebuilt) [2]uint64 {
	switch {
	case len(r.damage) > 0: // a later state record may be lost
	case r.stoppedAt != 0 && r.stoppedAt == r.checkpointAt:
		return [2]uint64{}
	case q.mark.sealed:
		return q.mark.highest
	}
	return [2]uint64{math.MaxUint64, math.MaxUint64}
}

// restoreMark continues a recovered quorum queue's mark.
func (r *recovery) restoreMark(q *rebuilt) {
	if m := q.q.mark; m != nil {
		if *m = q.mark; !m.sealed || len(r.damage) > 0 {
			m.highest = [2]uint64{q.maxSeq, q.maxSeq}
		}
	}
}

// logStart cancels the record of a clean stop before anything is delivered. Otherwise a crash
// without any other write would look like that stop.
func (b *Broker) logStart() {
	timeout := time.NewTimer(markMillis * time.Millisecond)
	defer timeout.Stop()
	select {
	case <-b.done.await(b.appendState([]byte{stateStarted})):
	case <-timeout.C:
	}
}
