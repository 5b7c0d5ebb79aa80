package queue

import (
	"cmp"
	"iter"
	"math"
	"math/bits"
	"slices"
	"sort"
	"sync"
	"unsafe"
)

// rankList holds entries in order of rank. Unlike in a fifo, an entry can enter and leave at any place
// in about constant time, also while it is packed.
//
// A removal only clears a bit of the entry's segment. Two neighbours that are at most half full together
// are merged, so a few old entries cannot keep many segments.
//
// A pointer to an entry is valid until the next call, because packed segments share one buffer.
type rankList struct {
	segments []*segment // none is empty
	memory   int64      // bytes of the segments
	recent   int        // the index of the last search's result, which is often the next one's
	pagedTo  uint64     // pageOut has visited all lower ranks

	decoded *segment // whose entries are in buffer, or nil
	buffer  *segmentEntries
}

// segmentSize is the number of bits in segment.live.
const segmentSize = 64

type segmentEntries [segmentSize]Entry

var spareEntries = sync.Pool{New: func() any { return new(segmentEntries) }}

// segment is a part of a rankList. It is packed when all its messages are paged out, unless it is the
// last one. Its bounds can include entries that have left.
type segment struct {
	entries []Entry // nil while it is packed
	packed  []byte  // a block

	live   uint64 // a bit for each entry that has not left
	loaded uint64 // the live entries whose message is in memory

	lastRank       uint64
	minSeq, maxSeq uint64
	soonest        int64 // no entry expires earlier; 0 if none expires
}

func (s *segment) len() int { return bits.OnesCount64(s.live) }

func (s *segment) memory() int64 {
	const pointer = 8
	return pointer + int64(unsafe.Sizeof(*s)) + int64(cap(s.entries))*int64(unsafe.Sizeof(Entry{})) + int64(cap(s.packed))
}

// add appends an entry to an unpacked segment that has room.
func (s *segment) add(e *Entry) {
	bit := uint64(1) << len(s.entries)
	s.entries = append(s.entries, *e)
	s.live |= bit
	if e.Msg != nil || !e.Journaled {
		s.loaded |= bit
	}
	s.lastRank = e.rank()
	s.minSeq = min(s.minSeq, e.Seq)
	s.maxSeq = max(s.maxSeq, e.Seq)
	s.soonest = earliest(s.soonest, e.Expiry)
}

// setBits yields the index of each bit that is set.
func setBits(set uint64) iter.Seq[int] {
	return func(yield func(int) bool) {
		for rest := set; rest != 0 && yield(bits.TrailingZeros64(rest)); rest &= rest - 1 {
		}
	}
}

// insert adds an entry after those with a lower or an equal rank.
func (l *rankList) insert(e *Entry) {
	n := len(l.segments)
	if n > 0 && e.rank() < l.segments[n-1].lastRank {
		l.insertWithin(e)
		return
	}
	if n == 0 || l.segments[n-1].packed != nil || len(l.segments[n-1].entries) == segmentSize {
		s := new(segment)
		l.fill(s, nil)
		l.segments = append(l.segments, s)
		if n > 0 {
			l.packIfPaged(n - 1)
		}
	}
	l.segments[len(l.segments)-1].add(e)
}

func (l *rankList) insertWithin(e *Entry) {
	var scratch [segmentSize + 1]Entry
	at := l.search(e.rank())
	entries := l.appendLive(scratch[:0], l.segments[at])
	entries = slices.Insert(entries, firstAtOrAfter(entries, e.rank()+1), *e)
	if len(entries) > segmentSize {
		second := new(segment)
		l.segments = slices.Insert(l.segments, at+1, second)
		l.fill(second, entries[segmentSize/2:])
		l.packIfPaged(at + 1)
		entries = entries[:segmentSize/2]
	}
	l.fill(l.segments[at], entries)
	l.packIfPaged(at)
}

// search returns the index of the first segment that can have the rank or a higher one.
func (l *rankList) search(rank uint64) int {
	all, i := l.segments, l.recent
	if i < len(all) && all[i].lastRank >= rank && (i == 0 || all[i-1].lastRank < rank) {
		return i
	}
	l.recent = sort.Search(len(all), func(i int) bool { return all[i].lastRank >= rank })
	return l.recent
}

