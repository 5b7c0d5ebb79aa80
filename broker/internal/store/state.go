package store

import (
	"errors"
	"math"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/vfs"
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
	// Since data format 10.
	stateExtended // the fields of stateMessage, returns, uncounted requeues, retry time
	stateBlock    // queue id, a block of entries whose states apply

	_ // trash.StateItem, since data format 13

	stateJoined // since data format 15: the fields of stateExtended, lag
)

// extended is false while a cluster node cannot read the newer fields of queue.Entry and queue.State.
// The store then omits them.
func (s *Store) extended() bool { return vfs.ReadableFormat(s.options.FS) >= dataformat.Retries }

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

func appendMessageState(dst []byte, id messageID, s queue.State, extended bool) []byte {
	kind := uint64(stateMessage)
	if extended && s.Extended() {
		kind = stateExtended
	}
	if s.Lag != 0 {
		kind = stateJoined
	}
	return appendStateFields(uvarint.Append(dst, kind, id.queue, id.seq), s, kind)
}

func appendStateFields(dst []byte, s queue.State, kind uint64) []byte {
	dst = uvarint.Append(dst, uint64(s.Deliveries), uint64(s.Priority), uint64(s.Death))
	if kind != stateMessage {
		dst = uvarint.Append(dst, uint64(s.Returns), uint64(s.Uncounted), uint64(s.RetryAt))
	}
	if kind == stateJoined {
		dst = uvarint.Append(dst, uint64(s.Lag))
	}
	return dst
}

func readMessageState(in *uvarint.Reader, kind uint64) (s queue.State) {
	upTo := func(limit uint64) uint64 {
		n := in.Next()
		in.Malformed = in.Malformed || n > limit
		return n
	}
	s.Deliveries = uint16(upTo(math.MaxUint16))
	s.Priority = uint8(upTo(math.MaxUint8))
	s.Death = uint8(upTo(uint64(queue.Reasons)))
	if kind != stateMessage {
		s.Returns = uint16(upTo(uint64(s.Deliveries)))
		s.Uncounted = uint32(upTo(math.MaxUint32))
		s.RetryAt = int64(upTo(math.MaxInt64))
	}
	if kind == stateJoined {
		s.Lag = uint32(upTo(math.MaxUint32))
	}
	return s
}

// State implements journal.StateReplay.
func (r *Replay) State(pos Position, body []byte) error {
	r.statedAt = pos
	in := uvarint.Reader{Rest: body}
	nextQueue := func() *Backlog {
		if q := r.backlogs[in.Next()]; q != nil {
			return q
		}
		return new(Backlog) // deleted
	}
	for len(in.Rest) > 0 && !in.Malformed {
		switch kind := in.Next(); kind {
		case stateMessage, stateExtended, stateJoined:
			q, seq := r.backlogs[in.Next()], in.Next()
			s := readMessageState(&in, kind)
			if in.Malformed {
				return errStateRecord
			}
			r.setState(q, seq, s)
		case stateBlock:
			q := r.backlogs[in.Next()]
			entries, rest, err := queue.DecodeBlock(make([]queue.Entry, 0, queue.BlockEntries), in.Rest)
			if err != nil {
				return errStateRecord
			}
			for i := range entries {
				r.setState(q, entries[i].Seq, entries[i].State())
			}
			in.Rest = rest
		case trash.StateItem:
			r.replayMarks(nextQueue(), &in)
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

// setState merges a state into a message. q is nil for a deleted queue.
func (r *Replay) setState(q *Backlog, seq uint64, s queue.State) {
	if q == nil || !needsRecord(s, q.quorum) {
		return
	}
	q.mergeState(seq, s)
	q.maxSeq = max(q.maxSeq, seq) // the publish may be lost; its number must not be reused
	r.limitMemory()
}
