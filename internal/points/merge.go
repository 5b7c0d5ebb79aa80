package points

import (
	"context"
	"errors"

	"github.com/firemq/firemq/internal/backup"
)

// merge replaces adjacent extents of one file with an object of their own. Otherwise a slowly growing
// file would have an extent for each point, and would keep the removed messages of other files in the
// packs that it shares with them.
type merge struct {
	file   backup.File
	inputs []extent
	result extent // zero until it is uploaded
}

// planMerges covers all packed extents. A merge also takes the small extents before it that are not
// much larger. Their sizes then grow geometrically, so that few remain and each byte is sent only a few times.
func planMerges(f backup.File, extents []extent) (merges []merge) {
	free := 0 // the first extent after the previous merge
	for from := 0; from < len(extents); from++ {
		if from < free || !extents[from].Packed {
			continue
		}
		to := from + 1
		size := extents[from].Length
		adjacent := func(i int) bool { return extents[i-1].end() == extents[i].At }
		for to < len(extents) && extents[to].Packed && adjacent(to) && size+extents[to].Length <= maxObjectBytes {
			size += extents[to].Length
			to++
		}
		for from > free && adjacent(from) && size < packBelow && extents[from-1].Length <= size+size/2 {
			from--
			size += extents[from].Length
		}
		merges = append(merges, merge{file: f, inputs: extents[from:to]})
		free = to
	}
	return merges
}

// mergeExtents reads from the local disk, which costs no requests. It leaves what takes too long to
// the next cleanup.
func (s *session) mergeExtents(ctx context.Context, sequence int64) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupInterval*3/4)
	defer cancel()
	files, versions := s.uploaded.snapshot()
	disk, err := s.capture(ctx)
	if err != nil {
		return err
	}
	defer disk.Release()
	var merges []merge
	for _, f := range disk.files {
		var planned []merge
		if f.Version == versions[f.Name] && f.Size >= files[f.Name].Size {
			planned = planMerges(f, files[f.Name].Extents)
		}
		if f.Segment || len(planned) == 0 {
			disk.Unpin(f)
		}
		merges = append(merges, planned...)
	}
	err = s.sendMerges(disk, merges, objectID{sequence, s.writer, 0}, cleanupWorkers)
	s.uploaded.replace(merges, true)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil
	}
	return err
}

// sendMerges numbers the objects from first on. It skips the files that it cannot read.
func (s *session) sendMerges(disk *local, merges []merge, first objectID, workers int) error {
	return inParallel(workers, len(merges), func(i int) error {
		id := first
		id.number += int64(i)
		err := s.sendMerge(disk, id.key(), &merges[i])
		if _, unreadable := errors.AsType[*readError](err); !unreadable {
			return err
		}
		if !errors.Is(err, backup.ErrGone) {
			s.Log.Warn("cannot merge the uploads of a file; the bucket keeps them", "error", err)
		}
		return nil
	})
}

func (s *session) sendMerge(disk *local, key string, m *merge) error {
	pieces := make([]piece, len(m.inputs))
	for i, e := range m.inputs {
		pieces[i] = piece{m.file, e.At, e.end()}
	}
	o, err := disk.prepare(pieces, disk.paced())
	if err != nil {
		return err
	}
	for i, e := range m.inputs {
		if o.sums[i] != e.Sum { // the bucket has the intact bytes
			// In a cluster, the check starts a repair and fails.
			_, _, err := disk.check(m.file, backup.Mark{})
			if err == nil {
				s.reportDamage(m.file.Name, e.At)
			}
			return err
		}
	}
	if err := s.Store.Put(disk.ctx, key, o.body); err != nil {
		return err
	}
	s.stored.Add(o.body.Size)
	m.result = extent{At: m.inputs[0].At, Length: o.body.Size, Object: key, Sum: o.total}
	return nil
}
