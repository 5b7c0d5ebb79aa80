package stream

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"sync"
)

// Sweep removes expired segments and the files of deleted streams, unless a backup is running. It
// looks only at the streams that have changed or reached a deadline.
func (s *Set) Sweep() {
	s.sweeping.Lock()
	defer s.sweeping.Unlock()
	if !s.removing.TryLock() {
		return
	}
	defer s.removing.Unlock()
	defer s.closeFiles() // an open file keeps its disk space
	logs := byID(s.deadlines.appendDue(s.unswept.take(math.MaxInt), s.o.Now()))
	gone := make([]bool, len(logs))
	budget := int64(markerBytesPerSweep)
	for i, l := range logs {
		l.loadRecordTime()
		l.loadBeginning()
		now := s.o.Now()
		budget = l.loadMarkers(now, budget)
		gone[i] = l.expire(now, s.o.Journal.Position())
	}
	if s.anyDirty.Load() {
		s.o.Journal.CommitSoon()
	}
	// Recovery would report a file that is removed before the journal knows of its expiry.
	recorded := sync.OnceValue(func() bool { return !s.journaled.Load() || s.o.Journal.Commit() == nil })
	for i, l := range logs {
		if gone[i] || len(l.expired) > 0 && recorded() {
			err := l.removeExpired()
			if err != nil && !l.removeFailed {
				s.o.Log.Error("cannot remove stream segment; retrying", "error", err)
			}
			l.removeFailed = err != nil
		}
		if gone[i] && len(l.expired) == 0 {
			s.deadlines.set(l, never)
			s.mu.Lock()
			delete(s.logs, l.ID)
			s.mu.Unlock()
		} else {
			l.scheduleSweep()
		}
	}
	s.maintainIndex()
}

// scheduleSweep decides when Sweep looks at the stream again, if nothing changes it before.
func (l *Log) scheduleSweep() {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Every waiting reader has a hold, and the other holds count sweeps.
	if l.deleted || len(l.expired) > 0 || len(l.holds) > len(l.waiting) || l.isExpired(0, false) {
		l.set.unswept.add(l)
	}
	at := min(l.ageDeadline(), l.agingDeadline(0, l.config.MaxAge))
	now := l.set.o.Now()
	at = min(at, l.scheduleCompaction(now), l.scheduleOffload(now))
	if len(l.producers) > 0 {
		at = min(at, l.prunedAt+l.set.o.pruneInterval())
	}
	if at == math.MaxInt64 {
		at = never
	}
	l.set.deadlines.set(l, at)
}

// expire moves segments to l.expired. It reports whether the stream's deletion is committed.
func (l *Log) expire(now int64, committed uint64) (gone bool) {
	files, gone := l.dropExpired(now, committed)
	for i := range files { // without the locks, because an offloaded stream can have very many
		l.expired = append(l.expired, l.path(&files[i]))
	}
	return gone
}

// dropExpired returns the dropped segments that have a file or are offloaded.
func (l *Log) dropExpired(now int64, committed uint64) (files []segment, gone bool) {
	l.writing.Lock()
	defer l.writing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireProducers(now)
	gone = l.deleted && (l.deletedAt == 0 || l.deletedAt < committed)
	if gone {
		l.discard()
		l.set.o.OnFlush()
	}
	held, before := l.ageHolds(), l.lastExpired
	l.applyRetention(now, held)
	if l.rollAt() <= now {
		l.closeChunk()
		l.startSegment(0)
	}
	if !l.set.durable() && (l.appended.at > l.committed.at || l.appended.start > l.committed.start) {
		l.commitInMemory()
	}
	files = l.segments[:0]
	for aged := l.beyondMaxAge(now); len(l.segments) > 0 && (gone || l.segments[0].number < held && l.isExpired(0, aged > 0)); aged-- {
		oldest := &l.segments[0]
		if oldest.number <= l.created {
			files = files[:len(files)+1]
		}
		l.compaction.removed -= oldest.removed
		l.lastExpired, l.segments = oldest.number, l.segments[1:]
		l.countOffloaded(oldest, -1)
		if !gone {
			l.dropBefore(l.segments[0].base)
			l.skipped -= l.segments[0].skipped
		}
	}
	if l.lastExpired > before {
		l.set.removals.Add(1)
		l.wakeCold()
	}
	if l.lastExpired > before && !gone {
		l.forgetAborted(l.segments[0].first)
		l.wakeReaders() // Kafka clients are told the new first offset
		l.markDirty()
		l.reportChange()
	}
	l.measure()
	return files, gone
}

