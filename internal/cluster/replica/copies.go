package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"github.com/firemq/firemq/internal/vfs"
)

// This file tracks what is on this node's disk, which can be more than the current files: removed
// ones, and those of a snapshot that is being fetched.

// blockSize is the unit in which file systems are assumed to allocate space.
const blockSize = 4096

func footprint(size int64) int64 { return (size + blockSize - 1) &^ (blockSize - 1) }

// localCopy has three prefix lengths of a file on disk. -1 means that not even the name qualifies.
type localCopy struct {
	written int64
	intact  int64 // applied from the log, or fetched and verified
	synced  int64

	resynced bool // synced was reset, so it understates what is durable
}

// note raises the known lengths of a file's copy.
func (s *Store) note(id uint64, written, intact, synced int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, known := s.copies[id]
	if !known {
		c = localCopy{intact: -1, synced: -1}
	}
	s.used.Add(footprint(max(c.written, written)) - footprint(c.written))
	s.copies[id] = localCopy{max(c.written, written), max(c.intact, intact), max(c.synced, synced), c.resynced}
}

func (s *Store) copyOf(id uint64) localCopy {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c, known := s.copies[id]; known {
		return c
	}
	return localCopy{intact: -1, synced: -1}
}

// Used returns the disk space that the store takes, including removed files that are not collected.
func (s *Store) Used() int64 { return s.used.Load() }

// Count returns the number of files on disk, including removed ones that are not collected.
func (s *Store) Count() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(len(s.copies))
}

// Missing returns the disk space that fetching the files would take.
func (s *Store) Missing(files []File) (n int64) {
	for _, f := range files {
		n += max(0, footprint(f.Size)-footprint(s.copyOf(f.ID).written))
	}
	return n
}

// ErrSync marks a failed fsync. It is final for the store: the kernel may have dropped the data, and
// would still serve it from its cache and report the next fsync as a success.
var ErrSync = errors.New("fsync failed")

// syncFailed records the error of an fsync. The result is never vfs.Full, which callers retry.
func (s *Store) syncFailed(err error) error {
	err = fmt.Errorf("%w: %v", ErrSync, err)
	s.syncError.CompareAndSwap(nil, &err)
	return err
}

// Sync makes the content of files durable.
func (s *Store) Sync(files []File) error {
	defer s.Close()
	for _, f := range files {
		if s.copyOf(f.ID).synced >= f.Size {
			continue
		}
		h, err := s.fs.OpenWrite(s.Path(f))
		if errors.Is(err, fs.ErrNotExist) {
			s.noteDamage(f, err)
			continue
		}
		if err != nil {
			return err
		}
		if err := errors.Join(s.syncGradually(h, f), h.Close()); err != nil {
			s.dropUnsynced(f)
			return s.syncFailed(err)
		}
		s.note(f.ID, f.Size, -1, f.Size)
	}
	if err := s.syncError.Load(); err != nil { // it may have consumed the error of one of these files
		return *err
	}
	err := s.fs.SyncDir(s.dir)
	if err != nil && !vfs.Full(err) { // Full: no descriptor to open the directory
		return s.syncFailed(err)
	}
	return err
}

// dropUnsynced removes the fetched bytes of a file whose fsync has failed. A transfer that resumes
// after a restart would find them in the kernel's cache. The log rewrites the applied bytes, and a
// repair that did not reach the disk must show as damage again.
func (s *Store) dropUnsynced(f File) {
	applied, _ := s.lookupID(f.ID)
	keep := max(applied.Size, s.copyOf(f.ID).synced)
	h, err := s.fs.OpenWrite(s.Path(f))
	if err != nil {
		return
	}
	defer h.Close()
	if size, err := h.Size(); err == nil && size > keep {
		h.Truncate(keep) // the node is about to stop with the fsync's error
	}
	vfs.DropCache(h)
}

// Collect deletes the files that were removed up to index. current is the list as of that index. It
// reports whether pins kept any file.
func (s *Store) Collect(index uint64, current []File) (pinned bool, err error) {
	defer s.Close() // an open file keeps its space
	keep := make(map[uint64]bool, len(current))
	for _, f := range current {
		keep[f.ID] = true
	}
	names, err := s.fs.List(s.dir)
	for _, name := range names {
		id, ok := storedID(name)
		if !ok || id > index || keep[id] {
			continue
		}
		if s.isPinned(id) {
			pinned = true
		} else if e := s.fs.Remove(filepath.Join(s.dir, name)); e != nil && !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shortLived = slices.DeleteFunc(s.shortLived, func(f File) bool { return f.ID <= index && !keep[f.ID] })
	for id := range s.copies {
		if id <= index && !keep[id] && s.pins[id] == 0 {
			s.forgetCopy(id)
		}
	}
	return pinned, err
}

// forgetCopy follows the deletion of a file. s.mu must be held.
func (s *Store) forgetCopy(id uint64) {
	s.used.Add(-footprint(s.copies[id].written))
	delete(s.copies, id)
	delete(s.damaged, id)
}

func (s *Store) isPinned(id uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pins[id] > 0
}

// Pin returns the current files in any order, and keeps them on disk until release is called.
func (s *Store) Pin() (files []File, release func()) {
	files = s.PinEach()
	ids := make([]uint64, len(files)) // the caller may change files
	for i, f := range files {
		ids[i] = f.ID
	}
	return files, sync.OnceFunc(func() {
		for _, id := range ids {
			s.Unpin(id)
		}
	})
}

// PinEach is Pin for a caller that releases each file with Unpin.
func (s *Store) PinEach() []File {
	s.mu.Lock()
	defer s.mu.Unlock()
	files := make([]File, 0, len(s.byID))
	for id, f := range s.byID {
		files = append(files, *f)
		s.pins[id]++
	}
	return files
}

// Unpin ends one pin of a file.
func (s *Store) Unpin(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pins[id]--
	if s.pins[id] == 0 {
		delete(s.pins, id)
	}
}
