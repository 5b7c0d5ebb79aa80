package trash

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"unsafe"

	"github.com/firemq/firemq/broker/queue"
)

// Item is one message in the trash.
type Item struct {
	Seq, Pos uint64
	Size     uint32 // of the body
	At       uint32 // Unix time of the removal, in seconds
}

// Entry returns the item as a paged entry of its queue.
func (it Item) Entry() queue.Entry {
	return queue.Entry{Seq: it.Seq, Pos: it.Pos, Size: it.Size, Journaled: true}
}

func bySeq(a, b Item) int { return cmp.Compare(a.Seq, b.Seq) }

const blockItems = queue.BlockEntries

// block has up to blockItems items in ascending Seq. They are packed like a queue's entries, so that
// a checkpoint can store them unchanged. Item.At takes the place of the expiry.
type block struct {
	packed      []byte
	first, last uint64 // Seq
	at          uint32 // of all items if one Mark covers them; otherwise 0
}

func newBlock(items []Item) block {
	var entries [blockItems]queue.Entry
	b := block{first: items[0].Seq, last: items[len(items)-1].Seq, at: items[0].At}
	for i, it := range items {
		e := &entries[i]
		e.Seq, e.Pos, e.Size, e.Expiry = it.Seq, it.Pos, it.Size, int64(it.At)
		if it.At != b.at || it.Seq != b.first+uint64(i) {
			b.at = 0
		}
	}
	var scratch [8 * blockItems]byte
	b.packed = append([]byte(nil), queue.AppendBlock(scratch[:0], entries[:len(items)])...)
	return b
}

func (b *block) appendItems(dst []Item) []Item {
	var scratch [blockItems]queue.Entry
	entries, _, err := queue.DecodeBlock(scratch[:0], b.packed)
	if err != nil {
		panic("BUG: trash: cannot unpack a block")
	}
	for i := range entries {
		e := &entries[i]
		dst = append(dst, Item{e.Seq, e.Pos, e.Size, uint32(e.Expiry)})
	}
	return dst
}

func (b *block) memory() int64 { return int64(unsafe.Sizeof(*b)) + int64(cap(b.packed)) }

// run is a list of ascending blocks that do not overlap. It is never empty.
type run []block

// search returns the index of the first block that reaches seq.
func (r run) search(seq uint64) int {
	return sort.Search(len(r), func(i int) bool { return r[i].last >= seq })
}

// itemSet keeps items searchable by Seq. Most arrive in that order and form one run. Priorities,
// delays and several consumers make further runs, of which the short ones are merged.
type itemSet struct {
	runs   []run
	tail   []Item // not packed yet, in any order
	packed int64  // the memory of all blocks
}

const (
	mergeRuns = 16
	// maxMergedRun is the longest run that is merged, in blocks. It bounds the time of one call.
	maxMergedRun = 32
)

func (s *itemSet) memory() int64 { return s.packed + int64(cap(s.tail))*int64(unsafe.Sizeof(Item{})) }

func (s *itemSet) add(it Item) {
	s.tail = append(s.tail, it)
	if len(s.tail) == blockItems {
		s.packTail()
	}
}

// hasRoom reports whether add would only append to the tail, without changing the memory.
func (s *itemSet) hasRoom() bool { return len(s.tail) < min(cap(s.tail), blockItems-1) }

// sortItems is several times faster than slices.SortFunc for items that are in order, as most are.
func sortItems(items []Item) {
	for i := 1; i < len(items); i++ {
		if items[i].Seq < items[i-1].Seq {
			slices.SortFunc(items, bySeq)
			return
		}
	}
}

func (s *itemSet) packTail() {
	if len(s.tail) == 0 {
		return
	}
	sortItems(s.tail)
	b := newBlock(s.tail)
	s.tail = s.tail[:0]
	s.packed += b.memory()
	for i, r := range s.runs {
		if r[len(r)-1].last < b.first {
			s.runs[i] = append(r, b)
			return
		}
	}
	s.runs = append(s.runs, run{b})
	s.merge(1, mergeRuns/2)
	s.merge(mergeRuns/2+1, maxMergedRun)
}

