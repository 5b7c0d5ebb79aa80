package store

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/journal"
)

// These limits bound the work that compaction does while queues are locked.
const (
	scanRecords = 1024
	copyRecords = 512
	copyBytes   = 256 << 10
)

// Moves lists the messages of one queue that compaction asks about, in ascending Seq.
type Moves struct {
	ID     uint64
	Moves  []queue.Move
	Quorum bool
	Mark   Mark
}

// copyBatch is a group of records that compaction copies to the end of the journal.
type copyBatch struct {
	records []oldRecord
	byID    map[uint64]*Moves
	queues  []*Moves // sorted by id
	last    Position // of the last copy; 0 for none
	bytes   int64    // upper bound of the copies' size
}

type oldRecord struct {
	pos     Position
	due     int64
	weight  int64
	targets []Target
}

func compareMoves(a, b queue.Move) int {
	return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.From, b.From))
}

func newCopyBatch(records []oldRecord) *copyBatch {
	b := &copyBatch{records: records, byID: make(map[uint64]*Moves)}
	for _, r := range records {
		for _, t := range r.targets {
			q := b.byID[t.Queue]
			if q == nil {
				q = &Moves{ID: t.Queue}
				b.byID[t.Queue] = q
			}
			q.Moves = append(q.Moves, queue.Move{Seq: t.Seq, From: r.pos, Due: r.due})
		}
	}
	b.queues = slices.SortedFunc(maps.Values(b.byID), func(a, b *Moves) int { return cmp.Compare(a.ID, b.ID) })
	for _, q := range b.queues {
		slices.SortFunc(q.Moves, compareMoves)
	}
	return b
}

func (b *copyBatch) move(r *oldRecord, t Target) *queue.Move {
	moves := b.byID[t.Queue].Moves
	i, _ := slices.BinarySearchFunc(moves, queue.Move{Seq: t.Seq, From: r.pos}, compareMoves)
	return &moves[i]
}

// dropMissing removes the targets that Locate did not find.
func (b *copyBatch) dropMissing() {
	for i := range b.records {
		r := &b.records[i]
		r.targets = slices.DeleteFunc(r.targets, func(t Target) bool { return !b.move(r, t).Found })
	}
}

// liveRecords returns the records that a queue still holds.
func (s *Store) liveRecords(records []oldRecord) []oldRecord {
	b := newCopyBatch(records)
	s.index.Locate(b.queues, false, nil)
	b.dropMissing()
	return slices.DeleteFunc(records, func(r oldRecord) bool { return len(r.targets) == 0 })
}

// copyForward appends copies of the first records of live. The caller must pass the batch to
// relocate.
func (s *Store) copyForward(live []oldRecord) (*copyBatch, error) {
	var payloads [][]byte
	var bytes int64
	for i := 0; i < min(len(live), copyRecords) && bytes < copyBytes; i++ {
		var payload []byte
		err := s.j.Read(live[i].pos, func(p []byte) error { payload = slices.Clone(p); return nil })
		if errors.Is(err, ErrCorrupt) {
			// The message stays in its queue, which counts the loss at delivery.
			s.options.Log.Error("cannot compact a corrupt journal record", "position", live[i].pos, "error", err)
			live[i].targets = nil
		} else if err != nil {
			return nil, err
		}
		payloads, bytes = append(payloads, payload), bytes+journal.MessageSize(len(live[i].targets), len(payload))
	}
	b := newCopyBatch(live[:len(payloads)])
	b.bytes = bytes
	// With the queues locked, a record that settles a message can only follow its copy.
	s.index.Locate(b.queues, false, func() { s.appendCopies(b, payloads) })
	return b, nil
}

func (s *Store) appendCopies(b *copyBatch, payloads [][]byte) {
	b.dropMissing()
	s.j.Lock()
	defer s.j.Unlock()
	var state []byte // the original state records may be freed with their segments
	for i := range b.records {
		r := &b.records[i]
		if len(r.targets) == 0 {
			continue
		}
		s.compactor.copied.Add(1)
		b.last = s.j.Move(r.targets, r.weight, payloads[i])
		for _, t := range r.targets {
			m := b.move(r, t)
			if m.To, m.Found = b.last, false; needsRecord(m.State, b.byID[t.Queue].Quorum) {
				state = appendMessageState(state, t.Queue, t.Seq, m.State)
			}
		}
	}
	for _, q := range b.queues {
		if q.Moves = slices.DeleteFunc(q.Moves, func(m queue.Move) bool { return m.To == 0 }); q.Mark.Sealed {
			state = q.Mark.append(state, q.ID)
		}
	}
	if len(state) > 0 {
		b.last = s.j.AppendState(state)
	}
}

// relocate waits until the copies are committed, then points the queues at them. A message that
// was settled meanwhile, or is between a channel and its queue, keeps its old position.
func (s *Store) relocate(b *copyBatch) error {
	if err := s.Sync(b.last); err != nil || b.last == 0 {
		return err
	}
	s.index.Locate(b.queues, true, nil)
	for _, r := range b.records {
		for _, t := range r.targets {
			if m := b.move(&r, t); m.Found {
				s.j.Free(m.From, 1, r.weight)
			} else {
				s.j.Free(m.To, 1, r.weight)
			}
		}
	}
	return nil
}
