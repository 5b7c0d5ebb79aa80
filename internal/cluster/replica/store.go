// Package replica is the state machine that a cluster replicates: a set of append-only files. It
// knows nothing of Raft or of the files' content.
//
// A file is stored under its ID, which is the log index that created it. Its name, size and checksum
// exist only in the list of files, so renaming and removing do not touch the disk.
//
// Invariants:
//   - A byte of a file, once committed, is the same on every node and never changes. Replaying the
//     log is therefore idempotent, and a transfer can write in place, resume, and overlap with Apply.
//   - Only committed bytes are written.
//   - A file leaves the disk only when a durable list omits it and no transfer has pinned it.
//   - Local damage is reported as an error. It never looks like a missing or a shorter file.
package replica

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/firemq/firemq/internal/vfs"
)

// File describes the committed content of a file.
type File struct {
	ID     uint64 `json:"id"`
	Name   string `json:"name"`   // slash-separated, relative to the data directory
	Stored string `json:"stored"` // the name on disk
	Size   int64  `json:"size"`
	Sum    uint32 `json:"crc32c"`
}

// NewFile describes an empty file. The name on disk hints at the content, for operators.
func NewFile(id uint64, name string) File {
	hint := strings.TrimSuffix(path.Base(name), ".tmp")
	return File{ID: id, Name: name, Stored: fmt.Sprintf("%012d-%s", id, hint)}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Write extends the description by p.
func (f *File) Write(p []byte) (int, error) {
	f.Size, f.Sum = f.Size+int64(len(p)), crc32.Update(f.Sum, castagnoli, p)
	return len(p), nil
}

// Store holds one node's copy of the files. One goroutine calls Apply and Reset. All other methods
// are safe for concurrent use.
type Store struct {
	fs  vfs.FS
	dir string

	writing sync.Mutex          // guards handles and the creation of files; taken before mu
	handles map[uint64]vfs.File // files appended to since the last Sync

	mu      sync.Mutex // never held during I/O
	byName  map[string]*File
	byID    map[uint64]*File
	pins    map[uint64]int
	damaged map[uint64]error
}

// NewStore returns the store in dir, which contains the given files.
func NewStore(fsys vfs.FS, dir string, files []File) *Store {
	s := &Store{fs: fsys, dir: dir, handles: map[uint64]vfs.File{}, pins: map[uint64]int{}, damaged: map[uint64]error{}}
	s.Reset(files)
	return s
}

// Reset replaces the list of files, whose content must already be on disk.
func (s *Store) Reset(files []File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byName, s.byID = map[string]*File{}, map[uint64]*File{}
	for _, f := range files {
		s.byName[f.Name], s.byID[f.ID] = &f, &f
	}
}

// Path returns the location of a file on disk.
func (s *Store) Path(f File) string { return filepath.Join(s.dir, filepath.Base(f.Stored)) }

// Files returns the current files, oldest first.
func (s *Store) Files() []File {
	s.mu.Lock()
	defer s.mu.Unlock()
	files := make([]File, 0, len(s.byID))
	for _, f := range s.byID {
		files = append(files, *f)
	}
	slices.SortFunc(files, func(a, b File) int { return cmp.Compare(a.ID, b.ID) })
	return files
}

// Lookup finds a file by name.
func (s *Store) Lookup(name string) (File, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return deref(s.byName[name])
}

func (s *Store) lookupID(id uint64) (File, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return deref(s.byID[id])
}

func deref(f *File) (File, bool) {
	if f == nil {
		return File{}, false
	}
	return *f, true
}

// replace removes the file named old and, unless f is nil, stores f in place of its namesake.
func (s *Store) replace(old string, f *File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	drop := func(name string) {
		if gone := s.byName[name]; gone != nil {
			delete(s.byName, name)
			delete(s.byID, gone.ID)
		}
	}
	if drop(old); f != nil {
		drop(f.Name)
		s.byName[f.Name], s.byID[f.ID] = f, f
	}
}

// ErrRejected marks an operation that does not fit the files. Every node rejects it alike.
var ErrRejected = errors.New("operation rejected")

// Apply executes the log entry at index. After an error other than ErrRejected, the caller must
// repeat the entry or stop.
func (s *Store) Apply(index uint64, entry []byte) error {
	op, err := DecodeOp(entry)
	if err != nil {
		return err
	}
	f, found := s.lookupID(op.ID)
	switch op.Kind {
	case Create:
		f, found = NewFile(index, op.Name), true
	case Rename, Remove:
		f, found = s.Lookup(op.Name)
	}
	if !found {
		return fmt.Errorf("%w: %w", ErrRejected, fs.ErrNotExist)
	}
	if op.Offset > f.Size || op.Kind == Append && op.Offset != f.Size {
		return fmt.Errorf("%w: offset %d is not the end of %s (%d)", ErrRejected, op.Offset, f.Name, f.Size)
	}
	old := f.Name
	switch op.Kind {
	case Create, Append:
		err = s.write(f, op.Data)
		f.Write(op.Data)
	case Rename:
		f.Name = string(op.Data)
	case Remove:
		s.replace(old, nil)
		return nil
	case Truncate:
		source := f
		f = NewFile(index, f.Name)
		f.Size, f.Sum = op.Offset, op.Sum
		err = s.copyPrefix(source, f)
	}
	if err == nil {
		s.replace(old, &f)
	}
	return err
}

// write stores p at the end of f.
func (s *Store) write(f File, p []byte) (err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	h := s.handles[f.ID]
	if h == nil {
		if len(s.handles) >= maxHandles {
			s.closeHandles()
		}
		if h, err = s.openOrCreate(f); err != nil {
			return err
		}
		s.handles[f.ID] = h
	}
	_, err = h.WriteAt(p, f.Size)
	return err
}

const maxHandles = 8

// openOrCreate never truncates, because a transfer may have written the file ahead of the log.
// s.writing must be held.
func (s *Store) openOrCreate(f File) (vfs.File, error) {
	h, err := s.fs.OpenWrite(s.Path(f))
	if errors.Is(err, fs.ErrNotExist) {
		return s.fs.Create(s.Path(f))
	}
	return h, err
}

// copyPrefix fills target from the start of source. Damage to source passes to target.
func (s *Store) copyPrefix(source, target File) error {
	source.Size, source.Sum = target.Size, target.Sum
	err := s.Fetch(target, func(_ File, from int64, w io.Writer) error { return s.Send(source, from, w) })
	if errors.Is(err, ErrDamaged) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.damaged[target.ID] = err
		return nil
	}
	return err
}

