package journal

import (
	"errors"

	"github.com/firemq/firemq/internal/vfs"
)

// On a vfs.Replicated file system, segments grow by appending and are never preallocated or reused.
// A failover looks like a crash, and can leave an incomplete commit at the end of the log.

// Barrier returns a position that only a commit beginning after this call makes safe. In a cluster,
// that commit proves that this node was still the leader. Lock is held.
func (j *Journal) Barrier() Position {
	if len(j.batch) == 0 || j.closed {
		return j.Settle(0, 1, 1) // no queue has id 0
	}
	return j.batch[0].seg.base + uint64(j.batch[0].off)
}

// shortSegment returns the least size of a segment that ends early. A new segment takes five extra
// commits, and the backlog's target grows with their cost.
func (j *Journal) shortSegment() int64 { return max(12<<20, 8*j.o.Backlog.Target()) }

// endIfConsumed seals the current segment at the next append if consumers have taken most of it. Nodes
// leave such a file in dirty pages until it is removed, and any sync of their file system writes those
// at once. mu is held.
func (j *Journal) endIfConsumed() {
	s := j.cur
	if j.replica == nil || s.end < j.shortSegment() || j.hasNeededStreams(s) {
		return
	}
	s.early = s.early || j.usageOf(s).Live < s.end/3
}

// createReplicated creates a segment's file with its header. files is held.
func (j *Journal) createReplicated(s *segment) error {
	f, err := j.o.FS.Create(s.name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(header{s.number, s.prev, s.segSize, s.epoch}.append(nil), 0)
	err = syncAndClose(f, err)
	s.grows = true
	s.exists.Store(err == nil)
	return err
}

// truncate cuts a segment's file after its last record.
func (j *Journal) truncate(s *segment, end int64) error {
	f, err := j.o.FS.OpenWrite(s.name)
	if err != nil {
		return err
	}
	err = syncAndClose(f, f.Truncate(end))
	if err == nil {
		s.allocated.Store(end)
	}
	// A reader may have mapped the file, and a mapping does not follow the cut.
	return errors.Join(err, s.close(false))
}

func syncAndClose(f vfs.File, err error) error {
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
