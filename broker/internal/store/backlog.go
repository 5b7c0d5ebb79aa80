package store

import (
	"sync/atomic"

	"github.com/firemq/firemq/internal/flow"
)

// Behind reports whether the pending bytes exceed their target; see flow.Backlog.
func (s *Store) Behind() bool { return s.Pending() > s.options.Backlog.Target() }

// NoteWait keeps commits small for a caller that is about to wait for the record at pos, and is not
// a channel.
func (s *Store) NoteWait(pos Position) {
	if pos >= s.Committed() {
		s.options.Backlog.NoteWait(flow.Anonymous)
	}
}

// Pacer keeps a group of background writers from delaying the confirms of publishers. The zero value is
// ready, and it is safe for concurrent use.
//
// The writers wait for their own records, and not for a low backlog, which publishers could prevent
// for ever. They thus get a step for every two commits at least.
type Pacer struct{ bytes atomic.Int64 }

// Add records the append of n bytes.
func (p *Pacer) Add(n int64) { p.bytes.Add(n) }

// Wait precedes a step. It may wait for a commit, so no lock may be held.
func (p *Pacer) Wait(s *Store) {
	if s.options.Backlog == nil || p.bytes.Load() < s.options.Backlog.Step() || !s.Behind() {
		return
	}
	_ = s.SyncUnlessStalled(s.Barrier()) // a failed journal stops the broker
	p.bytes.Store(0)
}
