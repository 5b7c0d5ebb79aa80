package journal

// HasReserve reports whether the journal has both its next segment and the reserve. It deletes the
// reserve when a write needs the space, and settlements then still fit. Any goroutine.
func (j *Journal) HasReserve() bool { return j.hasReserve.Load() && !j.low.Load() }
