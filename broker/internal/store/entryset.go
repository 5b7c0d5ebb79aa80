package store

import (
	"iter"
	"math"
	"slices"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/broker/queue"
)

// entrySet holds a queue's entries during replay. There may be many millions, so they are packed in
// blocks whose ranges of Seq do not overlap.
//
// Copies, acks and states arrive in any order, and unpacking a block for each would cost a hundred
// times as much as the record. A block therefore logs its changes, and folds them into its entries
// only when they are at least as many. Each change thus pays for at most one unpacked entry.
type entrySet struct {
	work   *workspace
	quorum bool
	index  blockIndex

	// The last block stays unpacked while entries are appended in ascending Seq.
	open        *block // may be nil
	openEntries []queue.Entry
}

type block struct {
	first, last uint64 // bounds of Seq, for the entries and the changes
	packed      []byte
	changes     []byte // in the order of their records
	count       int32  // entries, without the changes
	pending     int32  // entries that the changes can affect
	bytes       int64  // of the bodies, if the block is plain
	plain       bool   // no fold has changed it, and all entries satisfy isPlain
}

// A change is one of these kinds followed by its fields.
const (
	changePublish = iota // see appendPublished; the entry is dropped if the set has its message
	changeCopy           // the same, but it replaces the entry that the set has
	changeReplace        // like changeCopy, but it is dropped unless the set has its message
	changeSettle         // uvarints: first Seq, last - first
	changeState          // uvarints: Seq, the fields of readMessageState
)

const (
	maxChanges     = 4 * queue.BlockEntries // of one block
	maxChangeBytes = 48
)

// beginChange returns b.changes with the kind of a new one. It doubles their capacity, because the
// smaller steps of append would cost more than the fold.
func (b *block) beginChange(kind byte) []byte {
	if cap(b.changes)-len(b.changes) < maxChangeBytes {
		b.changes = append(make([]byte, 0, 2*(len(b.changes)+maxChangeBytes)), b.changes...)
	}
	return append(b.changes, kind)
}

// isPlain reports whether a queue would put the entry at the end of its normal level.
func isPlain(e *queue.Entry) bool {
	return e.Due == 0 && e.Priority|e.Grade|e.Death == 0 && !e.Retried && e.Group == 0 && hasMessage(e)
}

// placeholder returns an entry that holds the state of a message until a copy supplies its record.
// Replay has no other use for Transient, because it drops transient messages.
func placeholder(seq uint64) queue.Entry { return queue.Entry{Seq: seq, Transient: true} }

func hasMessage(e *queue.Entry) bool { return !e.Transient }

// add applies a publish record. kind is changePublish, changeCopy or changeReplace.
func (s *entrySet) add(e *queue.Entry, kind byte) {
	switch b := s.index.ceiling(e.Seq); {
	case b != nil:
		b.first = min(b.first, e.Seq)
		b.changes = appendPublished(b.beginChange(kind), e)
		s.logged(b, 1, maxChanges)
	case kind == changeReplace:
		s.work.free(e.Pos, e.Size)
	default:
		s.push(e)
	}
}

// mergeState applies a state record.
func (s *entrySet) mergeState(seq uint64, state queue.State) {
	b := s.index.ceiling(seq)
	if b == nil {
		e := placeholder(seq)
		e.Apply(state)
		s.push(&e)
		return
	}
	b.first = min(b.first, seq)
	b.changes = appendStateFields(uvarint.Append(b.beginChange(changeState), seq), state, stateJoined)
	s.logged(b, 1, maxChanges)
}

// settle removes the entries from first to last.
func (s *entrySet) settle(first, last uint64) {
	for b := range s.index.overlapping(first, last) {
		from := max(first, b.first)
		span := min(last, b.last) - from
		b.changes = uvarint.Append(b.beginChange(changeSettle), from, span)
		limit := b.count // it may be empty by then
		if b == s.open { // a fast consumer must not cause a block per message
			limit = queue.BlockEntries
		}
		s.logged(b, int32(min(span, queue.BlockEntries-1))+1, limit)
	}
}

