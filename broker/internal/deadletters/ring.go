package deadletters

import (
	"sync"

	"github.com/firemq/firemq/broker/queue"
)

// ring is a FIFO that borrows its buffer while it has letters, so an idle queue keeps none.
type ring struct {
	buffer   *buffer // nil while n is 0
	first, n int
}

type buffer struct {
	slots []letter // their number is a power of two
}

const (
	minSlots = 4
	// maxPooledSlots covers the letters of an ordinary turn. A larger buffer is left to the
	// collector.
	maxPooledSlots = 16 << 10
)

var buffers = sync.Pool{New: func() any { return &buffer{make([]letter, minSlots)} }}

func (r *ring) at(i int) *letter {
	slots := r.buffer.slots
	return &slots[(r.first+i)&(len(slots)-1)]
}

func (r *ring) push(d *queue.Dead, gate *Gate) {
	if r.buffer == nil {
		r.buffer = buffers.Get().(*buffer)
	}
	if r.n == len(r.buffer.slots) {
		r.grow()
	}
	*r.at(r.n) = letter{*d, gate}
	r.n++
}

func (r *ring) grow() {
	old := r.buffer.slots
	slots := make([]letter, 2*len(old))
	n := copy(slots, old[r.first:])
	copy(slots[n:], old[:r.first])
	r.buffer.slots = slots
	r.first = 0
}

func (r *ring) pop() {
	*r.at(0) = letter{}
	r.first = (r.first + 1) & (len(r.buffer.slots) - 1)
	r.n--
	if r.n > 0 {
		return
	}
	if len(r.buffer.slots) <= maxPooledSlots {
		buffers.Put(r.buffer)
	}
	*r = ring{}
}
