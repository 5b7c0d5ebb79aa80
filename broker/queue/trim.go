package queue

// This file enforces the length limits of DropHead. A dropped message takes about 150 bytes until the
// owner has settled or forwarded it. An excess of more than one sweep is therefore left to Expire,
// which the owner calls when the previous sweep is complete.

// over says whether the ready messages and waiting retries exceed a limit that drops from the head.
// It is false while consumers get the first offer.
func (q *Queue) over() bool {
	if q.cfg.MaxLength < 0 && q.cfg.MaxBytes < 0 || q.cfg.Overflow != DropHead || q.ready.n == 0 {
		return false
	}
	return q.exceedsLimits()
}

func (q *Queue) exceedsLimits() bool {
	if q.grace > 0 && q.consumers.takers > 0 {
		return false
	}
	n, bytes := q.Retries()
	return q.cfg.MaxLength >= 0 && int64(q.ready.n+n) > q.cfg.MaxLength ||
		q.cfg.MaxBytes >= 0 && q.ready.bytes+bytes > q.cfg.MaxBytes
}

// TrimTo drops messages from the head while the queue is over its limits and holds more than bytes.
// It needs memory for all of them, whereas Expire drops one sweep at a time.
func (q *Queue) TrimTo(bytes int64, out *Effects) {
	for q.ready.bytes > bytes && !q.transit && q.over() {
		q.die(MaxLen, out)
	}
	q.checkNow()
}

// trim drops at most limit messages from the head until the queue is within its limits.
func (q *Queue) trim(limit int, out *Effects) (dropped int) {
	for dropped < limit && q.over() {
		q.die(MaxLen, out)
		dropped++
	}
	return dropped
}

// trimSweep is trim, and notes whether an excess remains.
func (q *Queue) trimSweep(limit int, out *Effects) (dropped int) {
	dropped = q.trim(limit, out)
	q.trimming = q.over()
	return dropped
}

// trimFor enforces the limits after a message of the given size has become ready. While Expire removes
// an excess, it drops only a little more than that message has added.
func (q *Queue) trimFor(size uint32, out *Effects) (dropped int) {
	if !q.over() {
		return 0
	}
	if !q.trimming {
		return q.trimSweep(sweep, out)
	}
	before := q.ready.bytes - int64(size)
	dropped = q.trimSweep(2, out)
	for q.trimming && dropped < sweep && q.cfg.MaxBytes >= 0 && q.ready.bytes > before {
		dropped += q.trimSweep(1, out)
	}
	return dropped
}

// trimsNow reports whether the queue has an excess that is not left to Expire.
func (q *Queue) trimsNow() bool { return q.over() && !q.trimming }
