package store

// Behind reports whether the pending bytes exceed their target; see flow.Backlog.
func (s *Store) Behind() bool { return s.Pending() > s.options.Backlog.Target() }

// Pacer keeps one background writer from delaying the confirms of publishers. The zero value is ready.
//
// The writer waits for its own records, and not for a low backlog, which publishers could prevent
// for ever. It thus gets a step for every two commits at least.
type Pacer struct{ bytes int64 }

// Wrote follows the append of n bytes. It may wait for a commit, so no lock may be held.
func (p *Pacer) Wrote(s *Store, n int64) {
	p.bytes += n
	if s.options.Backlog == nil || p.bytes < s.options.Backlog.Step() || !s.Behind() {
		return
	}
	p.bytes = 0
	_ = s.SyncUnlessStalled(s.Barrier()) // a failed journal stops the broker
}