func firstAtOrAfter(entries []Entry, rank uint64) int {
	// Most segments have consecutive ranks.
	if i := rank - entries[0].rank(); i < uint64(len(entries)) && entries[i].rank() == rank && (i == 0 || entries[i-1].rank() < rank) {
		return int(i)
	}
	return sort.Search(len(entries), func(i int) bool { return entries[i].rank() >= rank })
}

// slot is the place of an entry until the list changes.
type slot struct{ segment, index int }

// withRank yields the entries that have a rank. There are several only once Entry.Lag is at its maximum.
func (l *rankList) withRank(rank uint64, yield func(slot, *Entry) bool) {
	for at := l.search(rank); at < len(l.segments); at++ {
		s := l.segments[at]
		entries := l.view(s)
		for i := firstAtOrAfter(entries, rank); i < len(entries); i++ {
			if entries[i].rank() != rank || s.live>>i&1 == 1 && !yield(slot{at, i}, &entries[i]) {
				return
			}
		}
		if s.lastRank > rank {
			return
		}
	}
}

// find returns nil if the group has no entry with that rank.
func (l *rankList) find(rank, group uint64) (at slot, found *Entry) {
	l.withRank(rank, func(s slot, e *Entry) bool {
		if e.Group == group {
			at, found = s, e
		}
		return found == nil
	})
	return at, found
}

// first returns the entry with the lowest rank. The list must not be empty.
func (l *rankList) first() *Entry {
	s := l.segments[0]
	return &l.view(s)[bits.TrailingZeros64(s.live)]
}

func (l *rankList) remove(at slot) {
	s := l.segments[at.segment]
	s.live &^= 1 << at.index
	s.loaded &^= 1 << at.index
	if s.packed == nil {
		s.entries[at.index].Msg = nil // the slot must not keep the message alive
	}
	switch n := s.len(); {
	case n == 0:
		l.delete(at.segment)
	case at.segment > 0 && n+l.segments[at.segment-1].len() <= segmentSize/2:
		l.merge(at.segment - 1)
	case at.segment+1 < len(l.segments) && n+l.segments[at.segment+1].len() <= segmentSize/2:
		l.merge(at.segment)
	default:
		l.packIfPaged(at.segment)
	}
}

// merge moves the next segment's entries into the one at an index.
func (l *rankList) merge(at int) {
	var scratch [segmentSize / 2]Entry
	entries := l.appendLive(scratch[:0], l.segments[at])
	entries = l.appendLive(entries, l.segments[at+1])
	l.delete(at + 1)
	l.fill(l.segments[at], entries)
	l.packIfPaged(at)
}

func (l *rankList) delete(at int) {
	l.clear(l.segments[at])
	switch {
	case len(l.segments) == 1:
		*l = rankList{pagedTo: l.pagedTo}
	case at < len(l.segments)/2: // the usual case, near the front of a long list
		copy(l.segments[1:], l.segments[:at])
		l.segments[0] = nil
		l.segments = l.segments[1:]
	default:
		l.segments = slices.Delete(l.segments, at, at+1)
	}
}

// view returns the entries of a segment, including those that have left.
func (l *rankList) view(s *segment) []Entry {
	if s.packed == nil {
		return s.entries
	}
	if l.buffer == nil {
		l.buffer = new(segmentEntries)
	}
	if l.decoded != s {
		if _, _, err := DecodeBlock(l.buffer[:0], s.packed); err != nil {
			panic("BUG: queue: cannot unpack a segment")
		}
		l.decoded = s
	}
	return l.buffer[:bits.Len64(s.live)]
}

func (l *rankList) appendLive(dst []Entry, s *segment) []Entry {
	entries := l.view(s)
	for i := range setBits(s.live) {
		dst = append(dst, entries[i])
	}
	return dst
}

// fill replaces the content of a segment, which may be new. entries must not be a view.
func (l *rankList) fill(s *segment, entries []Entry) {
	l.clear(s)
	*s = segment{entries: spareEntries.Get().(*segmentEntries)[:0], minSeq: math.MaxUint64}
	for i := range entries {
		s.add(&entries[i])
	}
	l.memory += s.memory()
}

