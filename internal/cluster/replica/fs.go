package replica

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"path"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/firemq/firemq/internal/vfs"
)

// Commit replicates an encoded Op, waits until it is applied locally, and returns its log index. The
// caller may reuse entry after a success.
type Commit func(entry []byte) (index uint64, err error)

// FS presents a Store to the leader's broker as a vfs.Replicated. Reads are local. Each change is
// committed before it becomes visible.
type FS struct {
	// Format, if not nil, returns the newest data format that all members can read.
	Format func() int

	store     *Store
	root      string
	commit    Commit
	recovered atomic.Bool
}

var _ vfs.Replicated = (*FS)(nil)

// NewFS returns a file system in which the store's files appear below root.
func NewFS(store *Store, root string, commit Commit) *FS {
	return &FS{store: store, root: root, commit: commit}
}

// ReadableFormat is the method that vfs.ReadableFormat calls.
func (r *FS) ReadableFormat() int {
	if r.Format == nil {
		return math.MaxInt
	}
	return r.Format()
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
	return &handle{fs: r, pending: Op{Kind: Create, Name: r.relative(name)}.Encode(nil)}, nil
}

// OpenWrite implements vfs.FS. The result is write-only.
func (r *FS) OpenWrite(name string) (vfs.File, error) {
	f, err := r.lookup(name)
	if err != nil {
		return nil, err
	}
	return &handle{fs: r, file: f, end: f.Size}, nil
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
	if err := r.store.Damage(f); err != nil {
		return err
	}
	return r.store.Verify(f)
}

// Snapshot pins the files, except those that are still being written under a temporary name. They
// include every change that the cluster confirmed before the call.
func (r *FS) Snapshot() (files []File, send Source, release func(), err error) {
	// Committing an operation without effect proves that no newer leader exists.
	if _, err := r.commit(Op{Kind: Remove}.Encode(nil)); !errors.Is(err, ErrRejected) {
		return nil, nil, nil, fmt.Errorf("confirm leadership: %w", err)
	}
	files, release = r.store.Pin()
	return slices.DeleteFunc(files, func(f File) bool { return path.Ext(f.Name) == ".tmp" }), r.store.Send, release, nil
}

// handle is an open file, for reading or for writing. One goroutine at a time may write.
type handle struct {
	fs     *FS
	file   File     // as of opening; ID is 0 until a created file is committed
	stored vfs.File // nil if write-only

	end     int64  // size including pending
	pending []byte // the operation being collected
	err     error  // of a failed commit; permanent
}

var errWriteOnly = errors.New("replicated file is open for writing only")

func (h *handle) current() File {
	if f, ok := h.fs.store.lookupID(h.file.ID); ok {
		return f
	}
	return h.file
}

func (h *handle) Size() (int64, error) { return max(h.current().Size, h.end), nil }

func (h *handle) ReadAt(p []byte, off int64) (int, error) {
	if h.stored == nil {
		return 0, errWriteOnly
	}
	f := h.current()
	n := max(0, min(int64(len(p)), f.Size-off))
	err := vfs.ReadFull(h.stored, p[:n], off)
	if err == nil && n == f.Size && crc32.Checksum(p[:n], castagnoli) != f.Sum {
		err = errChecksum
	}
	if err != nil {
		return 0, h.fs.store.noteDamage(f, err)
	}
	if int(n) < len(p) {
		err = io.EOF
	}
	return int(n), err
}

func (h *handle) Map(n int64) ([]byte, error) {
	if h.stored == nil {
		return nil, errWriteOnly
	}
	if !h.fs.recovered.Load() {
		if err := h.fs.store.Verify(h.current()); err != nil {
			return nil, err
		}
	}
	return h.stored.Map(n)
}

func (h *handle) WriteAt(p []byte, off int64) (written int, err error) {
	if h.err == nil && (off != h.end || h.stored != nil) {
		return 0, fmt.Errorf("write %s at %d: replicated files are append-only", h.file.Name, off)
	}
	for written < len(p) && h.err == nil {
		if len(h.pending) == 0 {
			h.pending = Op{Kind: Append, ID: h.file.ID, Offset: h.end}.Encode(h.pending)
		}
		n := min(len(p)-written, MaxOpSize-len(h.pending))
		h.pending = append(h.pending, p[written:written+n]...)
		written, h.end = written+n, h.end+int64(n)
		if len(h.pending) == MaxOpSize {
			h.Sync()
		}
	}
	return written, h.err
}

// Sync returns when a majority has fsynced everything written so far.
func (h *handle) Sync() error {
	if h.err == nil && len(h.pending) > 0 {
		var index uint64
		if index, h.err = h.fs.commit(h.pending); h.file.ID == 0 {
			h.file.ID = index
		}
		h.pending = h.pending[:0]
	}
	return h.err
}

// Truncate only shortens. Every node copies the remaining bytes, so it is meant for recovery.
func (h *handle) Truncate(size int64) error {
	if err := h.Sync(); err != nil || size == h.end {
		return err
	}
	f, store := h.current(), h.fs.store
	if size < 0 || size > f.Size {
		return fmt.Errorf("truncate %s to %d bytes: invalid size", f.Name, size)
	}
	if err := store.Verify(f); err != nil {
		return err
	}
	var prefix File
	f.Size = size
	if err := store.copyRange(f, 0, &prefix); err != nil {
		return store.noteDamage(f, err)
	}
	h.end = size
	h.file.ID, h.err = h.fs.commit(Op{Kind: Truncate, ID: f.ID, Offset: size, Sum: prefix.Sum}.Encode(nil))
	return h.err
}

func (h *handle) Close() error {
	if h.stored != nil {
		return h.stored.Close()
	}
	return h.Sync()
}
