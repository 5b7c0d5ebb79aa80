package store

import (
	"context"
	"time"

	"github.com/firemq/firemq/broker/internal/stream"
)

// Files is what continuous backup needs of a Store with a journal.
type Files struct{ s *Store }

// FilesOf returns the Files of a Store.
func FilesOf(s *Store) Files { return Files{s} }

// PinJournalFile keeps one segment after the end of a running Store.Pin. Call unpin once.
func (f Files) PinJournalFile(name string) (unpin func()) { return f.s.j.PinFile(name) }

// PinStreamFile keeps one segment after the end of a running stream.Set.Pin. Call unpin once.
func (f Files) PinStreamFile(name string) (unpin func()) { return f.s.streams.PinFile(name) }

// Streams returns the segments of all streams, for offloading.
func (f Files) Streams() *stream.Set { return f.s.streams }

// Committed returns the position below which every record is on disk.
func (f Files) Committed() Position { return f.s.j.Committed() }

// AwaitCommit returns when the journal has committed what was appended before the call. It appends
// nothing, so an idle broker stays idle.
func (f Files) AwaitCommit(ctx context.Context) error {
	j := f.s.j
	j.Lock()
	end := j.End()
	j.Unlock()
	// Sync cannot be cancelled, and a full disk can stall it for hours.
	const pollInterval = 5 * time.Millisecond
	for j.Committed() < end && j.Pending() > 0 {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pollInterval):
		}
	}
	return nil
}
