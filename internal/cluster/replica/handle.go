package replica

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/vfs"
)

// handle is an open file, for reading or for writing. One goroutine at a time may write.
type handle struct {
	fs     *FS
	file   File     // as of opening; ID is 0 until a created file is committed
	stored vfs.File // nil if write-only

	end      int64     // length of the content, including pending and inFlight
	skipped  int64     // stored bytes in gaps
	pending  *flight   // the entry being collected, or nil
	inFlight []*flight // proposed, oldest first
	refused  bool      // the last write, for lack of space
	err      error     // of a failed commit; permanent
}

var errWriteOnly = errors.New("replicated file is open for writing only")

func (h *handle) current() File {
	if f, ok := h.fs.store.lookupID(h.file.ID); ok {
		return f
	}
	return h.file
}

func (h *handle) Size() (int64, error) {
	f := h.current()
	return max(f.Length(), h.end), nil
}

func (h *handle) ReadAt(p []byte, off int64) (int, error) {
	if h.stored == nil {
		return 0, errWriteOnly
	}
	f := h.current()
	n := max(0, min(int64(len(p)), f.Length()-off))
	_, err := content{&f, h.stored}.ReadAt(p[:n], off)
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
	if len(h.current().Gaps) > 0 {
		return nil, errors.ErrUnsupported
	}
	return h.stored.Map(n)
}

// WriteAt writes nothing if the cluster lacks the space for p, and may then be repeated. Only
// Sync and Close wait for the commit of all bytes.
func (h *handle) WriteAt(p []byte, off int64) (written int, err error) {
	if h.err != nil {
		return 0, h.err
	}
	if off != h.end || h.stored != nil {
		return 0, fmt.Errorf("write %s at %d: replicated files are append-only", h.file.Name, off)
	}
	err = h.fs.admit(int64(len(p)))
	if err != nil && len(h.inFlight) > 0 {
		h.awaitAll() // an applied entry counts twice until it is awaited
		return h.WriteAt(p, off)
	}
	h.refused = err != nil
	if h.refused {
		return 0, err
	}
	for written < len(p) && h.err == nil {
		if h.pending == nil {
			h.pending = newFlight(Op{Kind: Append, ID: h.file.ID, Offset: h.end + h.skipped})
		}
		f := h.pending
		n := min(len(p)-written, h.fs.OpSize-len(f.entry))
		f.entry = append(f.entry, p[written:written+n]...)
		f.content += int64(n)
		written += n
		h.end += int64(n)
		if len(f.entry) == h.fs.OpSize {
			h.proposePending()
		}
	}
	h.fs.admitted.Add(int64(written - len(p)))
	return written, h.err
}

// Sync returns when a majority has fsynced everything written so far.
func (h *handle) Sync() error {
	if h.pending != nil {
		h.proposePending()
	}
	h.awaitAll()
	return h.err
}

// Truncate only shortens. It does not verify the file, and it invalidates mappings of the file.
func (h *handle) Truncate(size int64) error {
	if err := h.Sync(); err != nil || size == h.end {
		return err
	}
	f := h.current()
	if size < 0 || size > f.Length() {
		return fmt.Errorf("truncate %s to %d bytes: invalid size", f.Name, size)
	}
	if h.fs.ReadableFormat() < dataformat.ReplicatedCut {
		return h.replaceByPrefix(f, size)
	}
	h.end, h.skipped = size, f.Size-size
	_, h.err = h.fs.commit(Op{Kind: Cut, ID: f.ID, Offset: size}.Encode(nil))
	return h.err
}

// replaceByPrefix truncates during a rolling upgrade. Every node copies the remaining bytes.
func (h *handle) replaceByPrefix(f File, size int64) error {
	store := h.fs.store
	if err := store.Verify(f); err != nil {
		return err
	}
	var prefix File
	f.Size = size
	if err := store.copyRange(f, 0, &prefix); err != nil {
		return store.noteDamage(f, err)
	}
	if err := h.fs.admit(size); err != nil {
		return err
	}
	defer h.fs.admitted.Add(-size)
	h.end = size
	h.file.ID, h.err = h.fs.commit(Op{Kind: Truncate, ID: f.ID, Offset: size, Sum: prefix.Sum}.Encode(nil))
	return h.err
}

func (h *handle) Close() error {
	if h.stored != nil {
		return h.stored.Close()
	}
	if h.refused && h.file.ID == 0 && h.end == 0 {
		return nil // a new file appears only together with its first write
	}
	return h.Sync()
}
