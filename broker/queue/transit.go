package queue

// arrives reports whether a message of the group is in transit if it becomes ready now.
func (q *Queue) arrives(group uint64) bool {
	return q.consumers.takers > 0 && (q.ready.n == 0 || q.transit) && (group == 0 && !q.throttled || q.admits(group))
}

func (q *Queue) admits(group uint64) bool {
	return q.allowance() > 0 && (group == 0 || q.ready.groups.admits(group))
}

// strands removes an expired e that arrives behind messages in transit, if no consumer has room for it.
// It would otherwise become the head of an empty queue and expire there.
func (q *Queue) strands(e *Entry, now int64, out *Effects) bool {
	n := uint64(q.ready.n)
	if !q.expired(e, now) || q.haveRoom(n+1) || !q.haveRoom(n) {
		return false
	}
	reason, _ := q.doom(e, now)
	out.Dead = append(out.Dead, Dead{Entry: *e, Reason: reason})
	if q.stranded = n > 0; !q.stranded {
		q.consumers.passOver()
	}
	return true
}

// fleets removes e, which is not in transit, if it has expired on arrival and need not wait for the
// head of the queue. See Config.Fleeting and Config.ExpireAnywhere.
func (q *Queue) fleets(e *Entry, now int64, out *Effects) bool {
	skipsQueue := q.cfg.Fleeting || q.cfg.ExpireAnywhere && q.ready.n > 0
	if !skipsQueue || !q.expired(e, now) {
		return false
	}
	q.offer()
	out.Dead = append(out.Dead, Dead{Entry: *e, Reason: Expired})
	return true
}

// offer ends the turn of every consumer if none has room. An arriving message has that effect even if it
// is removed at once.
func (q *Queue) offer() {
	if q.consumers.turns > 0 && q.consumers.takers == 0 {
		q.consumers.passOver()
	}
}

// doom reports whether an otherwise empty queue would remove e if no consumer takes it, and why.
func (q *Queue) doom(e *Entry, now int64) (Reason, bool) {
	if q.cfg.Overflow == DropHead && (q.cfg.MaxLength == 0 || q.cfg.MaxBytes >= 0 && int64(e.Size) > q.cfg.MaxBytes) {
		return MaxLen, true
	}
	return Expired, q.expired(e, now)
}

// replay enqueues the messages in transit one by one, in the order of their arrival. With priorities, that
// order decides which ones a limit drops. It returns the number of removed messages.
func (q *Queue) replay(now int64, out *Effects) (dead int) {
	all := make([]Entry, 0, q.ready.n)
	turn := q.ready.levels.turn
	for q.ready.n > 0 {
		all = append(all, *q.head())
		q.pop(false)
	}
	q.transit, q.ready.levels.turn = false, turn
	for i := range all {
		q.ready.requeue(&all[i])
		q.noteExpiry(&all[i])
		q.fit(all[i].Size, now, out)
	}
	return len(all) - q.ready.n
}

// arrive notes that a message is in transit from now on. It is about to be ready.
func (q *Queue) arrive(e *Entry) {
	if q.cfg.MaxBytes >= 0 {
		q.noteBeyond(e)
	}
	if q.ready.levels == nil {
		return
	}
	if q.ready.n == 0 {
		q.ready.levels.arrivals.reset()
	}
	q.ready.levels.arrivals.push(uint8(q.ready.levels.of(e)))
}

func (q *Queue) noteBeyond(e *Entry) {
	if q.cfg.Overflow == DropHead {
		return
	}
	if q.ready.n == 0 {
		q.beyond.n, q.beyond.bytes = 0, 0
	}
	if !q.haveRoom(uint64(q.ready.n) + 1) {
		q.beyond.n++
		q.beyond.bytes += int64(e.Size)
	}
}
