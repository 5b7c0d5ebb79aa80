package store

import (
	"errors"
	"math"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/broker/queue"
)

// A state record holds changes to queued messages. Its body is a sequence
// of items, each a kind followed by its fields, all as uvarints.
const (
	stateMessage    = 1 + iota // queue id, sequence number, deliveries, priority level, death
	stateDelivering            // queue id: any message may be delivered from here on
	stateDelivered             // queue id, highest delivered sequence number of each of 2 levels
	stateStopped               // position of the checkpoint written by a clean stop
	stateStarted               // no fields: cancels stateStopped
	// Since data format 9; see summary.go.
	stateSummary // position, number of segment ranges; for each: first, last - first
	stateRemoved // position of the summary; up to the end of the record: first and end of each gap
)

var errStateRecord = errors.New("malformed state record")

// Mark records how far a quorum queue has delivered.
type Mark struct {
	Highest [2]uint64 // sequence numbers delivered at normal and at high priority
	Sealed  bool      // nothing above Highest is delivered until an unsealed mark is appended
}

func (m Mark) append(dst []byte, id uint64) []byte {
	if !m.Sealed {
		return uvarint.Append(dst, stateDelivering, id)
	}
	return uvarint.Append(dst, stateDelivered, id, m.Highest[0], m.Highest[1])
}

// AppendMark appends a queue's mark. The queue's lock must order the calls.
func (s *Store) AppendMark(id uint64, m Mark) Position { return s.appendState(m.append(nil, id)) }

// AppendStarted cancels the record of a clean stop. It must commit before the first delivery, or
// a crash without any other write would look like that stop.
func (s *Store) AppendStarted() Position { return s.appendState([]byte{stateStarted}) }

func (s *Store) appendState(body []byte) Position {
	s.j.Lock()
	defer s.j.Unlock()
	return s.j.AppendState(body)
}

func appendMessageState(dst []byte, id, seq uint64, s queue.State) []byte {
	return uvarint.Append(dst, stateMessage, id, seq, uint64(s.Deliveries), uint64(s.Priority), uint64(s.Death))
}

// State implements journal.StateReplay.
func (r *Replay) State(_ Position, body []byte) error {
	in := uvarint.Reader{Rest: body}
	nextQueue := func() *Backlog {
		if q := r.backlogs[in.Next()]; q != nil {
			return q
		}
		return new(Backlog) // deleted
	}
	for len(in.Rest) > 0 && !in.Malformed {
		switch in.Next() {
		case stateMessage:
			q, seq, deliveries, priority, death := nextQueue(), in.Next(), in.Next(), in.Next(), in.Next()
			if deliveries > math.MaxUint16 || priority > math.MaxUint8 || death > uint64(queue.Reasons) {
				return errStateRecord
			}
			q.setState(seq, queue.State{Deliveries: uint16(deliveries), Priority: uint8(priority), Death: uint8(death)})
		case stateDelivering:
			nextQueue().mark = Mark{}
		case stateDelivered:
			q := nextQueue()
			q.mark = Mark{[2]uint64{in.Next(), in.Next()}, true}
		case stateStopped:
			r.stoppedAt = in.Next()
		case stateStarted:
			r.stoppedAt = 0
		case stateSummary:
			r.beginSummary(&in)
		case stateRemoved:
			r.replayRemoved(&in)
		default:
			in.Malformed = true
		}
	}
	if in.Malformed {
		return errStateRecord
	}
	return nil
}

// needsRecord reports whether a state differs from the one that the message's publish record gives.
// A returned message that lost its level would be overtaken by later ones that kept theirs.
func needsRecord(s queue.State, quorum bool) bool { return s.Changed() || quorum && s.Returned() }

// setState remembers a message's state until the end of the replay.
func (q *Backlog) setState(seq uint64, s queue.State) {
	if !needsRecord(s, q.quorum) {
		return
	}
	if q.states == nil {
		q.states = make(map[uint64]queue.State)
	}
	q.states[seq] = q.states[seq].Merge(s)
	q.maxSeq = max(q.maxSeq, seq) // the publish may be lost; its number must not be reused
}