// clear frees the storage of a segment, and keeps its bounds.
func (l *rankList) clear(s *segment) {
	if s.entries != nil || s.packed != nil {
		l.memory -= s.memory()
	}
	if s.entries != nil {
		for i := range setBits(s.loaded) {
			s.entries[i].Msg = nil
		}
		spareEntries.Put((*segmentEntries)(s.entries[:segmentSize]))
	}
	if l.decoded == s {
		l.decoded = nil
	}
	s.entries, s.packed = nil, nil
}

func (l *rankList) packIfPaged(at int) {
	if s := l.segments[at]; s.loaded == 0 && s.packed == nil && at+1 < len(l.segments) {
		l.pack(s)
	}
}

// pack encodes the live entries of the segment's view. None may be loaded.
func (l *rankList) pack(s *segment) {
	var scratch segmentEntries
	var block [16 * segmentSize]byte
	entries := l.appendLive(scratch[:0], s)
	l.clear(s)
	s.packed = slices.Clone(AppendBlock(block[:0], entries))
	s.live = math.MaxUint64 >> (segmentSize - len(entries))
	l.memory += s.memory()
}

// after yields the entries with a higher rank, in order.
func (l *rankList) after(rank uint64) iter.Seq[*Entry] {
	return func(yield func(*Entry) bool) {
		for _, s := range l.segments[l.search(rank):] {
			entries := l.view(s)
			for i := range setBits(s.live) {
				if entries[i].rank() > rank && !yield(&entries[i]) {
					return
				}
			}
		}
	}
}

// evict calls visit for the entries in memory from a rank on, until that returns false. visit may page
// its entry out.
func (l *rankList) evict(from uint64, visit func(*Entry) bool) (finished bool) {
	finished = true
	for at := l.search(from); at < len(l.segments) && finished; at++ {
		s := l.segments[at]
		for i := range setBits(s.loaded) {
			e := &s.entries[i]
			finished = e.rank() < from || visit(e)
			if e.Msg == nil && e.Journaled {
				s.loaded &^= 1 << i
			}
			if !finished {
				break
			}
		}
		l.packIfPaged(at)
	}
	return finished
}

// appendExpired appends up to limit expired entries without removing them. It returns the soonest expiry
// of the others.
func (l *rankList) appendExpired(now int64, limit int, out *Effects) (soonest int64) {
	for _, s := range l.segments {
		if s.soonest != 0 && s.soonest <= now && limit > 0 {
			entries := l.view(s)
			s.soonest = 0
			for i := range setBits(s.live) {
				if e := &entries[i]; e.expired(now) && limit > 0 {
					out.Dead = append(out.Dead, Dead{*e, Expired})
					limit--
				} else {
					s.soonest = earliest(s.soonest, e.Expiry)
				}
			}
		}
		soonest = earliest(soonest, s.soonest)
	}
	return soonest
}

// match is Queue.Find for the list.
func (l *rankList) match(moves []Move, relocate bool) {
	for _, s := range l.segments {
		first, _ := slices.BinarySearchFunc(moves, s.minSeq, func(m Move, seq uint64) int { return cmp.Compare(m.Seq, seq) })
		if first == len(moves) || moves[first].Seq > s.maxSeq {
			continue
		}
		entries, found := l.view(s), false
		for i := range setBits(s.live) {
			found = Match(moves[first:], &entries[i], relocate) || found
		}
		if found && relocate && s.packed != nil {
			l.pack(s)
		}
	}
}

// pieces is Queue.Pieces for the list.
func (l *rankList) pieces(yield func(Piece) bool) bool {
	var scratch segmentEntries
	for _, s := range l.segments {
		if s.packed != nil && s.len() < blockLen(s.packed) { // only once, and not for each checkpoint
			l.pack(s)
		}
		p := Piece{Block: s.packed}
		if s.packed == nil {
			p.Entries = l.appendLive(scratch[:0], s)
		}
		if !yield(p) {
			return false
		}
	}
	return true
}
