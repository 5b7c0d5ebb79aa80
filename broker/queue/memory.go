package queue

import (
	"unsafe"

	"github.com/firemq/firemq/broker/message"
)

// Resident is about the memory, in bytes, of the ready and delayed messages that the journal holds too.
func (q *Queue) Resident() int64 {
	n := q.ready.resident
	if q.delays != nil {
		n += q.delays.resident()
	}
	if q.retains {
		n += q.retained.resident
	}
	return n
}

// IndexMemory returns the bytes of the entries of ready and delayed messages, without the messages.
func (q *Queue) IndexMemory() (n int64) {
	if q.ready.groups != nil {
		n = q.ready.groups.memory()
	}
	for l := range q.ready.each() {
		for f := range l.fifos() {
			n += f.memory
		}
		n += int64(cap(l.back)) * int64(unsafe.Sizeof(Entry{}))
	}
	for d := range q.delays.parts {
		n += d.memory()
	}
	if q.retained != nil {
		n += q.retained.plain.ripe.memory
	}
	return n
}

// PageOut drops committed messages from memory. Their entries stay, with Msg nil and Pos set. The first
// keep bytes stay in memory, or half of that for delayed messages. Requeued messages also stay, unless
// the owner requeues a paged entry. One call examines up to limit messages, and reports whether there
// are more. It examines no message twice.
//
// The messages go to out with the queue's reference. The owner calls PageOut after publishes while
// Resident is above its bound.
func (q *Queue) PageOut(keep int64, committed uint64, limit int, out *[]*message.Message) (more bool) {
	if q.delays != nil {
		q.delays.settle(committed, limit)
		more = q.delays.pageOut(keep/2, limit, out)
	}
	if q.retained != nil {
		more = q.retained.pageOut(0, committed, limit, out) || more
	}
	more = q.ready.pageOut(keep, committed, limit, out) || more
	q.checkNow()
	return more
}
