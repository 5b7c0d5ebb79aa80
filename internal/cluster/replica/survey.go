package replica

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/firemq/firemq/internal/vfs"
)

// A damaged copy still has intact records. Nodes survey their copies, and take from each other the
// ranges that they lack.

// Range is a part of a file's stored bytes.
type Range = Gap

// FindIntact calls intact, in ascending order, for the parts of a file's content that have correct
// checksums of their own.
type FindIntact func(name string, content *io.SectionReader, intact func(from, to int64))

// Survey describes one node's copy of a file.
type Survey struct {
	Whole  bool    `json:"whole,omitempty"`  // it has the committed checksum
	Intact []Range `json:"intact,omitempty"` // ascending, and not adjacent
	// Error is from a failed read. The bytes may be intact, so they must not be given up.
	Error string `json:"error,omitempty"`
}

// Survey examines the stored copy of f, which may be short or missing. It records damage for repair.
func (s *Store) Survey(f File, find FindIntact) (v Survey) {
	if s.Verify(f) == nil {
		return Survey{Whole: true, Intact: []Range{{0, f.Size}}}
	}
	h, err := s.fs.Open(s.Path(f))
	if errors.Is(err, fs.ErrNotExist) {
		return v
	}
	if err != nil {
		return Survey{Error: err.Error()}
	}
	defer h.Close()
	stored := &lenientReader{file: h}
	find(f.Name, io.NewSectionReader(content{&f, stored}, 0, f.Length()), func(from, to int64) {
		for from < to {
			pos, end := f.locate(from)
			n := min(to-from, end-pos)
			v.add(Range{pos, pos + n})
			from += n
		}
	})
	// find skips the files that have no records, so their read errors have not shown yet.
	CopyRange(io.Discard, stored, 0, f.Size)
	if stored.err != nil {
		v.Error = stored.err.Error()
	}
	return v
}

func (v *Survey) add(r Range) {
	if last := len(v.Intact) - 1; last >= 0 && v.Intact[last].To == r.From {
		v.Intact[last].To = r.To
		return
	}
	v.Intact = append(v.Intact, r)
}

// Lacks returns the parts of the ascending ranges that are not intact in this copy.
func (v Survey) Lacks(ranges []Range) (lacking []Range) {
	own := v.Intact
	for _, r := range ranges {
		for r.From < r.To {
			switch {
			case len(own) == 0 || own[0].From >= r.To:
				lacking = append(lacking, r)
				r.From = r.To
			case own[0].To <= r.From:
				own = own[1:]
			default:
				if own[0].From > r.From {
					lacking = append(lacking, Range{r.From, own[0].From})
				}
				r.From = own[0].To
			}
		}
	}
	return lacking
}

// lenientReader returns zeros for the blocks that are missing or unreadable.
type lenientReader struct {
	file io.ReaderAt
	err  error // the last, other than the end of the file
}

func (r *lenientReader) ReadAt(p []byte, off int64) (int, error) {
	if vfs.ReadFull(r.file, p, off) == nil {
		return len(p), nil
	}
	for rest := p; len(rest) > 0; {
		block := rest[:min(int64(len(rest)), blockSize-off%blockSize)]
		n, err := r.file.ReadAt(block, off)
		clear(block[n:])
		if err != nil && !errors.Is(err, io.EOF) {
			r.err = err
		}
		rest = rest[len(block):]
		off += int64(len(block))
	}
	return len(p), nil
}

// SendUnverified is a Source for the ranges that a Survey has found intact.
func (s *Store) SendUnverified(f File, from int64, w io.Writer) error {
	if from < 0 || from > f.Size {
		return fmt.Errorf("invalid range of %s", f.Name)
	}
	h, err := s.fs.Open(s.Path(f))
	if err != nil {
		return err
	}
	defer h.Close()
	// A record that ends with zeros is intact for a Survey even if the file lacks them.
	stored := &lenientReader{file: h}
	err = CopyRange(w, stored, from, f.Size)
	return errors.Join(err, stored.err)
}

// Patch overwrites ranges of a damaged file from src. The file stays damaged until Recheck succeeds.
func (s *Store) Patch(f File, ranges []Range, src Source) error {
	h, err := s.openInFull(f)
	if err != nil {
		return err
	}
	defer h.Close()
	for _, r := range ranges {
		prefix := f
		prefix.Size = min(r.To, f.Size)
		w := &syncingWriter{file: h, offset: r.From}
		err := src(prefix, r.From, w)
		if w.syncErr != nil {
			s.dropUnsynced(f)
			return s.syncFailed(w.syncErr)
		}
		if err != nil {
			return err
		}
	}
	return s.syncAgain(f)
}

// openInFull opens a file for writing, and fills any missing part with zeros.
func (s *Store) openInFull(f File) (vfs.File, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.closeHandles() // Apply may be writing to a file that was deleted
	h, err := s.openOrCreate(f)
	if err != nil {
		return nil, err
	}
	size, err := h.Size()
	if err == nil && size < f.Size {
		_, err = h.WriteAt([]byte{0}, f.Size-1)
	}
	if err != nil {
		h.Close()
		return nil, err
	}
	return h, nil
}

// RestoreEntry overwrites the data of a damaged log entry with the bytes that applying it has stored, if
// there are any. The caller must verify the result.
func (s *Store) RestoreEntry(index uint64, entry []byte) {
	op, isWrite := decodeWrite(index, entry)
	if !isWrite {
		return
	}
	// The file can be newer than the list of files.
	names, _ := s.fs.List(s.dir)
	for _, name := range names {
		if id, ok := storedID(name); !ok || id != op.ID {
			continue
		}
		if h, err := s.fs.Open(s.Path(File{Stored: name})); err == nil {
			vfs.DropCache(h) // SyncRestored does not write the bytes of a failed fsync
			h.ReadAt(op.Data, op.Offset)
			h.Close()
		}
	}
}

// SyncRestored makes durable all that RestoreEntry may have read. Unlike Sync it records nothing,
// because a file can have holes that the log has yet to fill.
func (s *Store) SyncRestored() error {
	stored, err := s.Stored()
	if err != nil {
		return err
	}
	stored = slices.DeleteFunc(stored, func(f File) bool { return s.copyOf(f.ID).synced >= f.Size })
	return NewStore(s.fs, s.dir, nil).Sync(stored)
}
