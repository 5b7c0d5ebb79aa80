package replica

import (
	"errors"
	"io/fs"
)

// A removed file usually stays on disk until a checkpoint. If it was never synced, the log has all its
// bytes, and deleting it takes nothing that a power failure would leave. Large ones go at once, because
// their dirty pages would otherwise add to a burst of writeback.

// noteRemoved requires s.mu.
func (s *Store) noteRemoved(f File) {
	s.writeback.removed(f)
	if f.Size >= s.MinShortLived && s.neverSynced(f.ID) {
		s.shortLived = append(s.shortLived, f)
	}
}

// neverSynced requires s.mu.
func (s *Store) neverSynced(id uint64) bool {
	c, known := s.copies[id]
	return known && c.synced < 0 && !c.resynced
}

// HasShortLived reports whether DeleteShortLived has work.
func (s *Store) HasShortLived() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.shortLived) > 0
}

// DeleteShortLived deletes the large removed files that were never synced. It must not run between
// taking a list of files and its Sync. A file that it cannot delete is left to Collect.
func (s *Store) DeleteShortLived() {
	s.mu.Lock()
	var files []File
	for _, f := range s.shortLived {
		if s.neverSynced(f.ID) && s.pins[f.ID] == 0 {
			files = append(files, f)
		}
	}
	s.shortLived = nil
	s.mu.Unlock()
	s.Close() // otherwise the last Close would free the pages, with the lock that Apply needs
	for _, f := range files {
		if err := s.fs.Remove(s.Path(f)); err == nil || errors.Is(err, fs.ErrNotExist) {
			s.mu.Lock()
			s.forgetCopy(f.ID)
			s.mu.Unlock()
		}
	}
}
