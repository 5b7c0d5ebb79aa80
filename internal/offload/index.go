package offload

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"

	"github.com/firemq/firemq/internal/vfs"
)

// minGarbageBytes of outdated records make a new log worthwhile, if they also exceed the current ones.
const minGarbageBytes = 64 << 10

// Index is the Listing of a data directory. It has no files until the first Add. Its methods are safe for
// concurrent use, and only those that return an error wait for the disk.
type Index struct {
	fs  vfs.FS
	dir string

	writing  sync.Mutex // guards the next three fields
	written  Head       // what the log has; ahead of head after an error
	unusable bool       // the log's content is unknown, so the next write starts another
	reserved bool

	mu       sync.Mutex
	listing  *Listing
	pending  []byte // records of listing that the log lacks
	bucket   string
	head     Head // committed
	revision uint64
}

// NewIndex returns an empty index for a data directory. Its first Add replaces any stored one.
func NewIndex(fsys vfs.FS, data string) *Index {
	return &Index{fs: fsys, dir: filepath.Join(data, Dir), listing: new(Listing)}
}

// OpenIndex reads the index of a data directory, and changes no file.
func OpenIndex(fsys vfs.FS, data string, required bool) (*Index, error) {
	x := NewIndex(fsys, data)
	content, err := vfs.ReadFile(fsys, x.path(HeadFile), maxRecordBytes)
	if errors.Is(err, fs.ErrNotExist) && !required {
		return x, nil
	}
	if err == nil {
		x.head, err = ParseHead(content)
	}
	if err == nil {
		err = x.readLog()
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: %v", ErrDamaged, err)
	}
	if err != nil {
		return nil, err
	}
	x.written, x.bucket = x.head, x.head.Bucket
	return x, nil
}

func (x *Index) path(name string) string { return filepath.Join(x.dir, name) }

func (x *Index) readLog() error {
	f, err := x.fs.Open(x.path(x.head.Log))
	if err != nil {
		return err
	}
	defer f.Close()
	x.listing, err = ReadListing(x.head, io.NewSectionReader(f, 0, x.head.Size))
	if replicated, ok := x.fs.(vfs.Replicated); ok && err != nil {
		return cmp.Or(replicated.Verify(x.path(x.head.Log)), err) // starts the repair from another node
	}
	return err
}

// Repair removes what was written without being committed. It precedes the first change after OpenIndex.
func (x *Index) Repair() error {
	x.writing.Lock()
	defer x.writing.Unlock()
	if x.written.Log == "" {
		return nil
	}
	f, err := x.fs.OpenWrite(x.path(x.written.Log))
	if err != nil {
		return err
	}
	// A killed process may have left the head only in the page cache.
	if err := cmp.Or(f.Truncate(x.written.Size), f.Close(), x.fs.SyncDir(x.dir)); err != nil {
		return err
	}
	x.removeOtherLogs()
	return nil
}

// removeOtherLogs ignores errors, because the next start tries again.
func (x *Index) removeOtherLogs() {
	names, _ := x.fs.List(x.dir)
	for _, name := range names {
		if strings.HasSuffix(name, LogSuffix) && name != x.written.Log {
			x.fs.Remove(x.path(name))
		}
	}
}

// Add adds or replaces files, and commits that. After an error, it has changed nothing in memory.
func (x *Index) Add(files []File) error {
	x.writing.Lock()
	defer x.writing.Unlock()
	// Repeated failures would otherwise collect ever more records.
	if err := x.commit(); err != nil {
		return err
	}
	var undo []string
	var err error
	x.mu.Lock()
	for _, f := range files {
		removal := f.Name + endOfName
		undo = append(undo, cmp.Or(x.listing.first(removal, removal), removal))
		if !x.apply(f.encode()) {
			err = fmt.Errorf("cannot record the offloaded segment %q: invalid name or extent", f.Name)
		}
	}
	x.mu.Unlock()
	if err == nil {
		x.unusable = x.written.Log == "" // creates the index even without a file
		err = x.commit()
	}
	if err != nil {
		x.mu.Lock()
		defer x.mu.Unlock()
		for _, record := range undo {
			x.apply(record)
		}
	}
	return err
}

// apply requires mu.
func (x *Index) apply(record string) bool {
	valid := x.listing.apply(record)
	if valid {
		x.pending = appendText(x.pending, record)
	}
	return valid
}

// Remove forgets a file, and reports whether it was listed. A crash before the next Flush brings it back.
func (x *Index) Remove(name string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	removal := name + endOfName
	return x.listing.first(removal, removal) != "" && x.apply(removal)
}

