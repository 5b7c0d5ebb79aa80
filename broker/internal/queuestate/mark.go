package queuestate

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/queue"
)

// Journal is the part of store.Store that a DeliveryMark uses. A busy queue does not call it.
type Journal interface {
	AppendMark(queueID uint64, m store.Mark) store.Position
	Stalled() bool // the disk is full
}

// DeliveryMark tracks how far a quorum queue has delivered, without a record per delivery. An idle
// queue seals the mark by logging it, and logs that it is unsealed before it delivers again.
type DeliveryMark struct {
	store.Mark
	unsealed store.Position // of the last record that unsealed the mark; 0 for none
	active   bool           // a message was delivered since the timer was set
	timerSet bool

	Log DeliveryLog

	journal Journal
	queueID uint64
}

// NewDeliveryMark returns an unsealed mark.
func NewDeliveryMark(j Journal, queueID uint64) *DeliveryMark {
	return &DeliveryMark{journal: j, queueID: queueID}
}

// Unseal logs that deliveries resume. The mark must be sealed.
func (m *DeliveryMark) Unseal() {
	m.Sealed = false
	m.active = true
	m.unsealed = m.journal.AppendMark(m.queueID, m.Mark)
}

// Pending reports whether deliveries must wait, because the disk may still say that the mark is
// sealed.
func (m *DeliveryMark) Pending(committed store.Position) bool {
	return m.unsealed != 0 && m.unsealed >= committed && !m.journal.Stalled()
}

// Position returns the journal position that a pending mark waits for.
func (m *DeliveryMark) Position() store.Position { return m.unsealed }

// Advance records the delivery of e.
func (m *DeliveryMark) Advance(e *queue.Entry) {
	m.active = true
	if !e.Redelivered {
		m.Highest[e.Priority&1] = max(m.Highest[e.Priority&1], e.Seq)
	}
}

// ArmTimer reports whether the caller must now set the timer for OnTimer. backlog is the number of
// ready and delayed messages.
func (m *DeliveryMark) ArmTimer(backlog int) bool {
	if m.Sealed || m.timerSet || backlog == 0 {
		return false
	}
	m.timerSet = true
	return true
}

// OnTimer seals the mark if nothing was delivered since the last call. idle means that the queue
// has a backlog that no consumer can take.
func (m *DeliveryMark) OnTimer(idle bool, committed store.Position) {
	if idle && !m.active && !m.Sealed {
		m.Sealed = true
		m.journal.AppendMark(m.queueID, m.Mark)
	}
	m.timerSet = false
	m.active = m.Pending(committed) // a waiting get must not find the mark sealed again
}

// DeliveryLog has the deliveries whose journal records are postponed. Most are acked before the
// next Flush, and then need no record.
type DeliveryLog struct {
	seqs     []uint64 // ascending
	settled  []bool   // parallel to seqs
	next     int      // the likely index of the next settlement
	timerSet bool
}

// CanPostpone reports whether e is a first delivery that keeps the log in order. Otherwise the
// caller must record it at once.
func (l *DeliveryLog) CanPostpone(e *queue.Entry) bool {
	n := len(l.seqs)
	joined := e.Group != 0 && e.Lag != 0 // Flush would record a state without its Lag
	return e.Requeues() == 0 && !joined && (n == 0 || e.Seq > l.seqs[n-1])
}

// Postpone adds a delivery that CanPostpone has accepted.
func (l *DeliveryLog) Postpone(seq uint64) {
	l.seqs = append(l.seqs, seq)
	l.settled = append(l.settled, false)
}

// ArmTimer reports whether the caller must now set the timer for Flush.
func (l *DeliveryLog) ArmTimer() bool {
	if len(l.seqs) == 0 || l.timerSet {
		return false
	}
	l.timerSet = true
	return true
}

// Cancel drops the postponed record of a message, if there is one.
func (l *DeliveryLog) Cancel(seq uint64) {
	i := l.next
	found := i < len(l.seqs) && l.seqs[i] == seq
	if !found {
		i, found = slices.BinarySearch(l.seqs, seq)
	}
	if found {
		l.settled[i] = true
		l.next = i + 1
	}
}

// Flush calls record for each delivery that is still unsettled, and empties the log.
func (l *DeliveryLog) Flush(record func(seq uint64)) {
	for i, seq := range l.seqs {
		if !l.settled[i] {
			record(seq)
		}
	}
	*l = DeliveryLog{seqs: l.seqs[:0], settled: l.settled[:0]}
}
