package replica

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/firemq/firemq/internal/vfs"
)

// Propose begins to replicate an encoded Op. The entries of one goroutine enter the log in the order
// of its calls. The caller may reuse entry after Wait has succeeded.
type Propose func(entry []byte) Wait

// Wait returns the log index of a proposed entry when it is applied locally. It is called once.
type Wait func() (index uint64, err error)

// FS presents a Store to the leader's broker as a vfs.Replicated. Reads are local. Each change is
// committed before it becomes visible.
type FS struct {
	// Format, if not nil, returns the newest data format that all members can read.
	Format func() int
	// RequestFormat, if not nil, tries to raise Format. It can wait for a few seconds.
	RequestFormat func(format int)
	// Admit, if not nil, returns an error unless the cluster can store a write of size bytes. used is
	// the space that the store takes after this write and all earlier ones.
	Admit func(used, size int64) error
	// AdmitFile is Admit for a new file. count is the number of the store's files, including that one.
	AdmitFile func(count int64) error
	// OpSize is the size at which a write is split, up to MaxOpSize. NewFS sets a default.
	OpSize int

	store     *Store
	root      string
	propose   Propose
	repairs   uint64 // of the store, when the FS was created
	recovered atomic.Bool
	admitted  atomic.Int64 // bytes that are written but not known to be applied
	inFlight  atomic.Int64 // entries of all handles
}

var _ vfs.Replicated = (*FS)(nil)

// NewFS returns a file system in which the store's files appear below root.
func NewFS(store *Store, root string, propose Propose) *FS {
	return &FS{OpSize: defaultOpSize, store: store, root: root, propose: propose, repairs: store.repairs.Load()}
}

func (r *FS) commit(entry []byte) (index uint64, err error) { return r.propose(entry)() }

// Store returns this node's copy of the files.
func (r *FS) Store() *Store { return r.store }

// ReadableFormat is the method that vfs.ReadableFormat calls.
func (r *FS) ReadableFormat() int {
	if r.Format == nil {
		return math.MaxInt
	}
	return r.Format()
}

// Used returns the space that the store takes after all writes so far.
func (r *FS) Used() int64 { return r.admitted.Load() + r.store.Used() }

// admit accounts for a write, unless the cluster lacks the space for it.
func (r *FS) admit(size int64) error {
	used := r.admitted.Add(size) + r.store.Used()
	if r.Admit == nil {
		return nil
	}
	err := r.Admit(used, size)
	if err != nil {
		r.admitted.Add(-size)
	}
	return err
}

// Recovered ends the verification of whole files by File.Map. Recovery needs it, because it would
// take local damage at the end of the journal for an incomplete commit and truncate every copy.
func (r *FS) Recovered() { r.recovered.Store(true) }

func (r *FS) relative(name string) string {
	rel, err := filepath.Rel(r.root, name)
	if err != nil || !filepath.IsLocal(rel) {
		panic("BUG: replica: " + name + " is outside " + r.root)
	}
	return filepath.ToSlash(rel)
}

func (r *FS) lookup(name string) (File, error) {
	f, ok := r.store.Lookup(r.relative(name))
	if !ok {
		return f, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return f, nil
}

// Create implements vfs.FS. The result is write-only.
func (r *FS) Create(name string) (vfs.File, error) {
	if r.AdmitFile != nil {
		if err := r.AdmitFile(r.store.Count() + 1); err != nil {
			return nil, err
		}
	}
	return &handle{fs: r, pending: newFlight(Op{Kind: Create, Name: r.relative(name)})}, nil
}

// OpenWrite implements vfs.FS. The result is write-only.
func (r *FS) OpenWrite(name string) (vfs.File, error) {
	f, err := r.lookup(name)
	if err != nil {
		return nil, err
	}
	return &handle{fs: r, file: f, end: f.Length(), skipped: f.Size - f.Length()}, nil
}

// Open implements vfs.FS.
func (r *FS) Open(name string) (vfs.File, error) {
	f, err := r.lookup(name)
	if err != nil {
		return nil, err
	}
	stored, err := r.store.fs.Open(r.store.Path(f))
	if err != nil {
		return nil, r.store.noteDamage(f, err)
	}
	if size, err := stored.Size(); err != nil || size < f.Size {
		stored.Close()
		return nil, r.store.noteDamage(f, errors.Join(err, io.ErrUnexpectedEOF))
	}
	return &handle{fs: r, file: f, stored: stored}, nil
}

// Rename implements vfs.FS.
func (r *FS) Rename(from, to string) error {
	_, err := r.commit(Op{Kind: Rename, Name: r.relative(from), Data: []byte(r.relative(to))}.Encode(nil))
	return err
}

// Remove implements vfs.FS.
func (r *FS) Remove(name string) error {
	_, err := r.commit(Op{Kind: Remove, Name: r.relative(name)}.Encode(nil))
	return err
}

// List implements vfs.FS.
func (r *FS) List(dir string) (names []string, err error) {
	dir = r.relative(dir)
	for _, f := range r.store.Files() {
		if path.Dir(f.Name) == dir {
			names = append(names, path.Base(f.Name))
		}
	}
	slices.Sort(names)
	return names, nil
}

// MakeDir does nothing, because directories exist only as parts of names.
func (r *FS) MakeDir(string) error { return nil }

// SyncDir does nothing, because every change of a name is committed at once.
func (r *FS) SyncDir(string) error { return nil }

// Lock is not supported. Leadership already makes the user of an FS its only writer.
func (r *FS) Lock(string) (io.Closer, error) { return nil, errors.ErrUnsupported }

// Unmap implements vfs.FS.
func (r *FS) Unmap(m []byte) error { return r.store.fs.Unmap(m) }

// Verify implements vfs.Replicated.
func (r *FS) Verify(name string) error {
	f, err := r.lookup(name)
	if err != nil {
		return err
	}
	if err := r.store.Verify(f); err != nil {
		return err
	}
	if err := r.store.Damage(f); err != nil {
		return err
	}
	// Recovery may have read the damage before the repair, and would take it for that of all copies.
	if !r.recovered.Load() && r.store.repairs.Load() != r.repairs {
		return errors.New("a file was repaired during recovery, which must be repeated")
	}
	return nil
}

// Snapshot pins the files, except those that are still being written under a temporary name. They
// include every change that the cluster confirmed before the call. Their sizes and send omit the gaps.
func (r *FS) Snapshot() (files []File, send Source, release func(), err error) {
	// Committing an operation without effect proves that no newer leader exists.
	if _, err := r.commit(Op{Kind: Remove}.Encode(nil)); !errors.Is(err, ErrRejected) {
		return nil, nil, nil, fmt.Errorf("confirm leadership: %w", err)
	}
	pinned, release := r.store.Pin()
	withGaps := map[uint64]File{}
	files = slices.DeleteFunc(Sort(pinned), func(f File) bool { return path.Ext(f.Name) == ".tmp" })
	for i, f := range files {
		if len(f.Gaps) > 0 {
			withGaps[f.ID] = f
			files[i] = File{ID: f.ID, Name: f.Name, Size: f.Length()}
		}
	}
	return files, func(f File, from int64, w io.Writer) error {
		if stored, ok := withGaps[f.ID]; ok {
			f = stored
		}
		if err := r.store.Verify(f); err != nil {
			return err
		}
		return r.store.CopyContent(f, from, w)
	}, release, nil
}