// markLost sets Extent.Lost, which the next Flush commits.
func (x *Index) markLost(id extentID, cause Cause) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if f, _ := x.listing.Lookup(id.file); id.index < len(f.Extents) {
		e := &f.Extents[id.index]
		e.Lost, e.OnlyDamaged = true, cause == Damaged
		x.apply(f.encode())
	}
}

// Flush commits all changes. It does no I/O if there are none.
func (x *Index) Flush() error {
	x.writing.Lock()
	defer x.writing.Unlock()
	return x.commit()
}

// Rewrite replaces both files with the content of memory, after damage to the log.
func (x *Index) Rewrite() error {
	x.writing.Lock()
	defer x.writing.Unlock()
	x.unusable = true
	return x.commit()
}

func (x *Index) commit() error {
	x.mu.Lock()
	before, pending := x.head, x.pending
	x.written.Bucket = x.bucket
	var all *Listing // nil unless a new log is due
	wasteful := len(pending) > 0 && x.written.Size+int64(len(pending)) > 2*x.listing.space+minGarbageBytes
	if x.unusable || wasteful || len(pending) > 0 && x.written.Log == "" {
		all = x.listing.clone()
	}
	x.mu.Unlock()
	if err := x.writeLog(pending, all); err != nil {
		return fmt.Errorf("write the index of offloaded segments: %w", err)
	}
	x.mu.Lock()
	x.pending = append([]byte(nil), x.pending[len(pending):]...)
	x.mu.Unlock()
	if x.written.Log == "" || x.written == before {
		return nil
	}
	if err := x.withReserve(func() error { return vfs.WriteFile(x.fs, x.path(HeadFile), x.written.Encode()) }); err != nil {
		return err
	}
	x.mu.Lock()
	x.head = x.written
	x.revision++
	x.mu.Unlock()
	if x.written.Log != before.Log {
		x.removeOtherLogs()
	}
	return nil
}

// writeLog appends pending, or else starts a log with all.
func (x *Index) writeLog(pending []byte, all *Listing) error {
	switch {
	case all != nil && (x.unusable || x.written.Log == ""):
		return x.withReserve(func() error { return x.startLog(all) })
	case len(pending) == 0:
		return nil
	case all != nil && vfs.CheckSpace(x.fs, x.dir, 2*all.space) == nil && x.startLog(all) == nil:
		return nil
	}
	err := x.withReserve(func() error { return x.appendLog(pending) })
	x.unusable = err != nil && !vfs.Full(err) // without space, the same bytes are written again
	return err
}

// startLog chooses a random name, because a backup takes a known name for the same file.
func (x *Index) startLog(all *Listing) error {
	h := Head{Bucket: x.written.Bucket, Log: fmt.Sprintf("%016x%s", rand.Uint64(), LogSuffix)}
	if err := x.fs.MakeDir(x.dir); err != nil {
		return err
	}
	f, err := x.fs.Create(x.path(h.Log))
	if err != nil {
		return err
	}
	err = finish(f, all.writeTo(io.MultiWriter(io.NewOffsetWriter(f, 0), &h)))
	if err := cmp.Or(err, x.fs.SyncDir(x.dir)); err != nil {
		x.fs.Remove(x.path(h.Log))
		return err
	}
	x.written, x.unusable = h, false
	return nil
}

func (x *Index) appendLog(records []byte) error {
	f, err := x.fs.OpenWrite(x.path(x.written.Log))
	if err != nil {
		return err
	}
	_, err = f.WriteAt(records, x.written.Size)
	if err := finish(f, err); err != nil {
		return err
	}
	x.written.Write(records)
	return nil
}

// finish closes a file, and first fsyncs it unless writing has failed.
func finish(f vfs.File, writeErr error) error {
	if writeErr != nil {
		f.Close()
		return writeErr
	}
	if err := cmp.Or(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("fsync: %v", err) // not wrapped: a failed fsync must never be retried
	}
	return nil
}

// Listing returns the files as they are now, in constant time.
func (x *Index) Listing() *Listing {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.listing.clone()
}

// Lookup finds a file by its name.
func (x *Index) Lookup(name string) (File, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.listing.Lookup(name)
}

func (x *Index) next(name string) (File, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.listing.next(name)
}

// Totals returns the number and the size of the segments.
func (x *Index) Totals() (segments int, bytes int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.listing.Totals()
}

// Head returns the committed head, and a number that rises with it. Log is empty if there are no files.
func (x *Index) Head() (_ Head, revision uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.head, x.revision
}

// Bucket returns the URL at which the segments were last seen.
func (x *Index) Bucket() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.bucket
}

// SetBucket changes that URL with the next commit.
func (x *Index) SetBucket(url string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.bucket = url
}
