// Package deadletters keeps the dead letters of one queue in the order in which the queue removed
// them.
//
// Any goroutine can remove a message, and none may forward it under the queue's lock. So the queue
// adds each dead letter to its Line under that lock, and the goroutine gets a Ticket. Whoever
// presents a ticket later forwards the oldest letters of the line, up to that of the ticket.
//
// Invariants:
//
//   - One letter of a line is forwarded at a time, under Line.Forwarding. A goroutine releases that
//     lock after each letter and never holds two, so a cycle of queues cannot deadlock.
//   - Nobody waits for a letter that cannot be forwarded yet. The line remembers the presented
//     tickets, and the goroutine that ends the wait serves them.
//   - A retained letter is older than every new one, so a retry precedes the new letters.
//   - A letter does not enter a queue that has refused an older, retained one. See Obstacles.
//
// The package has no clock and does no I/O. The queue's lock guards all state without another
// comment.
package deadletters

import (
	"iter"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/readahead"
	"github.com/firemq/firemq/broker/queue"
)

// Ticket stands for the new letters of a line up to one of them, and for all that are retried.
// The zero value asks for no further new letter.
type Ticket uint64

// Gate holds back the letters of a transaction until its record is in the journal. A crash could
// otherwise keep a dead letter and lose the transaction that caused it.
type Gate struct{ open atomic.Bool }

// Open releases the letters. Their tickets must be presented afterwards. g may be nil.
func (g *Gate) Open() {
	if g != nil {
		g.open.Store(true)
	}
}

type letter struct {
	queue.Dead
	gate *Gate // nil outside a transaction
}

// Line is the dead letters that have left a queue and wait to be forwarded. The zero value is
// empty.
type Line struct {
	// Forwarding is held from Head until the letter is in its targets, or retained. It is taken
	// before the topology lock and the locks of queues. Its holder never waits for the disk.
	Forwarding sync.Mutex
	Obstacles  Obstacles // guarded by Forwarding
	Retry      Retry

	Window  *readahead.Window // nil before the first read
	Reading bool              // a fetch has taken over the line until all presented tickets are served
	// AwaitsSpace is set while a letter that its queue cannot retain waits for disk space
	// elsewhere.
	AwaitsSpace atomic.Bool

	retried, fresh ring
	taken          Ticket // the number of new letters that have left the line
	presented      Ticket // the highest so far
}

// Add appends a letter. gate may be nil.
func (l *Line) Add(d *queue.Dead, gate *Gate) Ticket {
	if d.Entry.Death != 0 {
		l.retried.push(d, gate)
		return 0
	}
	l.fresh.push(d, gate)
	return l.taken + Ticket(l.fresh.n)
}

// Present makes the letters of a ticket due.
func (l *Line) Present(t Ticket) { l.presented = max(l.presented, t) }

// Due reports whether a presented ticket has not been served yet, or a retry has not ended.
func (l *Line) Due() bool { return l.taken < l.presented || l.retried.n > 0 || l.Retry.running }

// Head returns the next letter, or nil if none is due or its gate is closed. The result is valid
// until the line changes.
func (l *Line) Head() *queue.Dead {
	var head *letter
	switch {
	case l.retried.n > 0:
		head = l.retried.at(0)
	case l.taken < l.presented:
		head = l.fresh.at(0)
	default:
		return nil
	}
	if head.gate != nil && !head.gate.open.Load() {
		return nil
	}
	return &head.Dead
}

// Pop removes the letter that Head has returned.
func (l *Line) Pop() {
	if l.retried.n > 0 {
		l.retried.pop()
		l.Retry.attempted++
		return
	}
	l.fresh.pop()
	l.taken++
}

// Behind returns the last letter of a ticket if at least n new letters precede it, and otherwise
// nil.
func (l *Line) Behind(t Ticket, n int) *queue.Dead {
	if t <= l.taken+Ticket(n) {
		return nil
	}
	return &l.fresh.at(int(t - l.taken - 1)).Dead
}

// All yields the entries in order. l may be nil.
func (l *Line) All() iter.Seq[*queue.Entry] {
	return func(yield func(*queue.Entry) bool) {
		if l == nil {
			return
		}
		for _, r := range [...]*ring{&l.retried, &l.fresh} {
			for i := range r.n {
				if !yield(&r.at(i).Entry) {
					return
				}
			}
		}
	}
}

// maxUpcoming bounds the search in a line with few paged messages.
const maxUpcoming = 4096

// Upcoming yields the paged messages near the head.
func (l *Line) Upcoming(yield func(readahead.Ref) bool) {
	visited := 0
	for e := range l.All() {
		visited++
		if visited > maxUpcoming || e.Msg == nil && !yield(readahead.Ref{Pos: e.Pos, Size: e.Size}) {
			return
		}
	}
}

// Discard releases all letters when the broker stops. l may be nil.
func (l *Line) Discard() {
	if l == nil {
		return
	}
	for e := range l.All() {
		if e.Msg != nil {
			e.Msg.Release()
		}
	}
	l.taken += Ticket(l.fresh.n)
	l.retried = ring{}
	l.fresh = ring{}
}
