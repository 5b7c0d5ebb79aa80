package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"github.com/firemq/firemq/internal/vfs"
)

// extent is the part of the log that must exist. Segment headers link only to their predecessor,
// so without it missing first or last segments would look like a shorter log.
//
// It is stored as the name of an empty file. A rename is atomic, needs neither a descriptor nor a
// data block, and is ordered with the renames and removals of segments in the same directory.
type extent struct {
	first uint64   // segments with lower numbers were freed
	end   Position // at least this much was committed
}

const extentFormat = "extent-%d-%d"

func (e extent) name() string { return fmt.Sprintf(extentFormat, e.first, e.end) }

func parseExtent(name string) (e extent, ok bool) {
	_, err := fmt.Sscanf(name, extentFormat, &e.first, &e.end)
	return e, err == nil && e.name() == name
}

// extentFile is the extent on disk.
type extentFile struct {
	mu sync.Mutex // a leaf
	extent
	exists bool
}

// foundExtent takes an extent file into account at Open. A backup restored over the directory can
// leave several; the latest counts.
func (j *Journal) foundExtent(e extent) {
	x := &j.extent
	if !x.exists {
		x.extent, x.exists = e, true
		return
	}
	if e.end > x.end || e.end == x.end && e.first > x.first {
		x.extent, e = e, x.extent
	}
	j.afterReplay(func() error { return j.o.FS.Remove(j.path(e.name())) })
}

// updateExtent changes the extent file. The change is durable with the next directory sync.
func (j *Journal) updateExtent(change func(*extent)) error {
	x := &j.extent
	x.mu.Lock()
	defer x.mu.Unlock()
	e := x.extent
	change(&e)
	if x.exists && e != x.extent {
		err := j.o.FS.Rename(j.path(x.name()), j.path(e.name()))
		if vfs.Full(err) {
			// Freeing segments must work on a full disk, and no extent is better than a wrong one.
			if err = j.o.FS.Remove(j.path(x.name())); err == nil {
				err = fs.ErrNotExist
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			x.exists = false
		} else if err != nil {
			return err
		}
	}
	x.extent = e
	if !x.exists {
		if f, err := j.o.FS.Create(j.path(e.name())); err == nil { // else retried by the next update
			x.exists = true
			return f.Close()
		}
	}
	return nil
}

// markCommitted raises the extent's end. It is a lower bound, so a failure loses nothing.
func (j *Journal) markCommitted(end Position) {
	if err := j.updateExtent(func(e *extent) { e.end = max(e.end, end) }); err != nil {
		j.o.Log.Warn("journal: cannot update the extent file", "err", err)
	}
}

// checkHead reports segments that are missing before the first file.
func (j *Journal) checkHead(files []file, r Replay) {
	if first := j.extent.first; first > 0 && len(files) > 0 && files[0].number > first {
		j.reportMissing(first, files[0].number-1, "start", r)
	}
}

// checkTail reports committed records that are missing after the last file. proven is the
// highest position known to have been committed.
func (j *Journal) checkTail(files []file, proven Position, r Replay) (lost bool) {
	end := j.committed.Load()
	if len(files) == 0 {
		end = j.extent.first << j.shift // every segment may have been freed
	}
	if proven <= end {
		return false
	}
	from, to := j.extent.first, (proven-1)>>j.shift
	if len(files) > 0 {
		last := files[len(files)-1]
		from = last.number + max(1, uint64((last.size+j.segSize-1)/j.segSize))
		if from > to && last.s != nil {
			j.report(r, Damage{
				File: last.s.name, Offset: last.s.end, Bytes: int64(proven - end), Pos: end,
				Reason: "committed records are missing at the end of the journal",
			})
		}
	}
	if from == to && proven == to<<j.shift+headerBytes {
		return false // the log ended in a segment without records, which Open drops
	}
	if from == 0 {
		j.report(r, Damage{File: j.o.Dir, Reason: "all segments of the journal are missing"})
	} else if from <= to {
		j.reportMissing(from, to, "end", r)
	}
	return true
}

func (j *Journal) reportMissing(from, to uint64, where string, r Replay) {
	what := fmt.Sprintf("segments %d to %d are", from, to)
	if from == to {
		what = fmt.Sprintf("segment %d is", from)
	}
	j.report(r, Damage{
		File: j.path(segmentName(from)), Pos: from << j.shift,
		Reason: fmt.Sprintf("%s missing at the %s of the journal", what, where),
	})
}
