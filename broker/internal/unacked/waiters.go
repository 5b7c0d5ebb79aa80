package unacked

import "sync/atomic"

// Waiters is a FIFO of the consumers that a channel's limit has blocked. The channel wakes them
// only while it has capacity, so a settlement does not visit the others. A consumer that is blocked
// again goes to the back, which keeps the shares fair. The zero value is empty.
type Waiters[C any] struct {
	first, last *Waiter[C]
	n           atomic.Int32
}

// Waiter is a consumer's node in Waiters. It is a field of the consumer, so waiting allocates
// nothing.
type Waiter[C any] struct {
	prev, next *Waiter[C]
	consumer   *C // nil unless it waits
}

// Len returns the number of waiting consumers. It needs no lock.
func (l *Waiters[C]) Len() int { return int(l.n.Load()) }

// Push appends a consumer with its node. A consumer that already waits keeps its position.
func (l *Waiters[C]) Push(c *C, w *Waiter[C]) {
	if w.consumer != nil {
		return
	}
	*w = Waiter[C]{prev: l.last, consumer: c}
	if l.last == nil {
		l.first = w
	} else {
		l.last.next = w
	}
	l.last = w
	l.n.Add(1)
}

// Pop removes and returns the first consumer, or nil.
func (l *Waiters[C]) Pop() *C {
	if l.first == nil {
		return nil
	}
	c := l.first.consumer
	l.Remove(l.first)
	return c
}

// Remove removes a consumer's node if it waits.
func (l *Waiters[C]) Remove(w *Waiter[C]) {
	if w.consumer == nil {
		return
	}
	if w.prev == nil {
		l.first = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		l.last = w.prev
	} else {
		w.next.prev = w.prev
	}
	*w = Waiter[C]{}
	l.n.Add(-1)
}
