package queue

// SetPrefetch changes the limit of a running consumer that is neither NoAck nor Credited. A consumer
// that holds more than the new limit receives nothing until it is below it. Call Dispatch afterwards.
func (q *Queue) SetPrefetch(c *Consumer, n uint32) {
	room := uint64(unlimited)
	if n > 0 {
		room = uint64(n) - min(uint64(n), c.inflight)
	}
	if c.state == taking {
		q.consumers.retire(c, full)
	}
	c.Prefetch, c.room = n, room
	q.consumers.admit(c)
	q.checkNow()
}

// Unacked returns the number of the consumer's unsettled deliveries.
func (c *Consumer) Unacked() int { return int(c.inflight) }

// Allowance returns the number of further deliveries that the consumer's prefetch or credit allows.
func (c *Consumer) Allowance() uint64 { return c.room }