func (s *Store) closeHandles() {
	for _, h := range s.handles {
		h.Close() // Sync reports write errors
	}
	clear(s.handles)
}

// Close releases the store's descriptors. Apply opens them again.
func (s *Store) Close() {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.closeHandles()
}

// Sync makes the content of files durable. It skips those that are unchanged since synced.
func (s *Store) Sync(files, synced []File) error {
	defer s.Close()
	sizes := make(map[uint64]int64, len(synced))
	for _, f := range synced {
		sizes[f.ID] = f.Size
	}
	for _, f := range files {
		if size, ok := sizes[f.ID]; ok && size == f.Size {
			continue
		}
		h, err := s.fs.OpenWrite(s.Path(f))
		if errors.Is(err, fs.ErrNotExist) {
			s.noteDamage(f, err)
			continue
		}
		if err == nil {
			err = errors.Join(h.Sync(), h.Close())
		}
		if err != nil {
			return err
		}
	}
	return s.fs.SyncDir(s.dir)
}

// Collect deletes the files that were removed up to index. durable is the list as of that index,
// and must be on disk. It reports whether pins kept any file.
func (s *Store) Collect(index uint64, durable []File) (pinned bool, err error) {
	keep := make(map[uint64]bool, len(durable))
	for _, f := range durable {
		keep[f.ID] = true
	}
	names, err := s.fs.List(s.dir)
	for _, name := range names {
		digits, _, _ := strings.Cut(name, "-")
		id, invalid := strconv.ParseUint(digits, 10, 64)
		if invalid != nil || id > index || keep[id] {
			continue
		}
		s.mu.Lock()
		used := s.pins[id] > 0
		delete(s.damaged, id)
		s.mu.Unlock()
		if pinned = pinned || used; !used {
			err = errors.Join(err, s.fs.Remove(filepath.Join(s.dir, name)))
		}
	}
	return pinned, err
}

// Pin returns the current files and keeps them on disk until release is called.
func (s *Store) Pin() (files []File, release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, f := range s.byID {
		files = append(files, *f)
		s.pins[id]++
	}
	return files, sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, f := range files {
			if s.pins[f.ID]--; s.pins[f.ID] == 0 {
				delete(s.pins, f.ID)
			}
		}
	})
}
