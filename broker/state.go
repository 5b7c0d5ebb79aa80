package broker

import (
	"encoding/binary"
	"errors"
	"maps"
	"math"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/journal"
)

// A state record holds changes to queued messages other than their removal. Its body is a sequence
// of items, each a kind followed by its fields, all as uvarints. This is part of the disk format.
const (
	stateMessage    = 1 + iota // queue id, sequence number, deliveries, priority level, death
	stateDelivering            // queue id: any message may be delivered from here on
	stateDelivered             // queue id, highest delivered sequence number of each of 2 levels
	stateStopped               // position of the checkpoint written by a clean stop
	stateStarted               // no fields: cancels stateStopped
)

var stateFields = [...]int{stateMessage: 5, stateDelivering: 1, stateDelivered: 3, stateStopped: 1, stateStarted: 0}

var errStateRecord = errors.New("malformed state record")

func appendStateItem(dst []byte, kind byte, fields ...uint64) []byte {
	dst = append(dst, kind)
	for _, f := range fields {
		dst = binary.AppendUvarint(dst, f)
	}
	return dst
}

func appendMessageState(dst []byte, id, seq uint64, s queue.State) []byte {
	return appendStateItem(dst, stateMessage, id, seq, uint64(s.Deliveries), uint64(s.Priority), uint64(s.Death))
}

// logState records an entry's new state at the end of the turn.
func (t *turn) logState(q *Queue, e *queue.Entry, s queue.State) {
	if q.durable && e.Journaled && !e.Transient {
		t.states = appendMessageState(t.states, q.id, e.Seq, s)
	}
}

// appendState writes a state record. The caller may hold queue locks.
func (b *Broker) appendState(body []byte) journal.Position {
	b.journal.Lock()
	defer b.journal.Unlock()
	return b.journal.AppendState(body)
}

// movedState returns the items that must follow copies made by compaction, because the original
// state records may be freed with their segments. q.mu must be held.
func (q *Queue) movedState(dst []byte, moves []queue.Move) []byte {
	for _, m := range moves {
		if m.Found && m.State.Changed() {
			dst = appendMessageState(dst, q.id, m.Seq, m.State)
		}
	}
	if q.quorum && q.mark.sealed {
		dst = q.mark.append(dst, q.id)
	}
	return dst
}

// State implements journal.StateReplay.
func (r *recovery) State(_ journal.Position, body []byte) error {
	for len(body) > 0 {
		kind := int(body[0])
		if body = body[1:]; kind == 0 || kind >= len(stateFields) {
			return errStateRecord
		}
		var f [5]uint64
		for i := range stateFields[kind] {
			v, n := binary.Uvarint(body)
			if n <= 0 {
				return errStateRecord
			}
			f[i], body = v, body[n:]
		}
		switch q := r.queues[f[0]]; {
		case kind == stateStopped, kind == stateStarted:
			r.stoppedAt = f[0]
		case q == nil:
		case kind == stateDelivering, kind == stateDelivered:
			q.mark = deliveryMark{sealed: kind == stateDelivered, highest: [2]uint64{f[1], f[2]}}
		case f[2] > math.MaxUint16 || f[3] > math.MaxUint8 || f[4] > uint64(queue.Reasons):
			return errStateRecord
		default:
			q.noteState(f[1], queue.State{Deliveries: uint16(f[2]), Priority: uint8(f[3]), Death: uint8(f[4])})
		}
	}
	return nil
}

// noteState remembers a message's state until the end of the replay.
func (q *rebuilt) noteState(seq uint64, s queue.State) {
	if !s.Changed() {
		return
	}
	if q.states == nil {
		q.states = make(map[uint64]queue.State)
	}
	q.states[seq] = q.states[seq].Merge(s)
	q.maxSeq = max(q.maxSeq, seq) // the publish may be lost; its number must not be reused
}

// deleteRange deletes the keys from first to last.
func deleteRange[V any](m map[uint64]V, first, last uint64) {
	if last-first >= uint64(len(m)) {
		maps.DeleteFunc(m, func(seq uint64, _ V) bool { return first <= seq && seq <= last })
		return
	}
	for seq := first; seq <= last; seq++ {
		delete(m, seq)
	}
}
