package broker

import "math/rand/v2"

// incarnation distinguishes a stream from earlier ones of its name, and is 0 for other queues. It
// has at most 53 bits, so every client language can represent it.
func (q *Queue) incarnation() uint64 {
	if q.stream == nil {
		return 0
	}
	if q.b.store.Durable() {
		return q.id
	}
	// Without a data directory, a counter would repeat after a restart.
	q.stream.randomID.CompareAndSwap(0, 1+rand.Uint64N(1<<52))
	return q.stream.randomID.Load()
}

// StreamID is the value of ConsumeArgs.StreamID for resuming this consumer. It is 0 for a queue.
func (c *Consumer) StreamID() uint64 {
	if c.q.cursor == nil {
		return 0
	}
	return c.q.cursor.source.incarnation()
}
