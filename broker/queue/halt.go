package queue

// Halt stops or resumes the deliveries to all consumers, including later ones. Unlike with Pause, the
// consumers count as full, so limits and expiry apply as in a queue without any. Call Dispatch
// afterwards.
func (q *Queue) Halt(halted bool) {
	cs := &q.consumers
	cs.halted = halted
	for c := range cs.all() {
		if halted && c.state == taking {
			cs.retire(c, full)
		}
		cs.admit(c)
	}
	q.checkNow()
}
