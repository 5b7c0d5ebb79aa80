package queuestate

import (
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/seeded"
)

// testJournal has one mark at each position.
type testJournal struct {
	marks   []store.Mark
	stalled bool
}

func (j *testJournal) Stalled() bool { return j.stalled }

func (j *testJournal) AppendMark(_ uint64, m store.Mark) store.Position {
	j.marks = append(j.marks, m)
	return uint64(len(j.marks) - 1)
}

func newMark() (*DeliveryMark, *testJournal) {
	j := &testJournal{marks: []store.Mark{{}}}
	return NewDeliveryMark(j, 1), j
}

// A crash keeps the committed records, and possibly some later ones.
func TestEveryRecoverableMarkCoversAllDeliveries(t *testing.T) {
	random := seeded.Rand(t)
	m, j := newMark()
	committed := uint64(1)
	var delivered [2]uint64
	for seq := range uint64(5000) {
		switch random.IntN(3) {
		case 0:
			m.OnTimer(true, committed)
		case 1:
			committed = min(committed+1, uint64(len(j.marks)))
		default:
			if m.Sealed {
				m.Unseal()
			}
			if !m.Pending(committed) {
				m.Advance(&queue.Entry{Seq: seq, Priority: uint8(seq % 2)})
				delivered[seq%2] = seq
			}
		}
		for _, recovered := range j.marks[committed-1:] {
			if recovered.Sealed && recovered.Highest != delivered {
				t.Fatalf("a crash can recover %+v after the delivery of %v", recovered, delivered)
			}
		}
	}
	if len(j.marks) < 100 {
		t.Errorf("the mark was logged only %d times", len(j.marks))
	}
}

func TestMarkThatAwaitsItsCommit(t *testing.T) {
	m, j := newMark()
	armed := []bool{m.ArmTimer(0), m.ArmTimer(1), m.ArmTimer(1)}
	m.OnTimer(true, 1)
	armed = append(armed, m.ArmTimer(1))
	if !m.Sealed || !slices.Equal(armed, []bool{false, true, false, false}) {
		t.Fatalf("sealed %t, timers %v", m.Sealed, armed)
	}
	m.Unseal()
	for range 3 {
		m.OnTimer(true, m.Position())
	}
	if m.Sealed || !m.Pending(m.Position()) {
		t.Error("the mark no longer waits for its record")
	}
	j.stalled = true
	if m.Pending(m.Position()) {
		t.Error("consumers cannot drain a full disk")
	}
}

func TestDeliveryLogRecordsOnlyUnsettledDeliveries(t *testing.T) {
	var l DeliveryLog
	for _, seq := range []uint64{2, 3, 5, 8, 9} {
		l.Postpone(seq)
	}
	if l.CanPostpone(&queue.Entry{Seq: 7}) || l.CanPostpone(&queue.Entry{Seq: 10, Deliveries: 1}) || !l.CanPostpone(&queue.Entry{Seq: 10}) {
		t.Error("only a first delivery in ascending order can be postponed")
	}
	for _, seq := range []uint64{9, 2, 3, 4} {
		l.Cancel(seq)
	}
	var recorded []uint64
	for range 2 {
		l.Flush(func(seq uint64) { recorded = append(recorded, seq) })
	}
	if !slices.Equal(recorded, []uint64{5, 8}) {
		t.Errorf("recorded %v", recorded)
	}
}
