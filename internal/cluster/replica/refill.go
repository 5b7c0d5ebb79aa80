package replica

import (
	"errors"
	"io/fs"
)

// Refill makes files durable that the store lists, but that may never have been synced. If one is
// incomplete, scan must pass the committed entries that wrote it to visit, oldest first. A file that
// is missing was deleted on purpose, and stays missing.
func (s *Store) Refill(files []File, scan func(visit func(Entry) error) error) error {
	defer s.Close()
	var present []File
	incomplete := map[uint64]File{}
	for _, f := range files {
		err := s.compare(f)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		present = append(present, f)
		if err != nil {
			incomplete[f.ID] = f
		}
		s.forgetSync(f)
	}
	if len(incomplete) == 0 {
		return s.Sync(present)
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
		written[f.ID] = end
		f.Size = op.Offset
		return s.write(f, op.Data)
	})
	if err != nil {
		return err
	}
	return s.Sync(present)
}
