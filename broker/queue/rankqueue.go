package queue

import (
	"encoding/binary"
	"slices"
	"unsafe"
)

// rankQueue is a priority queue of ranks. It takes one to three bytes for each rank that arrives in
// ascending order, which nearly all do.
type rankQueue struct {
	steps      []byte // uvarints: the distance of each ascending rank from the previous one
	read       int    // steps before this index have left
	base, last uint64 // the ranks before the first step and after the last one

	unordered []uint64 // the other ranks, in descending order
}

// keptSteps is the capacity of rankQueue.steps that is not worth freeing.
const keptSteps = 64

func (r *rankQueue) memory() int64 {
	if r == nil {
		return 0
	}
	return int64(unsafe.Sizeof(*r)) + int64(cap(r.steps)) + 8*int64(cap(r.unordered))
}

func (r *rankQueue) push(rank uint64) {
	if r.read == len(r.steps) {
		r.base, r.last = rank, rank
	}
	if rank >= r.last {
		r.steps = binary.AppendUvarint(r.steps, rank-r.last)
		r.last = rank
		return
	}
	// A returned message is older than the waiting ones, so its place is near the end.
	i, _ := slices.BinarySearchFunc(r.unordered, rank, func(have, want uint64) int { return int(int64(want - have)) })
	r.unordered = slices.Insert(r.unordered, i, rank)
}

// next returns the lowest rank, or false if there is none.
func (r *rankQueue) next() (rank uint64, ok bool) {
	step, size := binary.Uvarint(r.steps[r.read:])
	if n := len(r.unordered); n > 0 && (size == 0 || r.unordered[n-1] < r.base+step) {
		rank, r.unordered = r.unordered[n-1], r.unordered[:n-1]
		return rank, true
	}
	r.base += step
	r.read += size
	return r.base, size > 0
}

// pop is next, and frees the memory of the ranks that have left. A copy of r can only use next.
func (r *rankQueue) pop() uint64 {
	rank, _ := r.next()
	if rest := r.steps[r.read:]; len(rest) <= r.read/2 {
		if cap(r.steps) > max(keptSteps, 8*len(rest)) {
			r.steps = nil
		}
		r.steps = append(r.steps[:0], rest...)
		r.read = 0
	}
	if len(r.unordered) == 0 && cap(r.unordered) > keptSteps/8 {
		r.unordered = nil
	}
	return rank
}
