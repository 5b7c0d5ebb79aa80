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
	ID      uint64
	Moves   []queue.Move
	Quorum  bool
	Mark    Mark
	Trashed []byte // state items with the marks of the found messages that are in the trash
}

// copyBatch is a group of records that compaction copies.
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
	size    int    // of the payload
	payload []byte // nil unless it is about to be copied
}

func newOldRecord(pos Position, targets []Target, payload []byte) (oldRecord, error) {
	r, err := parseRecord(payload)
	return oldRecord{pos: pos, due: r.due, weight: weight(uint32(len(r.body))), targets: slices.Clone(targets), size: len(payload)}, err
}

func compareMoves(a, b queue.Move) int {
	return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.From, b.From))
}

func (s *Store) newCopyBatch(records []oldRecord) *copyBatch {
	b := &copyBatch{records: records, byID: make(map[uint64]*Moves)}
	for _, r := range records {
		for _, t := range r.targets {
			q := b.byID[t.Queue]
			if q == nil {
				q = &Moves{ID: t.Queue}
				b.byID[t.Queue] = q
			}
			q.Moves = append(q.Moves, queue.Move{Seq: t.Seq, From: r.pos, Due: s.dueOf(&r, t)})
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

// readBatch reads and verifies the first survivors, until they take limit bytes. It returns the rest.
func (s *Store) readBatch(survivors []survivor, limit int64) (*copyBatch, []survivor, error) {
	var records []oldRecord
	var bytes int64
	for ; len(survivors) > 0 && len(records) < copyRecords && bytes < limit; survivors = survivors[1:] {
		pos := survivors[0].pos
		err := s.j.ReadMessage(pos, func(targets []Target, payload []byte) error {
			r, err := newOldRecord(pos, targets, payload)
			if err == nil {
				r.payload = slices.Clone(payload)
				records = append(records, r)
				bytes += journal.MessageSize(len(targets), len(payload))
			}
			return err
		})
		switch {
		case errors.Is(err, ErrCorrupt):
			// The message stays in its queue, which counts the loss at delivery.
			s.options.Log.Error("cannot compact a corrupt journal record", "position", pos, "error", err)
		case err != nil && s.j.LiveBytes(s.j.SegmentOf(pos)) > 0: // otherwise it was consumed meanwhile
			return nil, nil, err
		}
	}
	b := s.newCopyBatch(records)
	b.bytes = bytes
	return b, survivors, nil
}

// appendCopies runs while the queues are locked. The caller must pass the batch to relocate.
func (s *Store) appendCopies(b *copyBatch) {
	b.dropMissing()
	s.j.Lock()
	defer s.j.Unlock()
	// After a crash, a copy replaces its original even if the records after it are missing. The start
	// then frees the segments that have the old states, so the states come first. A further segment
	// repeats them after its first copy, because only that copy shows that the journal has begun one.
	stated := s.appendStates(b)
	for i := range b.records {
		r := &b.records[i]
		if len(r.targets) == 0 {
			continue
		}
		s.compactor.copied.Add(1)
		b.last = s.j.Move(r.targets, r.weight, r.payload)
		r.payload = nil
		for _, t := range r.targets {
			b.move(r, t).To = b.last
		}
		if stated != 0 && !s.j.SameSegment(stated, b.last) {
			stated = s.appendStates(b)
		}
	}
	// A replay removes the de-duplication key of a copy in the trash when it meets a later mark.
	if marks := b.appendMarks(nil); len(marks) > 0 {
		b.last = s.j.AppendState(marks)
	}
	for _, q := range b.queues {
		q.Moves = slices.DeleteFunc(q.Moves, func(m queue.Move) bool { return m.To == 0 })
		for i := range q.Moves {
			q.Moves[i].Found = false
		}
	}
}

// appendStates repeats the states of the messages that Locate has found, because their state records
// may be freed with the originals. It returns 0 if there are none. The queues and the journal are locked.
func (s *Store) appendStates(b *copyBatch) Position {
	items := s.encodeStates(b)
	if len(items) == 0 {
		return 0
	}
	b.last = s.j.AppendState(items)
	return b.last
}

func (s *Store) encodeStates(b *copyBatch) (items []byte) {
	extended := s.extended()
	for _, q := range b.queues {
		for _, m := range q.Moves {
			if m.Found && needsRecord(m.State, q.Quorum) {
				items = appendMessageState(items, messageID{q.ID, m.Seq}, m.State, extended)
			}
		}
		if q.Mark.Sealed {
			items = q.Mark.append(items, q.ID)
		}
	}
	return b.appendMarks(items)
}

// relocate waits until the copies are committed, then points the queues at them. A message that
// was settled meanwhile, or is between a channel and its queue, keeps its old position.
func (s *Store) relocate(b *copyBatch) error {
	if err := s.Sync(b.last); err != nil || b.last == 0 {
		return err
	}
	s.index.Locate(b.queues, true, nil)
	s.freeReplaced(b)
	return nil
}

// freeReplaced releases the original of each relocated message, and the copy of each other one.
func (s *Store) freeReplaced(b *copyBatch) {
	for _, r := range b.records {
		for _, t := range r.targets {
			if m := b.move(&r, t); m.Found {
				s.j.Free(m.From, 1, r.weight)
			} else {
				s.j.Free(m.To, 1, r.weight)
			}
		}
	}
}