// logged follows each change, which affects at most n entries of b. It folds b at limit.
func (s *entrySet) logged(b *block, n, limit int32) {
	b.pending += n
	s.work.pending += int(n)
	if b.pending >= limit {
		s.replace(b, s.fold(b))
	}
}

// push appends an entry whose Seq exceeds all others.
func (s *entrySet) push(e *queue.Entry) {
	if s.open == nil || s.open.count == queue.BlockEntries {
		b := &block{first: e.Seq, last: e.Seq, plain: true}
		s.pushBlock(b)
		s.open = b
	}
	s.openEntries = append(s.openEntries, *e)
	s.open.include(e)
}

func (b *block) include(e *queue.Entry) {
	b.last = e.Seq
	b.count++
	b.bytes += int64(e.Size)
	b.plain = b.plain && isPlain(e)
}

// pushBlock appends a block that follows all others.
func (s *entrySet) pushBlock(b *block) {
	s.closeBlock()
	s.index.insert(b)
	s.work.blocks++
}

func (s *entrySet) closeBlock() {
	if s.open != nil {
		s.open.packed = s.work.pack(s.openEntries)
		s.open, s.openEntries = nil, s.openEntries[:0]
	}
}

// fold returns the entries of b after its changes, and frees the records that those remove. The
// caller must pass b to replace. The result is valid until the next fold of any queue.
func (s *entrySet) fold(b *block) []queue.Entry {
	w := s.work
	if b == s.open {
		w.entries = append(w.entries[:0], s.openEntries...)
	} else {
		w.entries = w.unpack(w.entries[:0], b.packed)
	}
	return w.applyChanges(b.changes, s.quorum)
}

// replace puts entries in the place of a block and its changes.
func (s *entrySet) replace(b *block, entries []queue.Entry) {
	if b == s.open {
		s.open, s.openEntries = nil, s.openEntries[:0]
	}
	s.index.remove(b)
	parts := (len(entries) + queue.BlockEntries - 1) / queue.BlockEntries
	s.work.blocks += parts - 1
	s.work.pending -= int(b.pending)
	for i := range parts { // of equal size, so that no order of records leaves tiny blocks
		part := entries[i*len(entries)/parts : (i+1)*len(entries)/parts]
		s.index.insert(&block{
			first: part[0].Seq, last: part[len(part)-1].Seq, count: int32(len(part)), packed: s.work.pack(part),
		})
	}
}

// flush applies all changes.
func (s *entrySet) flush() {
	for b := range s.index.overlapping(0, math.MaxUint64) {
		if b.pending > 0 {
			s.replace(b, s.fold(b))
		}
	}
}

// seqRange is inclusive.
type seqRange struct{ first, last uint64 }

// removeIf removes the messages in ascending ranges whose positions satisfy remove. It unpacks each
// block at most once.
func (s *entrySet) removeIf(ranges []seqRange, remove func(Position) bool) {
	rest := ranges
	removed := func(e queue.Entry) bool {
		for len(rest) > 0 && rest[0].last < e.Seq {
			rest = rest[1:]
		}
		if len(rest) == 0 || e.Seq < rest[0].first || !hasMessage(&e) || !remove(e.Pos) {
			return false
		}
		s.work.free(e.Pos, e.Size)
		return true
	}
	var next uint64 // follows the last block that was visited
	for _, r := range ranges {
		for b := range s.index.overlapping(max(r.first, next), r.last) {
			next = b.last + 1
			s.replace(b, slices.DeleteFunc(s.fold(b), removed))
		}
	}
}

// blocks applies all changes, and returns the packed blocks in ascending Seq.
func (s *entrySet) blocks() []*block {
	s.flush()
	s.closeBlock()
	return slices.Concat(s.index.pages...)
}

// takeBlocks is blocks for a set that is no longer needed.
func (s *entrySet) takeBlocks() []*block {
	blocks := s.blocks()
	s.index, s.openEntries = blockIndex{}, nil
	s.work.blocks -= len(blocks)
	return blocks
}

// all yields the messages in ascending Seq.
func (s *entrySet) all() iter.Seq[queue.Entry] {
	return func(yield func(queue.Entry) bool) {
		for _, b := range s.blocks() {
			for _, e := range s.work.messages(b) {
				if !yield(e) {
					return
				}
			}
		}
	}
}
