package journal

import (
	"errors"
	"fmt"
	"slices"

	"github.com/firemq/firemq/internal/vfs"
)

// A copy segment has only messages that compaction has copied. It is written beside the commits, so
// they do not wait for it, and new traffic does not dilute it and cause another copy.
//
// Its number is one that the log has skipped, after the originals and before the current segment.
// Whatever settles a message that is live after BeginCopy therefore follows the copy, as for Move. In
// place of a predecessor, its header has the end of the log at BeginCopy.

const (
	// skippedNumbers is how many numbers the log skips at once, which costs an early seal.
	skippedNumbers = 1024
	// copySuffix follows the name of a copy segment until it is complete.
	copySuffix = ".tmp"
)

func (h header) isCopy() bool   { return h.prev > h.number }
func (s *segment) isCopy() bool { return s.prev > s.number }

// CopyWriter writes a copy segment. One exists at a time, and it belongs to the goroutine that writes
// checkpoints. It needs data format 9.
type CopyWriter struct {
	j       *Journal
	s       *segment
	f       vfs.File // nil once closed
	buf     []byte
	written int64
	tally   Tally
}

// CopyCapacity returns the total MessageSize that fits into a copy segment.
func (j *Journal) CopyCapacity() int64 { return j.limit - headerBytes }

