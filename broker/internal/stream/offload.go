package stream

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"math"
	"path/filepath"
	"slices"

	"github.com/firemq/firemq/internal/offload"
)

// Offloading removes the local file of a closed segment that a bucket has. The segment stays in its Log and
// in the journal, so offsets and retention do not change. This file implements offload.Segments, cold.go
// reads offloaded segments, and summary.go recovers them.

// LocalRetention says how much of a stream stays on disk. A negative limit is none.
type LocalRetention struct {
	Bytes int64
	Age   int64 // ms
}

// offloadState is guarded by Log.mu.
type offloadState struct {
	segments  int
	bytes     int64
	prefix    int   // the index of the first local segment; only a repair leaves offloaded ones after it
	readBytes int64 // since the start
}

// countOffloaded follows the offloading of a segment with the sign 1, and its removal with -1. l.mu is held.
func (l *Log) countOffloaded(s *segment, sign int) {
	o := &l.offloaded
	if s.offloaded {
		o.segments += sign
		o.bytes += int64(sign) * s.size
		o.prefix += min(sign, 0)
	}
	for o.prefix < len(l.segments) && l.segments[o.prefix].offloaded {
		o.prefix++
	}
}

// offloads requires l.mu, like the next four methods.
func (l *Log) offloads() bool {
	return l.config.Local != nil && l.set.o.Tier.HasBucket() && l.config.Compaction == nil && !l.compaction.running && !l.closed
}

// canOffload waits until the journal has recorded that a part of the successor is stored, because recovery
// must never have to write to an offloaded segment.
func (l *Log) canOffload(i int) bool {
	return l.offloads() && i+1 < len(l.segments) && l.segments[i].number < l.stateSegment && l.segments[i+1].base < l.recorded
}

// offloadable yields the indexes of the local segments that can be offloaded, oldest first.
func (l *Log) offloadable() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := l.offloaded.prefix; l.canOffload(i); i++ {
			if s := &l.segments[i]; !s.offloaded && s.size > 0 && !yield(i) {
				return
			}
		}
	}
}

// offloadAt returns when local retention ends for a segment, if the stream does not change.
func (l *Log) offloadAt(i int, now int64) int64 {
	limit, next := l.config.Local, &l.segments[i+1]
	switch {
	case limit.Bytes >= 0 && l.committed.at-next.base >= limit.Bytes:
		return now
	case limit.Age < 0:
		return math.MaxInt64
	case next.after-now > ClockTolerance: // a wrong clock must not keep all later segments on disk
		return now
	}
	return addTime(next.after, limit.Age)
}

// scheduleOffload lists the stream if a segment is due, and otherwise returns when one will be.
func (l *Log) scheduleOffload(now int64) int64 {
	for i := range l.offloadable() {
		l.set.tiered.add(l)
		if at := l.offloadAt(i, now); at > now {
			return at
		}
		l.set.offloadDue.add(l)
		break
	}
	return math.MaxInt64
}

// Due implements offload.Segments.
func (s *Set) Due(shortage int64) (b offload.Batch, _ error) {
	now := s.o.Now()
	// Each visited stream returns to the end of the list, so that none can take all batches.
	for n := s.offloadDue.len(); n > 0 && !b.Full(); n-- {
		for _, l := range s.offloadDue.take(1) {
			l.appendDue(&b, now)
		}
	}
	if b.Bytes < shortage && !b.Full() {
		s.appendOldest(&b, shortage, now)
	}
	if len(b.Names) > 0 {
		return b, s.o.MayOffload()
	}
	if shortage >= offload.DiskMargin {
		for _, l := range s.Logs() {
			l.closeEarly()
		}
	}
	return b, nil
}

// closeEarly is the last resort in a disk alarm, which the open segments of many partitions could
// otherwise keep up for ever. A later round offloads the segment.
func (l *Log) closeEarly() {
	const minBytes = 1 << 20
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.segments); n > 0 && l.offloads() && l.segments[n-1].size-l.stateSize >= minBytes {
		l.closeChunk()
		l.startSegment(0)
	}
}

func (l *Log) appendDue(b *offload.Batch, now int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.offloadable() {
		if b.Full() || l.offloadAt(i, now) > now {
			break
		}
		b.Names = append(b.Names, l.segments[i].name(l.ID))
		b.Bytes += l.segments[i].size
	}
	l.scheduleOffload(now)
}

