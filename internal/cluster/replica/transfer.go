package replica

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"

	"github.com/firemq/firemq/internal/iopace"
	"github.com/firemq/firemq/internal/vfs"
)

// ErrDamaged reports that this node's copy of a file differs from what the cluster committed.
var ErrDamaged = errors.New("local copy is damaged")

var errChecksum = errors.New("checksum mismatch")

// ChunkSize is the most bytes that Send passes to one Write.
const ChunkSize = 256 << 10

// syncInterval limits the dirty pages of a transfer, which would delay the fsync of the Raft log.
const syncInterval = 8 << 20

// Source writes the bytes of f from an offset to f.Size.
type Source func(f File, from int64, w io.Writer) error

// Remainder is the part of a file from an offset to its end.
type Remainder struct {
	File File
	From int64
}

// Pipeline returns a Source that may request the ranges ahead. The caller reads exactly those ranges
// in their order, or stops using the Pipeline.
type Pipeline func([]Remainder) Source

// OneByOne is a Pipeline that requests nothing ahead.
func (src Source) OneByOne([]Remainder) Source { return src }

// planFiles is how many local copies a fetch examines at a time, while the sender waits.
const planFiles = 1024

// copyRange writes the stored bytes of f, starting at from, to w.
func (s *Store) copyRange(f File, from int64, w io.Writer) error {
	h, err := s.fs.Open(s.Path(f))
	if err != nil {
		return err
	}
	defer h.Close()
	return CopyRange(w, h, from, f.Size)
}

// CopyRange writes a range of a file to w. A file that ends earlier is an error.
func CopyRange(w io.Writer, file io.ReaderAt, from, to int64) (err error) {
	buf := chunks.Get().(*[ChunkSize]byte)
	defer chunks.Put(buf)
	for ; from < to && err == nil; from += ChunkSize {
		chunk := buf[:min(ChunkSize, to-from)]
		if err = vfs.ReadFull(file, chunk, from); err == nil {
			_, err = w.Write(chunk)
		}
	}
	return err
}

var chunks = sync.Pool{New: func() any { return new([ChunkSize]byte) }}

func (s *Store) compare(f File) error {
	return s.compareThrough(f, func(w io.Writer) io.Writer { return w })
}

func (s *Store) compareThrough(f File, wrap func(io.Writer) io.Writer) error {
	var stored File
	err := s.copyRange(f, 0, wrap(&stored))
	if err == nil && stored.Sum != f.Sum {
		return errChecksum
	}
	return err
}

// Verify compares the first f.Size stored bytes with f.Sum, and records a mismatch for repair.
func (s *Store) Verify(f File) error { return s.noteDamage(f, s.compare(f)) }

// VerifyAfter is Verify for a file whose first size bytes were found to have a checksum. It reads those
// again only after a mismatch. It also writes what it reads to pace, whose error ends it.
func (s *Store) VerifyAfter(f File, size int64, sum uint32, pace io.Writer) error {
	stored := File{Sum: sum}
	err := s.copyRange(f, size, io.MultiWriter(&stored, pace))
	if err == nil && stored.Sum == f.Sum {
		return nil
	}
	if _, err := pace.Write(nil); err != nil {
		return err
	}
	return s.Verify(f)
}

// Scrub is Verify in the background. It yields to commits until quit is closed.
func (s *Store) Scrub(f File, quit <-chan struct{}) error {
	return s.noteDamage(f, s.compareThrough(f, iopace.New(s.applied.Load, quit).Writer))
}

// noteDamage classifies an error from reading f. The result never matches fs.ErrNotExist.
func (s *Store) noteDamage(f File, err error) error {
	if err == nil || vfs.Full(err) { // Full: out of file descriptors
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if own := s.byID[f.ID]; own == nil || own.Size < f.Size || own.Amendments != f.Amendments {
		return fmt.Errorf("%s is not available on this node", f.Name)
	}
	s.damaged[f.ID] = fmt.Errorf("%s: %w: %v", s.Path(f), ErrDamaged, err)
	return s.damaged[f.ID]
}

// Damaged returns the files that need Repair.
func (s *Store) Damaged() (files []File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.damaged {
		if f := s.byID[id]; f != nil {
			files = append(files, *f)
		}
	}
	return files
}

// Damage returns the recorded damage of a file, or nil.
func (s *Store) Damage(f File) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.damaged[f.ID]
}

// Send is a Source. It verifies the file first, so damage does not spread to other nodes.
func (s *Store) Send(f File, from int64, w io.Writer) error {
	if from < 0 || from > f.Size {
		return fmt.Errorf("invalid range of %s", f.Name)
	}
	if err := s.Verify(f); err != nil {
		return err
	}
	return s.copyRange(f, from, w)
}

// CopyContent writes the content of f from an offset on, which skips the gaps.
func (s *Store) CopyContent(f File, from int64, w io.Writer) error {
	return s.CopyContentRange(f, from, f.Length(), w)
}

