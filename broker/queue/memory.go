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

// IndexMemory is how many bytes the places of the ready and delayed messages take: what holds them, not the messages.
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

// PageOut drops committed messages from memory, keeping their places: their entries come out
// with Msg nil and Pos set. The first ones up to keep bytes stay, those behind them go; requeued
// ones stay too (an owner who has no room for them requeues the entry with Msg nil and Pos set). Of
// those that were delayed, and of those that still are, half as many bytes stay.
// It looks at limit messages at most, never twice at the same, and says whether there are more:
// a call costs nothing when nothing was committed since the last one.
//
// The messages go to out with the reference that the queue had. While Resident is above its bound
// the owner calls this after publishes; it feels the bound as reads from the journal.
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
