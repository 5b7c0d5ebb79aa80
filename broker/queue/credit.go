package queue

// SetCredit replaces the credit of a Credited consumer.
func (q *Queue) SetCredit(c *Consumer, n uint64) {
	if n >= c.room {
		q.Grant(c, n-c.room)
		return
	}
	if n == 0 && c.state == taking {
		q.consumers.retire(c, full)
	}
	c.room = n
	q.checkNow()
}

// Credit returns the deliveries that a consumer's credit or prefetch still allows.
func (q *Queue) Credit(c *Consumer) uint64 { return c.room }
