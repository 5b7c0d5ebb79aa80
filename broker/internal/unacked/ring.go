package unacked

import (
	"slices"
	"sync"

	"github.com/firemq/firemq/broker/queue"
)

// Slot is one delivery that awaits its settlement.
type Slot[Q, C any] struct {
	Tag      uint64
	Queue    *Q // nil in a hole
	Consumer *C // nil for a get
	Entry    queue.Entry
	At       int64 // monotonic ms of the delivery
}

const (
	blockSlots = 64
	keptBlocks = 1   // blocks that an idle ring keeps
	keptIndex  = 256 // max capacity of Ring.blocks that an idle ring keeps
)

// spareBlocks holds empty blocks, so that a channel does not keep those of its largest burst.
var spareBlocks sync.Pool

// Ring holds deliveries in tag order. Tags are mostly consecutive, so a subtraction usually finds a
// tag's index. The zero value is empty. Every change except Clear invalidates indexes.
type Ring[Q, C any] struct {
	blocks []*[blockSlots]Slot[Q, C] // nil before first
	first  int                       // the block of the oldest slot
	head   int                       // the oldest slot's index in its block
	n      int                       // slots in use, including holes
	live   int                       // unsettled deliveries
	paged  uint64                    // no slot up to this tag has its body in memory
}

// Len returns the number of unsettled deliveries.
func (r *Ring[Q, C]) Len() int { return r.live }

// End returns the index after the last slot. It exceeds Len by the number of holes.
func (r *Ring[Q, C]) End() int { return r.n }

// Cap returns the number of slots for which the ring has memory.
func (r *Ring[Q, C]) Cap() int { return (len(r.blocks) - r.first) * blockSlots }

// At returns slot i, which may be a hole.
func (r *Ring[Q, C]) At(i int) *Slot[Q, C] {
	i += r.head
	return &r.blocks[r.first+i/blockSlots][i%blockSlots]
}

// Push adds a delivery. Its tag must not be lower than any tag in the ring.
func (r *Ring[Q, C]) Push(tag uint64, q *Q, c *C, e *queue.Entry, at int64) {
	if r.head+r.n == r.Cap() {
		r.extend()
	}
	s := r.At(r.n)
	s.Tag, s.Queue, s.Consumer, s.Entry, s.At = tag, q, c, *e, at
	r.n++
	r.live++
}

// Find returns the index of an unsettled delivery, or -1.
func (r *Ring[Q, C]) Find(tag uint64) int {
	if r.n == 0 {
		return -1
	}
	first := r.At(0).Tag
	if tag < first {
		return -1
	}
	if i := tag - first; i < uint64(r.n) && r.At(int(i)).Tag == tag {
		if r.At(int(i)).Queue == nil {
			return -1
		}
		return int(i)
	}
	i := r.From(tag)
	if i == r.n || r.At(i).Tag != tag || r.At(i).Queue == nil {
		return -1
	}
	return i
}

