package queue

// NextSeq is the sequence number of the next publish.
func (q *Queue) NextSeq() uint64 { return q.nextSeq }

// SetNextSeq continues the numbering after a recovery. It ignores a lower number.
func (q *Queue) SetNextSeq(n uint64) { q.nextSeq = max(q.nextSeq, n) }

// Restore puts a recovered message into the queue; calls come in ascending Seq, before the first
// Publish, and Restored after the last one. Limits are not applied: the first Expire does that, which
// also makes ready what is due.
func (q *Queue) Restore(e Entry) {
	if q.ready.levels == nil {
		e.Priority = 0
	} else {
		e.Priority = min(e.Priority, uint8(len(q.ready.levels.all)-1))
	}
	if q.cfg.Grouped && e.Due != 0 && e.Lag == 0 && !e.Retried && e.Requeues() > 0 {
		// It was delivered, so its delay is over, and only a retry can have reset its Lag. State does not
		// show a retry that a requeue has followed. As a delayed message, it would join its group's tail.
		e.Retried, e.Due = true, 0
	}
	q.retried = q.retried || e.Retried
	if e.Death == 0 && q.cfg.Quorum && q.cfg.DeliveryLimit != None && int64(e.Deliveries) > q.cfg.DeliveryLimit {
		e.Death = uint8(DeliveryLimit) + 1 // a crash was its last requeue
	}
	joined := q.cfg.Grouped && e.Lag != 0 && e.Death == 0 && !e.Retried
	if e.Group != 0 && !joined {
		e.Lag = 0
	}
	e.Group = max(e.Group, NoKey)
	if !q.cfg.Grouped { // an entry has a group if a repair has replaced the queue's definition
		e.Group = 0
	}
	q.nextSeq = max(q.nextSeq, e.rank()+1)
	if e.Death != 0 {
		q.retain(&e)
		return
	}
	if e.Due != 0 && !joined {
		q.delay().partOf(&e).restore(&e)
		q.countRetry(&e, 1)
		return
	}
	q.transit = false
	q.ready.restore(&e)
	q.noteExpiry(&e)
	if !q.cfg.Grouped { // its list is complete only after Restored
		q.checkNow()
	}
}

// Restored ends a recovery.
func (q *Queue) Restored() {
	for d := range q.delays.parts {
		d.restored()
	}
	for gs := q.ready.groups; gs != nil && len(gs.restoring) > 0; {
		gs.restoreJoined()
	}
	q.checkNow()
}

// BlockEntries is the number of entries in a block for RestoreBlock.
const BlockEntries = chunkEntries

// RestoreBlock is Restore for BlockEntries entries, in constant time. All are redelivered and none is
// delayed. first and last are their lowest and highest Seq, and bytes is their total size. The queue keeps
// the block. It must not be empty or have priorities, and another entry must follow. If the queue cannot
// take the block, the result is false and nothing changes.
func (q *Queue) RestoreBlock(block []byte, first, last uint64, bytes int64) bool {
	return q.RestorePacked(block, first, last, bytes, true)
}

// RestorePacked is RestoreBlock with a choice: unless redelivered is set, each entry keeps the flag
// stored in the block. It also accepts a quorum queue whose messages all have normal priority.
func (q *Queue) RestorePacked(block []byte, first, last uint64, bytes int64, redelivered bool) bool {
	if q.cfg.MaxPriority != None || q.cfg.Grouped || q.ready.n == 0 || q.ready.levels != nil && q.ready.levels.used[0]&(1<<q.ready.levels.normal()) == 0 {
		return false
	}
	q.ready.restoreBlock(block, first, bytes, redelivered)
	q.soonest = 1
	q.nextSeq = max(q.nextSeq, last+1)
	q.transit = false
	return true
}
