package compact

import (
	"hash/maphash"
	"math"
	"math/bits"
	"unsafe"
)

const (
	slotBytes = int(unsafe.Sizeof(slot{}))
	// A table is full when this many of 8 slots are used. Linear probing then needs about 30 steps
	// to find that a key is absent.
	usedOfEight = 7
	minSlots    = 16
)

// keyTable maps keys to their newest offsets, in a fixed amount of memory without pointers.
//
// It compares 128-bit hashes, whose seeds are random for each table and never leave the process. The
// probability that any of a billion messages is taken for one of six million others is below 2^-75.
type keyTable struct {
	seeds [2]maphash.Seed
	base  uint64 // the lowest offset
	slots []slot
	room  int    // further keys
	free  func() // ends the use of the table
}

type slot struct {
	hash   [4]uint32
	offset uint32 // 1 + the distance from keyTable.base; 0: the slot is free
}

// newKeyTable returns a table for up to n messages from the offset base on, of at most limit bytes.
func newKeyTable(base, n uint64, limit int64) *keyTable {
	size := max(min(2*min(n, math.MaxUint32), uint64(limit)/uint64(slotBytes)), minSlots)
	slots, free := allocate(int(size))
	return &keyTable{
		seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
		base:  base, slots: slots, free: free, room: int(size * usedOfEight / 8),
	}
}

// find returns the slot of a key, or else the free slot that it would get.
func (t *keyTable) find(key []byte) (*slot, [4]uint32) {
	a, b := maphash.Bytes(t.seeds[0], key), maphash.Bytes(t.seeds[1], key)
	hash := [4]uint32{uint32(a), uint32(a >> 32), uint32(b), uint32(b >> 32)}
	i, _ := bits.Mul64(a, uint64(len(t.slots)))
	for t.slots[i].offset != 0 && t.slots[i].hash != hash {
		i++
		if i == uint64(len(t.slots)) {
			i = 0
		}
	}
	return &t.slots[i], hash
}

// put records a message, unless the table has no room for it. Offsets must rise from call to call.
func (t *keyTable) put(key []byte, offset uint64) bool {
	s, hash := t.find(key)
	if offset-t.base >= math.MaxUint32 || s.offset == 0 && t.room == 0 {
		return false
	}
	if s.offset == 0 {
		t.room--
	}
	*s = slot{hash, uint32(offset-t.base) + 1}
	return true
}

// supersedes reports whether the table has a later message with the key.
func (t *keyTable) supersedes(key []byte, offset uint64) bool {
	s, _ := t.find(key)
	return s.offset != 0 && t.base+uint64(s.offset-1) > offset
}

// offsetSet is a set of the offsets of one chunk.
type offsetSet struct {
	first uint64
	words []uint64
	size  int
}

func (s *offsetSet) reset(first uint64) { s.first, s.words, s.size = first, s.words[:0], 0 }

func (s *offsetSet) add(offset uint64) {
	i := offset - s.first
	for uint64(len(s.words)) <= i/64 {
		s.words = append(s.words, 0)
	}
	s.words[i/64] |= 1 << (i % 64)
	s.size++
}

// Count implements transcode.Removed.
func (s *offsetSet) Count(first, end uint64) (n int) {
	for i := first - s.first; i < min(end-s.first, 64*uint64(len(s.words))); i++ {
		n += int(s.words[i/64] >> (i % 64) & 1)
	}
	return n
}
