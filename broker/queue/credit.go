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