// BeginCopy starts a copy segment for messages of the sealed segments up to the number newest. The
// caller must Close it. Lock is not held.
func (j *Journal) BeginCopy(newest uint64) (*CopyWriter, error) {
	if j.skipped.First <= newest || j.skipped.First > j.skipped.Last {
		skipped, pos, err := j.skipNumbers()
		if err == nil {
			err = j.Sync(pos)
		}
		if err != nil {
			return nil, fmt.Errorf("reserve numbers for copy segments: %w", err)
		}
		j.skipped = skipped
	}
	s := j.insertCopy(j.skipped.First)
	if s == nil {
		return nil, errGone
	}
	j.skipped.First++
	w := &CopyWriter{j: j, s: s, buf: header{s.number, s.prev, s.segSize, s.epoch}.append(nil)}
	var err error
	w.f, err = j.o.FS.Create(s.name + copySuffix)
	if err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// skipNumbers seals the current segment and leaves a gap after it, which is certain when the returned
// position is committed.
func (j *Journal) skipNumbers() (SegmentRange, Position, error) {
	j.keeping.Lock()
	defer j.keeping.Unlock()
	j.opening.Lock()
	defer j.opening.Unlock()
	j.files.Lock()
	defer j.files.Unlock()
	j.mu.Lock()
	next := j.next
	j.mu.Unlock()
	if next != nil && next.exists.Load() {
		if err := j.uninstall(next); err != nil {
			return SegmentRange{}, 0, err
		}
	}
	j.Lock()
	defer j.Unlock()
	if j.closed || j.failed != nil {
		return SegmentRange{}, 0, errClosed
	}
	j.Settle(0, 1, 1) // no queue has id 0; a segment without a record cannot be sealed
	skipped := SegmentRange{j.next.number, j.next.number + skippedNumbers - 1}
	j.next = j.newSegment(skipped.Last+1, j.cur.number)
	j.cur.early = true
	return skipped, j.appendManifest(), nil
}

// uninstall takes back the file of a segment that has not been written. files is held.
func (j *Journal) uninstall(s *segment) error {
	if j.hasSpare.Load() || s.grows {
		err := j.o.FS.Remove(s.name) // the next install syncs the directory
		s.exists.Store(err != nil)
		return err
	}
	if err := j.o.FS.Rename(s.name, j.path(spareName)); err != nil {
		return err
	}
	s.exists.Store(false)
	// The old name must be gone for good before the file gets another header.
	if err := j.o.FS.SyncDir(j.o.Dir); err != nil {
		return errors.Join(err, j.o.FS.Remove(j.path(spareName)))
	}
	j.hasSpare.Store(true)
	return nil
}

// insertCopy adds an incomplete segment to the table, where it keeps the later settle records. It
// returns nil if all earlier segments have been freed.
func (j *Journal) insertCopy(number uint64) *segment {
	j.keeping.Lock()
	defer j.keeping.Unlock()
	j.extent.mu.Lock()
	first := j.extent.first
	j.extent.mu.Unlock()
	if first > number {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	s := j.newSegment(number, j.End())
	s.sealed, s.incomplete, s.grows = true, true, true
	s.exists.Store(true)
	s.live.Store(1) // until Close
	j.log.Store(j.log.Load().add(s, 1))
	return s
}

// Add copies a message for targets that were live after BeginCopy, and returns its new position. They
// count as live there only after Journal.Adopt.
func (w *CopyWriter) Add(targets []Target, weight int64, payload []byte) Position {
	size := MessageSize(len(targets), len(payload))
	if w.written+int64(len(w.buf))+size > w.j.limit {
		panic("BUG: journal: the copies exceed CopyCapacity")
	}
	w.tally.Add(len(targets), weight, size)
	return w.append(kindMoved, targets, payload)
}

func (w *CopyWriter) append(k kind, targets []Target, payload []byte) Position {
	start, payloadAt := len(w.buf), recordHead+len(targets)*targetBytes
	size := int(MessageSize(len(targets), len(payload)))
	w.buf = slices.Grow(w.buf, size)[:start+size]
	clear(w.buf[len(w.buf)-alignment:]) // the padding
	rec := w.buf[start : start+payloadAt+len(payload)]
	pos := w.s.base + uint64(w.written) + uint64(start)
	putTargets(rec[recordHead:], targets)
	copy(rec[payloadAt:], payload)
	// Each record claims that all before it was synced, which is true once the file has its name.
	putHead(rec, int64(pos-w.s.base), k, len(targets))
	putChecks(rec, w.s.epoch, pos)
	return pos
}

// Buffered returns the number of bytes that Flush would write.
func (w *CopyWriter) Buffered() int { return len(w.buf) }

// Flush writes and syncs the copies so far. After an error, only Close may be called.
func (w *CopyWriter) Flush() error {
	if _, err := w.f.WriteAt(w.buf, w.written); err != nil {
		return err
	}
	w.written += int64(len(w.buf))
	w.buf = w.buf[:0]
	return w.f.Sync()
}

// Commit makes the segment durable and readable, and returns its number. The caller then moves the
// messages to their copies, and writes no checkpoint until it has finished.
func (w *CopyWriter) Commit() (uint64, error) {
	j, s := w.j, w.s
	w.append(kindSeal, nil, nil)
	err := errors.Join(w.Flush(), w.f.Close())
	w.f = nil
	if err == nil {
		err = j.o.FS.Rename(s.name+copySuffix, s.name)
	}
	if err != nil {
		return 0, err
	}
	err = j.o.FS.SyncDir(j.o.Dir)
	j.Lock()
	defer j.Unlock()
	// If the name is not durable, the segment stays unused and is freed like any other.
	s.end, s.incomplete, s.unlisted = w.written, false, err != nil
	s.tally = w.tally
	s.completedAt = j.appendManifest()
	return s.number, err
}

// Close discards the segment unless it was committed, and otherwise lets the journal free it.
func (w *CopyWriter) Close() {
	j, s := w.j, w.s
	defer j.kickKeeper()
	if !s.incomplete {
		s.live.Add(-1)
		return
	}
	if w.f != nil {
		w.f.Close()
	}
	j.o.FS.Remove(s.name + copySuffix) // or the next start does
	j.mu.Lock()
	defer j.mu.Unlock()
	j.log.Store(j.log.Load().drop(s))
}

// lacks reports whether f is a copy segment that precedes the checkpoint's position, but was
// completed after the checkpoint. Its records are replayed right after the checkpoint's state.
func (c *Checkpoint) lacks(f *file) bool {
	if c == nil || f.s == nil || !f.isCopy() || f.s.base > c.pos {
		return false
	}
	if k := c.find(f.number); k != nil {
		return k.epoch == f.epoch && k.end == headerBytes
	}
	return f.prev >= c.pos
}

// replayLateCopies replays the files that the checkpoint lacks.
func (j *Journal) replayLateCopies(files []file, cp *Checkpoint, r Replay) error {
	for i := range files {
		if !cp.lacks(&files[i]) {
			continue
		}
		sc, err := files[i].s.scan()
		if err != nil {
			return err
		}
		err = j.replayFile(files[:i+1], sc, false, nil, r)
		sc.release()
		if err != nil {
			return err
		}
	}
	return nil
}
