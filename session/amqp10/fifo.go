package amqp10

import "slices"

// keptItems is the largest capacity that an empty fifo keeps.
const keptItems = 8192

// fifo is a queue that reuses its memory.
type fifo[T any] struct {
	buf  []T
	head int
}

func (q *fifo[T]) len() int { return len(q.buf) - q.head }

// items returns the content, oldest first, valid until the next change.
func (q *fifo[T]) items() []T { return q.buf[q.head:] }

func (q *fifo[T]) push(item T) {
	if len(q.buf) == cap(q.buf) && q.head > 0 && q.head >= len(q.buf)/2 {
		q.buf, q.head = slices.Delete(q.buf, 0, q.head), 0
	}
	q.buf = append(q.buf, item)
}

func (q *fifo[T]) pop() (item T) {
	item, q.buf[q.head] = q.buf[q.head], item
	q.head++
	q.resetIfEmpty()
	return item
}

// deleteFunc calls remove once for each item.
func (q *fifo[T]) deleteFunc(remove func(T) bool) {
	q.buf = q.buf[:q.head+len(slices.DeleteFunc(q.items(), remove))]
	q.resetIfEmpty()
}

func (q *fifo[T]) resetIfEmpty() {
	if q.len() > 0 {
		return
	}
	if q.buf, q.head = q.buf[:0], 0; cap(q.buf) > keptItems {
		q.buf = nil
	}
}