// From returns the index of the first slot with that tag or a later one, or End.
func (r *Ring[Q, C]) From(tag uint64) int {
	lo, hi := 0, r.n
	for lo < hi {
		mid := int(uint(lo+hi) / 2)
		if r.At(mid).Tag < tag {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// FirstInMemory returns the index of the first slot that has its body, or End. It does not scan the
// same paged slots again.
func (r *Ring[Q, C]) FirstInMemory() int {
	i := r.From(r.paged + 1)
	for ; i < r.n && r.At(i).Entry.Msg == nil; i++ {
		r.paged = r.At(i).Tag
	}
	return i
}

// Take removes and returns the delivery at index i.
func (r *Ring[Q, C]) Take(i int) Slot[Q, C] {
	s := r.At(i)
	taken := *s
	r.Clear(s)
	r.Trim()
	return taken
}

// Clear turns an unsettled slot of r into a hole. Call Trim after the last Clear.
func (r *Ring[Q, C]) Clear(s *Slot[Q, C]) {
	*s = Slot[Q, C]{Tag: s.Tag}
	r.live--
}

// Trim drops the holes at the front. An empty ring also releases the memory of a burst.
func (r *Ring[Q, C]) Trim() {
	if r.live > 0 {
		for r.At(0).Queue == nil {
			r.dropHole()
		}
		return
	}
	r.head, r.n = 0, 0
	for ; len(r.blocks)-r.first > keptBlocks; r.first++ {
		spareBlocks.Put(r.blocks[r.first])
		r.blocks[r.first] = nil
	}
	if cap(r.blocks) > keptIndex {
		*r = Ring[Q, C]{}
	}
}

// Pop removes and returns the oldest delivery. The ring must not be empty.
func (r *Ring[Q, C]) Pop() Slot[Q, C] { return r.Take(0) }

// TakeAll moves all slots to a new ring.
func (r *Ring[Q, C]) TakeAll() Ring[Q, C] {
	all := *r
	*r = Ring[Q, C]{}
	return all
}

// Cut moves the slots before index n to a new ring. It copies only the block that it splits.
func (r *Ring[Q, C]) Cut(n int) Ring[Q, C] {
	if n == r.n {
		return r.TakeAll()
	}
	var live int
	if n <= r.n/2 { // scan the smaller part
		live = r.countLive(0, n)
	} else {
		live = r.live - r.countLive(n, r.n)
	}
	blocks := r.blocks[r.first:]
	block, offset := (r.head+n)/blockSlots, (r.head+n)%blockSlots
	front := Ring[Q, C]{blocks: slices.Clone(blocks[:block]), head: r.head, n: n, live: live}
	*r = Ring[Q, C]{blocks: slices.Clone(blocks[block:]), head: offset, n: r.n - n, live: r.live - live}
	if offset > 0 {
		last := new([blockSlots]Slot[Q, C])
		copy(last[:offset], blocks[block][:offset])
		clear(blocks[block][:offset])
		front.blocks = append(front.blocks, last)
	}
	front.Trim()
	r.Trim()
	return front
}

func (r *Ring[Q, C]) countLive(from, to int) (live int) {
	for i := from; i < to; i++ {
		if r.At(i).Queue != nil {
			live++
		}
	}
	return live
}

// extend frees or adds at least one slot.
func (r *Ring[Q, C]) extend() {
	if r.n >= blockSlots && r.live <= r.n/2 {
		r.compact()
		return
	}
	block, ok := spareBlocks.Get().(*[blockSlots]Slot[Q, C])
	if !ok {
		block = new([blockSlots]Slot[Q, C])
	}
	r.appendBlock(block)
}

// compact removes all holes. Otherwise one old delivery would make the ring grow forever.
func (r *Ring[Q, C]) compact() {
	n := 0
	for i := range r.n {
		s := r.At(i)
		if s.Queue == nil {
			continue
		}
		if n < i {
			*r.At(n) = *s
			*s = Slot[Q, C]{}
		}
		n++
	}
	r.n = n
}

func (r *Ring[Q, C]) appendBlock(block *[blockSlots]Slot[Q, C]) {
	if len(r.blocks) == cap(r.blocks) && r.first > len(r.blocks)/2 {
		n := copy(r.blocks, r.blocks[r.first:])
		clear(r.blocks[n:])
		r.blocks, r.first = r.blocks[:n], 0
	}
	r.blocks = append(r.blocks, block)
}

// dropHole removes the oldest slot, which is a hole, and recycles its block if that is now empty.
func (r *Ring[Q, C]) dropHole() {
	r.n--
	r.head++
	if r.head < blockSlots {
		return
	}
	block := r.blocks[r.first]
	r.blocks[r.first] = nil
	r.first++
	r.head = 0
	if r.Cap() < keptBlocks*blockSlots {
		r.appendBlock(block)
	} else {
		spareBlocks.Put(block)
	}
}
