package journal

// HasReserve reports whether the journal has both its next segment and the reserve. It deletes the
// reserve when a write needs the space, and settlements then still fit. Any goroutine.
func (j *Journal) HasReserve() bool { return j.hasReserve.Load() && !j.low.Load() }

// littleSealed reports whether the sealed segments take less than half a segment, as after an early
// seal. Such a log needs no reserve, like a log of one segment. Otherwise a small disk would block
// publishers after a few messages, although the current and the next segment are empty.
func (j *Journal) littleSealed() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	var bytes int64
	j.log.Load().each(func(s *segment) {
		if s != j.cur {
			bytes += s.disk()
		}
	})
	return bytes < j.segSize/2
}
