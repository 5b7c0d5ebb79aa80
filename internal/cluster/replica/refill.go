package replica

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/firemq/firemq/internal/vfs"
)

// CollectUnsynced is Collect for the files of which no byte was ever synced. Deleting those takes
// nothing that a power failure would leave.
func (s *Store) CollectUnsynced(index uint64, current []File) error {
	keep := slices.Clone(current)
	s.mu.Lock()
	for id := range s.copies {
		if !s.neverSynced(id) {
			keep = append(keep, File{ID: id})
		}
	}
	s.mu.Unlock()
	_, err := s.Collect(index, keep)
	return err
}

// Refill makes files durable that the store lists, but that may never have been synced. If one is
// incomplete, scan must pass the committed entries that wrote it to visit, oldest first. A file that
// is missing returns only if those entries include its creation.
func (s *Store) Refill(files []File, scan func(visit func(Entry) error) error) error {
	defer s.Close()
	missing := map[uint64]bool{}
	incomplete := map[uint64]File{}
	for _, f := range files {
		if err := vfs.DropCacheOf(s.fs, s.Path(f)); err != nil {
			return err
		}
		err := s.compare(f)
		missing[f.ID] = errors.Is(err, fs.ErrNotExist)
		if err != nil {
			incomplete[f.ID] = f
		}
		s.forgetSync(f)
	}
	if len(incomplete) == 0 {
		return s.Sync(files)
	}
	written := map[uint64]int64{}
	err := scan(func(e Entry) error {
		op, isWrite := decodeWrite(e.Index, e.Data)
		f, wanted := incomplete[op.ID]
		end := op.Offset + int64(len(op.Data))
		// Apply has rejected an append that overlaps an earlier one.
		if !isWrite || !wanted || op.Offset < written[f.ID] || end > f.Size {
			return nil
		}
		if missing[f.ID] && op.Kind != Create {
			return nil
		}
		missing[f.ID] = false
		written[f.ID] = end
		f.Size = op.Offset
		return s.write(f, op.Data)
	})
	if err != nil {
		return err
	}
	return s.Sync(slices.DeleteFunc(slices.Clone(files), func(f File) bool { return missing[f.ID] }))
}