// appendOldest adds the oldest segments of all streams, until the batch has the wanted size.
func (s *Set) appendOldest(b *offload.Batch, wanted, now int64) {
	type candidate struct {
		segment
		id    uint64
		ended int64
	}
	var all []candidate
	for _, l := range s.tiered.take(math.MaxInt) {
		var bytes, ended int64
		l.mu.Lock()
		for i := range l.offloadable() {
			ended = max(ended, l.segments[i+1].after) // keeps the stream's order after a wrong clock
			all = append(all, candidate{l.segments[i], l.ID, ended})
			bytes += l.segments[i].size
			if bytes >= wanted {
				break
			}
		}
		l.scheduleOffload(now)
		l.mu.Unlock()
	}
	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(a.ended, b.ended) })
	for i := 0; i < len(all) && b.Bytes < wanted && !b.Full(); i++ {
		if name := all[i].name(all[i].id); !slices.Contains(b.Names, name) {
			b.Names = append(b.Names, name)
			b.Bytes += all[i].size
		}
	}
}

var errArchiveRunning = errors.New("a backup archive is reading the local files")

// Offload implements offload.Segments.
func (s *Set) Offload(files []offload.File) error {
	for i := range files { // before the locks, because it can read from disk
		if l, g := s.owner(&files[i]); l != nil {
			files[i].Summary = l.summarize(&g)
		}
	}
	files, err := s.recordOffloaded(files)
	if err != nil || len(files) == 0 {
		return err
	}
	errs := make([]error, len(files))
	inParallel(len(files), func(i int) error {
		err := s.o.FS.Remove(filepath.Join(s.o.Dir, files[i].Name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs[i] = fmt.Errorf("the local copy of an offloaded segment stays until the next start: %w", err)
		}
		return nil
	})
	s.sweeping.Lock()
	s.closeFiles() // an open file keeps its disk space
	s.sweeping.Unlock()
	return cmp.Or(cmp.Or(errs...), s.o.FS.SyncDir(s.o.Dir))
}

// owner returns the segment of a file with its stream, or nil if it cannot be offloaded.
func (s *Set) owner(f *offload.File) (*Log, segment) {
	id, g, _ := parseName(f.Name)
	s.mu.Lock()
	l := s.logs[id]
	s.mu.Unlock()
	if l == nil {
		return nil, g
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.indexOf(&g)
	if i < 0 || l.segments[i].offloaded || l.segments[i].size != f.Size() || !l.canOffload(i) {
		return nil, g
	}
	return l, g
}

// recordOffloaded returns the files that it has added to the index. Its lock keeps retention and
// compaction from changing the segments in between.
func (s *Set) recordOffloaded(files []offload.File) (recorded []offload.File, _ error) {
	s.sweeping.Lock()
	defer s.sweeping.Unlock()
	if !s.removing.TryLock() {
		return nil, errArchiveRunning
	}
	defer s.removing.Unlock()
	var logs []*Log
	var segments []segment
	for i := range files {
		if l, g := s.owner(&files[i]); l != nil {
			recorded = append(recorded, files[i])
			logs = append(logs, l)
			segments = append(segments, g)
		}
	}
	if len(recorded) == 0 {
		return nil, nil
	}
	if err := s.o.RecordOffloaded(recorded); err != nil {
		return nil, err
	}
	for i, l := range logs {
		l.mu.Lock()
		g := &l.segments[l.indexOf(&segments[i])]
		g.offloaded = true
		l.countOffloaded(g, 1)
		l.reportChange()
		s.unswept.add(l)
		l.mu.Unlock()
	}
	return recorded, nil
}

// maintainIndex commits the removals of a Sweep, and keeps the disk space that offloading needs.
func (s *Set) maintainIndex() {
	if s.o.Tier == nil {
		return
	}
	err := s.o.Tier.Index.Flush()
	if err != nil && !s.indexFailed {
		s.o.Log.Error("cannot update the index of offloaded stream segments; retrying", "error", err)
	}
	s.indexFailed = err != nil
	if s.tiered.len() > 0 {
		s.o.Tier.Index.Reserve()
	}
}

// describeOffloaded completes the Stats of the segments after the first hidden ones. l.mu is held.
func (l *Log) describeOffloaded(s *Stats, hidden int) {
	o := &l.offloaded
	s.OffloadedSegments, s.OffloadedBytes = o.segments, o.bytes
	for i := 0; i < hidden && s.OffloadedSegments > 0; i++ {
		if l.segments[i].offloaded {
			s.OffloadedSegments--
			s.OffloadedBytes -= l.segments[i].size
		}
	}
	s.FirstLocal, s.ColdReadBytes = s.First, o.readBytes
	if o.prefix > 0 && o.prefix < len(l.segments) {
		s.FirstLocal = max(s.First, l.segments[o.prefix].first)
	}
}

// OffsetsOf returns the first offset of the segment with a file name, and the offset after it.
func (l *Log) OffsetsOf(name string) (first, end uint64) {
	_, s, _ := parseName(name)
	end, _ = l.endOf(&s)
	return s.first, max(end, s.first)
}
