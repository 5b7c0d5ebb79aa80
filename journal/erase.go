package journal

// A segment is normally freed only after it has filled up, and its file is then reused. A quiet
// journal would thus keep obsolete records for ever.

// SealForErasure seals the current segment and returns a position in it. That segment and all
// earlier ones are freed under the usual conditions, but their files are deleted instead of reused.
// Lock is not held.
func (j *Journal) SealForErasure() Position {
	j.Lock()
	defer j.Unlock()
	last := j.Settle(0, 1, 1) // no queue has id 0; a segment without a record cannot be sealed
	j.erasing.Store(last)
	j.cur.early = true
	j.Settle(0, 1, 1)
	return last
}

// LiveSegments lists the segments that have live messages, up to that of pos. Lock is not held.
func (j *Journal) LiveSegments(pos Position) (numbers []uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.log.Load().each(func(s *segment) {
		if s.base <= pos && s.live.Load() > 0 {
			numbers = append(numbers, s.number)
		}
	})
	return numbers
}

// HoldsUpTo reports whether a segment up to that of pos remains. Copy segments do not count, because
// they have only messages of queues.
func (j *Journal) HoldsUpTo(pos Position) bool {
	return j.log.Load().contains(func(s *segment) bool { return s.base <= pos && !s.isCopy() })
}

// reusable reports whether a freed segment's content may stay on disk. A full disk needs the file.
func (j *Journal) reusable(s *segment) bool { return s.base > j.erasing.Load() || j.low.Load() }
