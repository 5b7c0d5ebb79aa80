package store

import (
	"cmp"
	"iter"
	"slices"

	"github.com/firemq/firemq/broker/queue"
)

// entrySet holds a queue's entries during replay, packed, because there may be many millions.
// Most arrive in ascending Seq and form one run. Copies and priorities start further runs.
type entrySet struct {
	runs     []*run
	unsorted []queue.Entry // from checkpoint blocks that are not in Seq order
}

const (
	maxUnsorted = 1 << 18 // entries sorted at a time: 16 MiB
	maxRuns     = 300     // above it, all runs are merged into one
)

// run is a list of blocks in ascending Seq. Only the last block may be unpacked.
type run struct {
	blocks []*block
	empty  int // blocks without live entries
}

type block struct {
	first, last uint64        // Seq
	packed      []byte        // nil while the block is open, and once it is empty
	open        []queue.Entry // nil once packed
	removed     [queue.BlockEntries / 64]uint64
	live        int
	bytes       int64 // of all bodies, removed ones included
	lost        bool  // some entries are in a missing segment
}

func bySeq(a, b queue.Entry) int { return cmp.Compare(a.Seq, b.Seq) }

func unpack(dst []queue.Entry, packed []byte) []queue.Entry {
	entries, _, err := queue.DecodeBlock(dst, packed)
	if err != nil {
		panic("BUG: store: cannot unpack a block that was already validated")
	}
	return entries
}

// blockCache keeps the last unpacked block, since consecutive records usually refer to it.
type blockCache struct {
	block   *block
	entries []queue.Entry
}

// all returns the entries of b, removed ones included.
func (c *blockCache) all(b *block) []queue.Entry {
	if b.packed == nil {
		return b.open
	}
	if c.block != b {
		c.block, c.entries = b, unpack(c.entries[:0], b.packed)
	}
	return c.entries
}

func (b *block) isLive(i int) bool { return b.removed[i/64]>>(i%64)&1 == 0 }

func (r *run) tail() *block {
	if len(r.blocks) == 0 {
		return &block{}
	}
	return r.blocks[len(r.blocks)-1]
}

func (r *run) addBlock(b *block) {
	previous := r.tail()
	if previous.open != nil && previous.live > 0 {
		previous.packed = slices.Clip(queue.AppendBlock(nil, previous.open))
	}
	previous.open = nil
	r.blocks = append(r.blocks, b)
}

// push appends ascending entries whose Seq exceeds all others in the run.
func (r *run) push(entries ...queue.Entry) {
	for _, e := range entries {
		b := r.tail()
		if b.open == nil || len(b.open) == queue.BlockEntries {
			b = &block{first: e.Seq, open: make([]queue.Entry, 0, queue.BlockEntries)}
			r.addBlock(b)
		}
		b.open = append(b.open, e)
		b.last, b.live, b.bytes = e.Seq, b.live+1, b.bytes+int64(e.Size)
	}
}

// runFor returns the run that ends closest before seq, or a new one.
func (s *entrySet) runFor(seq uint64) (best *run) {
	for _, r := range s.runs {
		if last := r.tail().last; last < seq && (best == nil || last > best.tail().last) {
			best = r
		}
	}
	if best != nil {
		return best
	}
	if len(s.runs) >= maxRuns {
		merged := new(run)
		for e := range s.all() {
			merged.push(e)
		}
		s.runs = []*run{merged}
	}
	s.runs = append(s.runs, new(run))
	return s.runs[len(s.runs)-1]
}

func (s *entrySet) flushUnsorted() {
	if len(s.unsorted) > 0 {
		slices.SortFunc(s.unsorted, bySeq)
		s.runFor(s.unsorted[0].Seq).push(s.unsorted...)
		s.unsorted = s.unsorted[:0]
	}
}

// removeIf removes the live entries from first to last for which remove returns true.
func (s *entrySet) removeIf(first, last uint64, cache *blockCache, remove func(*queue.Entry) bool) {
	for _, r := range s.runs {
		k, _ := slices.BinarySearchFunc(r.blocks, first, func(b *block, seq uint64) int { return cmp.Compare(b.last, seq) })
		for ; k < len(r.blocks) && r.blocks[k].first <= last; k++ {
			b := r.blocks[k]
			entries := cache.all(b)
			for i := range entries {
				if e := &entries[i]; first <= e.Seq && e.Seq <= last && b.isLive(i) && remove(e) {
					b.removed[i/64] |= 1 << (i % 64)
					if b.live--; b.live == 0 {
						b.packed = nil
						r.empty++
					}
				}
			}
		}
		if r.empty > 64 && r.empty > len(r.blocks)/2 {
			tail := r.tail()
			r.blocks, r.empty = slices.DeleteFunc(r.blocks, func(b *block) bool { return b.live == 0 && b != tail }), 0
		}
	}
}

// cursor walks the live entries of a run.
type cursor struct {
	blocks []*block
	next   int // index in blocks[0]
	cache  blockCache
	entry  *queue.Entry
}

func (c *cursor) advance() bool {
	for ; len(c.blocks) > 0; c.blocks, c.next = c.blocks[1:], 0 {
		for entries := c.cache.all(c.blocks[0]); c.next < len(entries); {
			if c.next++; c.blocks[0].isLive(c.next - 1) {
				c.entry = &entries[c.next-1]
				return true
			}
		}
	}
	return false
}

// all yields the live entries in ascending Seq.
func (s *entrySet) all() iter.Seq[queue.Entry] {
	return func(yield func(queue.Entry) bool) {
		var cursors []*cursor
		for _, r := range s.runs {
			if c := (&cursor{blocks: r.blocks}); c.advance() {
				cursors = append(cursors, c)
			}
		}
		for len(cursors) > 0 {
			low := 0
			for i, c := range cursors {
				if c.entry.Seq < cursors[low].entry.Seq {
					low = i
				}
			}
			if !yield(*cursors[low].entry) {
				return
			}
			if !cursors[low].advance() {
				cursors = slices.Delete(cursors, low, low+1)
			}
		}
	}
}
