package store

// HasReserve reports whether a write can use one segment's worth of space although the disk is full.
func (s *Store) HasReserve() bool { return s.j != nil && s.j.HasReserve() }