// CopyContentRange is CopyContent up to an offset.
func (s *Store) CopyContentRange(f File, from, to int64, w io.Writer) error {
	h, err := s.fs.Open(s.Path(f))
	if err != nil {
		return err
	}
	defer h.Close()
	return CopyRange(w, content{&f, h}, from, to)
}

// Fetch is FetchAll for one file.
func (s *Store) Fetch(f File, src Source) error { return s.FetchAll([]File{f}, src.OneByOne) }

// FetchAll completes the stored copies of files, without syncing them. It resumes an earlier attempt.
func (s *Store) FetchAll(files []File, pipeline Pipeline) error {
	for part := range slices.Chunk(files, planFiles) {
		ranges, err := s.remaining(part)
		if err != nil {
			return err
		}
		mismatched, err := s.downloadAll(ranges, pipeline)
		if err == nil { // a crash can leave holes in the earlier attempt
			mismatched, err = s.downloadAll(mismatched, pipeline)
		}
		if err != nil {
			return err
		}
		if len(mismatched) > 0 {
			return fmt.Errorf("%s: %w", mismatched[0].File.Name, errChecksum)
		}
	}
	return nil
}

// remaining returns a range for each file that is not known to be intact. The range is empty if the
// copy only has to be created or verified.
func (s *Store) remaining(files []File) (ranges []Remainder, _ error) {
	for _, f := range files {
		if s.copyOf(f.ID).intact >= f.Size {
			continue
		}
		r := Remainder{File: f}
		h, err := s.fs.Open(s.Path(f))
		if err == nil {
			r.From, err = h.Size()
			if r.From > s.copyOf(f.ID).written { // by an earlier process, whose fsync may have failed
				vfs.DropCache(h)
			}
			h.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
		ranges = append(ranges, r)
	}
	return ranges, nil
}

// downloadAll returns the whole range of each file that has a wrong checksum afterwards.
func (s *Store) downloadAll(ranges []Remainder, pipeline Pipeline) (mismatched []Remainder, _ error) {
	src := pipeline(slices.DeleteFunc(slices.Clone(ranges), func(r Remainder) bool { return r.From >= r.File.Size }))
	for _, r := range ranges {
		err := s.download(r.File, src, r.From)
		if errors.Is(err, errChecksum) {
			mismatched = append(mismatched, Remainder{File: r.File})
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", r.File.Name, err)
		}
	}
	return mismatched, nil
}

// Repair overwrites a damaged file from src. Memory mappings of the file see the result.
func (s *Store) Repair(f File, src Source) error {
	s.Close() // Apply may be writing to a file that was deleted
	if err := s.download(f, src, 0); err != nil {
		return err
	}
	return s.repaired(f)
}

// Recheck ends the damage of a file if it has the committed checksum again.
func (s *Store) Recheck(f File) error {
	if err := s.compare(f); err != nil {
		return err
	}
	return s.repaired(f)
}

func (s *Store) repaired(f File) error {
	s.repairs.Add(1)
	if err := s.syncAgain(f); err != nil {
		return err
	}
	s.mu.Lock()
	delete(s.damaged, f.ID)
	s.mu.Unlock()
	if now, ok := s.lookupID(f.ID); ok && (now.Size > f.Size || now.Amendments > f.Amendments) {
		s.Verify(now) // records any damage in the newer part
	}
	return nil
}

// syncAgain is Sync for a file whose synced bytes were overwritten.
func (s *Store) syncAgain(f File) error {
	s.forgetSync(f)
	return s.Sync([]File{f})
}

func (s *Store) forgetSync(f File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.copies[f.ID]
	c.synced = -1
	c.resynced = true
	s.copies[f.ID] = c
}

func (s *Store) download(f File, src Source, from int64) error {
	s.writing.Lock()
	h, err := s.openOrCreate(f)
	s.writing.Unlock()
	if err != nil {
		return err
	}
	defer h.Close()
	w := &syncingWriter{file: h, offset: from}
	if w.offset < f.Size {
		err = src(f, w.offset, w)
	}
	s.note(f.ID, w.offset, -1, -1)
	if w.syncErr != nil {
		s.dropUnsynced(f)
		return s.syncFailed(w.syncErr)
	}
	if err == nil {
		err = s.compare(f)
	}
	if err == nil {
		s.note(f.ID, f.Size, f.Size, -1)
	}
	return err
}

type syncingWriter struct {
	file             vfs.File
	offset, unsynced int64
	syncErr          error // a source may wrap or replace the error of Write
}

func (w *syncingWriter) Write(p []byte) (int, error) {
	n, err := w.file.WriteAt(p, w.offset)
	w.offset += int64(n)
	if w.unsynced += int64(n); err == nil && w.unsynced >= syncInterval {
		w.unsynced, w.syncErr = 0, w.file.Sync()
		err = w.syncErr
	}
	return n, err
}