// merge joins the runs whose lengths are within the bounds, if there are many.
func (s *itemSet) merge(shortest, longest int) {
	matches := func(r run) bool { return shortest <= len(r) && len(r) <= longest }
	runs, blocks := 0, 0
	for _, r := range s.runs {
		if matches(r) {
			runs++
			blocks += len(r)
		}
	}
	if runs < mergeRuns {
		return
	}
	items := make([]Item, 0, blocks*blockItems)
	for _, r := range s.runs {
		for i := 0; i < len(r) && matches(r); i++ {
			items = r[i].appendItems(items)
			s.packed -= r[i].memory()
		}
	}
	slices.SortFunc(items, bySeq)
	merged := make(run, 0, blocks)
	for part := range slices.Chunk(items, blockItems) {
		b := newBlock(part)
		merged = append(merged, b)
		s.packed += b.memory()
	}
	s.runs = append(slices.DeleteFunc(s.runs, matches), merged)
}

// stepEnd returns a Seq such that the items from first up to it are in at most one block of each run.
// It returns math.MaxUint64 if there are no such items.
func (s *itemSet) stepEnd(first uint64) uint64 {
	end := uint64(math.MaxUint64)
	if len(s.tail) > 0 {
		if last := slices.MaxFunc(s.tail, bySeq).Seq; last >= first {
			end = last
		}
	}
	for _, r := range s.runs {
		if i := r.search(first); i < len(r) {
			end = min(end, r[i].last)
		}
	}
	return end
}

// selector returns the lowest selected Seq that is at least seq, or math.MaxUint64.
type selector func(seq uint64) uint64

func between(first, last uint64) selector {
	return func(seq uint64) uint64 {
		if seq > last {
			return math.MaxUint64
		}
		return max(seq, first)
	}
}

// listed selects n ascending sequence numbers.
func listed(n int, at func(i int) uint64) selector {
	return func(seq uint64) uint64 {
		i := sort.Search(n, func(i int) bool { return at(i) >= seq })
		if i == n {
			return math.MaxUint64
		}
		return at(i)
	}
}

// editor returns the new position of an item, or removed.
type editor func(Item) (pos uint64)

// removed is not a journal position.
const removed = 0

// edit calls f for the selected items. It unpacks only the blocks whose range has one.
func (s *itemSet) edit(next selector, f editor) {
	for i, r := range s.runs {
		s.runs[i] = s.editRun(r, next, f)
	}
	s.runs = slices.DeleteFunc(s.runs, func(r run) bool { return len(r) == 0 })
	s.tail, _ = editItems(s.tail, next, f)
}

func (s *itemSet) editRun(r run, next selector, f editor) run {
	var scratch [blockItems]Item
	for seq := next(0); ; {
		i := r.search(seq)
		if i == len(r) {
			return r
		}
		b := r[i]
		if seq < b.first {
			seq = next(b.first)
			continue
		}
		seq = next(b.last + 1)
		items, changed := editItems(b.appendItems(scratch[:0]), next, f)
		if !changed {
			continue
		}
		s.packed -= b.memory()
		switch {
		case len(items) > 0:
			r[i] = newBlock(items)
			s.packed += r[i].memory()
		case i == 0: // the usual case needs no copy
			r[0] = block{}
			r = r[1:]
		default:
			r = slices.Delete(r, i, i+1)
		}
	}
}

func editItems(items []Item, next selector, f editor) (_ []Item, changed bool) {
	kept := items[:0]
	for _, it := range items {
		if next(it.Seq) == it.Seq {
			pos := f(it)
			changed = changed || pos != it.Pos
			it.Pos = pos
		}
		if it.Pos != removed {
			kept = append(kept, it)
		}
	}
	return kept, changed
}

// blocks returns a copy of all blocks, and one for the tail.
func (s *itemSet) blocks() []block {
	all := slices.Concat(s.runs...)
	if len(s.tail) > 0 {
		sortItems(s.tail)
		all = append(all, newBlock(s.tail))
	}
	return all
}