// WouldExpire returns the number of messages that the next sweeps would remove with another Config. It
// does no I/O, so it also counts segments that a reader or a recent transaction marker keeps a little
// longer. The same goes for recordGrace.
func (l *Log) WouldExpire(c Config) uint64 {
	now := l.set.o.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.statsAt(&l.committed).Messages
	defer func(current Config) { l.config = current }(l.config)
	l.config = c
	after := l.committed
	byAge, byRetention := l.agedSegments(now, c.MaxAge), l.agedSegments(now, c.Retention)
	for i := range l.retained() {
		end, _, expiry := l.segmentEnd(i)
		// A record time that is not loaded yet is taken to be the time of storage.
		unloaded := i < byRetention && l.segments[i+1].recordsAfter == 0
		expired := c.Retention > 0 && end <= after.stable() && (unloaded || now > expiry || l.recordsExpired(i, now, byRetention))
		if !expired && !l.isExpired(i, i < byAge) {
			break
		}
		after.start = max(after.start, end)
	}
	return before - min(l.statsAt(&after).Messages, before)
}

// AppendedBytes returns the position of the stream's end, which retention does not change.
func (l *Log) AppendedBytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bufferedEnd()
}

// Headroom returns how many bytes can be appended before Config.MaxBytes removes the first of them.
// The limit counts only what follows their segment.
func (l *Log) Headroom() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.config.MaxBytes < 0 {
		return math.MaxInt64
	}
	if l.config.SegmentAge > 0 || l.offloads() { // the segment can be closed at any size
		return l.config.MaxBytes
	}
	free := l.config.segmentBytes()
	if n := len(l.segments); n > 0 && l.segments[n-1].number == l.stateSegment {
		free = max(free-(l.bufferedEnd()-l.segments[n-1].base), 0)
	}
	return free + min(l.config.MaxBytes, math.MaxInt64-free)
}

// beyondMaxAge returns how many of the oldest segments Config.MaxAge removes.
func (l *Log) beyondMaxAge(now int64) int {
	aged := l.agedSegments(now, l.config.MaxAge)
	for i := l.liveSegment(); i < aged; i++ {
		if !l.markerExpired(i, now, l.config.MaxAge, aged) {
			return i
		}
	}
	return aged
}

// isExpired reports whether a segment can be removed, and is aged, beyond the size limit or before
// the start offset. It keeps what committed readers could not have read yet.
func (l *Log) isExpired(i int, aged bool) bool {
	if i+1 >= len(l.segments) || l.segments[i].number >= l.stateSegment {
		return false
	}
	c, next := &l.config, &l.segments[i+1]
	rest := l.committed.at - next.base
	if rest <= 0 || next.first > l.committed.stable() {
		return false
	}
	trimmed := l.committed.start > 0 && next.first <= l.committed.start
	return aged || trimmed || c.MaxBytes >= 0 && rest >= c.MaxBytes
}

// removeExpired syncs each removal, so that a crash leaves no gap in the series. For the same reason,
// a pinned file also keeps the later ones until another Sweep. maintainIndex commits the removal of
// offloaded segments, and recovery expires them again after a crash before that.
func (l *Log) removeExpired() error {
	for o := &l.set.o; len(l.expired) > 0 && l.set.mayChangeFile(); l.expired = l.expired[1:] {
		if l.set.pinned.Has(filepath.Base(l.expired[0])) {
			return nil
		}
		if o.Tier != nil && o.Tier.Index.Remove(filepath.Base(l.expired[0])) {
			continue
		}
		if err := o.FS.Remove(l.expired[0]); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := o.FS.SyncDir(o.Dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// File is the stored and committed part of a local segment.
type File struct {
	Name string
	Size int64
}

// Pin keeps all local segments in place until release is called. files lists them as of its call. They
// have at least the bytes that an earlier listing of the journal expects.
func (s *Set) Pin() (files func() []File, release func()) {
	s.removing.RLock()
	return func() (list []File) {
		for _, l := range s.Logs() {
			l.mu.Lock()
			for _, g := range l.segments[l.offloaded.prefix:] {
				if size := g.below(min(l.stored, l.committed.at)); size > 0 && !g.offloaded {
					list = append(list, File{g.name(l.ID), size})
				}
			}
			l.mu.Unlock()
		}
		return list
	}, s.removing.RUnlock
}

// PinFile keeps one file of a running Pin after that has been released. Retention and compaction then
// continue, and only the removal of the file waits. Call unpin once.
func (s *Set) PinFile(name string) (unpin func()) {
	s.pinned.Add(name)
	return func() { s.pinned.Remove(name) }
}
