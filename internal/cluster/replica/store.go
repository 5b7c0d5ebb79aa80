// Package replica is the state machine that a cluster replicates: a set of append-only files. It
// knows nothing of Raft or of the files' content.
//
// A file is stored under its ID, which is the log index that created it. Its name, size and checksum
// exist only in the list of files, so renaming and removing do not touch the disk.
//
// Invariants:
//   - A byte of a file, once committed, is the same on every node and never changes. Replaying the
//     log is therefore idempotent, and a transfer can write in place, resume, and overlap with Apply.
//     The exception is a byte that is damaged on every node; see amend.go.
//   - Only committed bytes are written.
//   - A file leaves the disk only when its removal is committed and no transfer has pinned it.
//   - Local damage is reported as an error. It never looks like a missing or a shorter file.
package replica

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/internal/vfs"
)

// Store holds one node's copy of the files. One goroutine calls Apply and Reset. All other methods
// are safe for concurrent use.
type Store struct {
	// MinShortLived is the size from which DeleteShortLived takes a file. Only simulations change it.
	MinShortLived int64

	fs  vfs.FS
	dir string

	syncError atomic.Pointer[error] // the first; see ErrSync
	applied   atomic.Uint64         // the index of the last entry
	writeback writeback

	writing sync.Mutex          // guards handles and the creation of files; taken before mu
	handles map[uint64]vfs.File // files appended to since the last Sync

	mu         sync.Mutex // never held during I/O
	byName     map[string]*File
	byID       map[uint64]*File
	pins       map[uint64]int
	damaged    map[uint64]error
	amended    map[uint64]bool // may include removed files
	copies     map[uint64]localCopy
	shortLived []File        // removed; see shortlived.go
	repairs    atomic.Uint64 // that are complete
	used       atomic.Int64  // by copies; changes under mu
}

// NewStore returns the store in dir, which contains the given files in synced form.
func NewStore(fsys vfs.FS, dir string, files []File) *Store {
	s := &Store{
		MinShortLived: minWriteback, fs: fsys, dir: dir, handles: map[uint64]vfs.File{},
		pins: map[uint64]int{}, damaged: map[uint64]error{}, copies: map[uint64]localCopy{}, amended: map[uint64]bool{},
	}
	for _, f := range files {
		s.note(f.ID, f.Size, f.Size, f.Size)
	}
	s.Reset(files)
	return s
}

// Reset replaces the list of files, whose content must already be on disk.
func (s *Store) Reset(files []File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byName, s.byID = map[string]*File{}, map[uint64]*File{}
	s.writeback = writeback{lastWrite: map[uint64]int64{}}
	for _, f := range files {
		s.put(&f)
	}
}

// put lists a file. s.mu must be held.
func (s *Store) put(f *File) {
	s.byName[f.Name], s.byID[f.ID] = f, f
	if f.Amendments > 0 {
		s.amended[f.ID] = true
	}
}

// Path returns the location of a file on disk.
func (s *Store) Path(f File) string { return filepath.Join(s.dir, filepath.Base(f.Stored)) }

// Files returns the current files in any order.
func (s *Store) Files() []File {
	s.mu.Lock()
	defer s.mu.Unlock()
	files := make([]File, 0, len(s.byID))
	for _, f := range s.byID {
		files = append(files, *f)
	}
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
			if f == nil || f.ID != gone.ID {
				s.noteRemoved(*gone)
			}
		}
	}
	if drop(old); f != nil {
		drop(f.Name)
		s.put(f)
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
	s.applied.Store(index)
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
	if op.Offset > f.Size || op.Kind == Append && op.Offset != f.Size || op.Kind == Cut && op.Offset > f.Length() {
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
	case Cut:
		f.cut(op.Offset)
	case Amend:
		err = f.amend(op)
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

// Remaining returns those of the files that the log entries neither remove nor replace.
func Remaining(files []File, entries [][]byte) []File {
	byName := make(map[string]File, len(files))
	for _, f := range files {
		byName[f.Name] = f
	}
	for _, entry := range entries {
		op, _ := DecodeOp(entry) // an invalid entry has no kind
		f, found := byName[op.Name]
		switch op.Kind {
		case Create, Remove:
			delete(byName, op.Name)
		case Rename:
			delete(byName, op.Name)
			delete(byName, string(op.Data))
			if found {
				byName[string(op.Data)] = f
			}
		case Truncate:
			maps.DeleteFunc(byName, func(_ string, f File) bool { return f.ID == op.ID })
		}
	}
	return slices.Collect(maps.Values(byName))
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
	if _, err := h.WriteAt(p, f.Size); err != nil {
		return err
	}
	from, to := s.writeback.wrote(f, int64(len(p)))
	vfs.StartWriteback(h, from, to)
	end := f.Size + int64(len(p))
	s.note(f.ID, end, end, -1)
	return nil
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
