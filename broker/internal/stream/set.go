// Package stream stores stream queues. Each stream is a Log: a series of append-only segment files
// in one shared directory. docs/storage.md describes the files.
//
// Appending only copies into memory. The journal's writer calls Set.Flush before each commit, so a
// journal position taken after an append covers that append. Confirms, dead-lettering and backups
// need no second notion of durability.
//
// Invariants:
//   - Readers see only chunks that are fsynced.
//   - A segment is complete before its successor exists, so only the last one can be torn.
//   - The newest segment that starts with the tracked values is never removed by retention.
//   - Files of a deleted stream are removed only after the deletion is committed.
//
// Lock order: Set.removing, Log.writing, Log.mu, Set.mu. No I/O happens under the last two.
package stream

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/vfs"
)

// These limits bound the open files, whatever the number of streams and consumers.
const (
	maxWriters   = 8
	maxReaders   = 4
	MaxOpenFiles = maxWriters + maxReaders + 1 // retention opens the directory
)

const retentionInterval = time.Second

// Options configure a Set.
type Options struct {
	FS        vfs.FS
	Dir       string // empty: streams are kept in memory
	NoSync    bool
	Now       func() int64  // Unix ms
	Committed func() uint64 // the journal's commit position
	Log       *slog.Logger
}

// Set is all streams of a broker. Its methods are safe for concurrent use.
type Set struct {
	o       Options
	pending atomic.Int64 // bytes
	readers chan readSlot

	mu      sync.Mutex
	logs    map[uint64]*Log
	dirty   []*Log
	started bool
	timer   *time.Timer // runs only while there are streams

	removing sync.RWMutex // read-locked by Pin
	sweeping sync.Mutex
}

// NewSet returns an empty set. Call Scan and Log.Recover to load it, and then Start.
func NewSet(o Options) *Set {
	if o.Dir == "" {
		o.FS = new(memoryFS)
	}
	s := &Set{o: o, logs: map[uint64]*Log{}, readers: make(chan readSlot, maxReaders)}
	for range maxReaders {
		s.readers <- readSlot{}
	}
	return s
}

// Log returns the stream with the given queue id, and creates it in memory if necessary.
func (s *Set) Log(id uint64) *Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.logs[id] == nil {
		s.logs[id] = &Log{
			ID: id, set: s, salt: rand.Uint32(), config: Config{MaxBytes: -1},
			tracked: map[Key]uint64{}, changed: map[Key]uint64{}, stored: map[Key]uint64{}, waiting: map[*Reader]struct{}{},
		}
		s.schedule()
	}
	return s.logs[id]
}

// Logs returns all streams by id, including deleted ones that still have files.
func (s *Set) Logs() []*Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.logs), func(a, b *Log) int { return cmp.Compare(a.ID, b.ID) })
}

// Pending returns the memory that appended but unwritten chunks take.
func (s *Set) Pending() int64 { return s.pending.Load() }

// Flush makes everything durable that was appended before the call. Calls must not overlap. After
// an error that satisfies vfs.Full it may be called again. Any other error is final.
func (s *Set) Flush() error {
	if s.pending.Load() == 0 {
		return nil
	}
	s.mu.Lock()
	dirty := s.dirty
	s.dirty = nil
	s.mu.Unlock()
	errs := make([]error, len(dirty))
	var next atomic.Int64
	work := func() {
		for i := next.Add(1) - 1; i < int64(len(dirty)); i = next.Add(1) - 1 {
			errs[i] = dirty[i].Flush()
		}
	}
	var helpers sync.WaitGroup
	for range min(len(dirty), maxWriters) - 1 {
		helpers.Go(work)
	}
	work()
	helpers.Wait()
	var full error
	for _, err := range errs {
		if err != nil && !vfs.Full(err) {
			return err
		}
		full = cmp.Or(full, err)
	}
	return full
}

// Start begins retention.
func (s *Set) Start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.started = true
	s.schedule()
}

// schedule arms the retention timer. s.mu is held.
func (s *Set) schedule() {
	if !s.started || s.timer != nil || len(s.logs) == 0 {
		return
	}
	s.timer = time.AfterFunc(retentionInterval, func() {
		s.Sweep()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.timer = nil
		s.schedule()
	})
}

// Sweep removes expired segments and the files of deleted streams, unless a backup is running.
func (s *Set) Sweep() {
	s.sweeping.Lock()
	defer s.sweeping.Unlock()
	if !s.started || !s.removing.TryLock() {
		return
	}
	defer s.removing.Unlock()
	defer s.closeFiles() // an open file keeps its disk space
	for _, l := range s.Logs() {
		gone := l.expire(s.o.Now(), s.o.Committed())
		err := l.removeExpired()
		if err != nil && !l.removeFailed {
			s.o.Log.Error("cannot remove stream segment; retrying", "error", err)
		}
		if l.removeFailed = err != nil; gone && err == nil {
			s.mu.Lock()
			delete(s.logs, l.ID)
			s.mu.Unlock()
		}
	}
}

// expire moves segments to l.expired. It reports whether the stream's deletion is committed.
func (l *Log) expire(now int64, committed uint64) (gone bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	gone = l.deleted && (l.deletedAt == 0 || l.deletedAt < committed)
	for c := &l.config; len(l.segments) > 0; l.segments = l.segments[1:] {
		oldest := l.segments[0]
		expired := oldest.number < l.stateSegment &&
			(c.MaxBytes >= 0 && l.bytes-oldest.size >= c.MaxBytes || c.MaxAge > 0 && now-l.segments[1].after > c.MaxAge)
		if !gone && !expired {
			break
		}
		l.expired, l.bytes = append(l.expired, oldest.path), l.bytes-oldest.size
	}
	return gone
}

// removeExpired syncs each removal, so that a crash leaves no gap in the series.
func (l *Log) removeExpired() error {
	for o := &l.set.o; len(l.expired) > 0; l.expired = l.expired[1:] {
		if err := o.FS.Remove(l.expired[0]); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := o.FS.SyncDir(o.Dir); err != nil {
			return err
		}
	}
	return nil
}

// File is the committed part of a segment.
type File struct {
	Name string
	Size int64
}

// Pin keeps all segments in place until release is called. files lists them as of its call.
func (s *Set) Pin() (files func() []File, release func()) {
	s.removing.RLock()
	return func() (list []File) {
		for _, l := range s.Logs() {
			l.mu.Lock()
			for _, g := range l.segments {
				list = append(list, File{filepath.Base(g.path), g.size})
			}
			l.mu.Unlock()
		}
		return list
	}, s.removing.RUnlock
}

// Close ends retention and frees the buffers. If the journal closed cleanly, each stream that was
// written gets a last, empty commit. It proves that a bad chunk before it is damage, not a torn tail.
func (s *Set) Close(clean bool) {
	if clean {
		s.Sweep()
	}
	s.sweeping.Lock()
	s.mu.Lock()
	if s.started = false; s.timer != nil {
		s.timer.Stop()
	}
	s.mu.Unlock()
	s.closeFiles()
	s.sweeping.Unlock()
	for _, l := range s.Logs() {
		l.mu.Lock()
		if clean && l.written && !l.deleted {
			l.reserve(Native, 0)
		}
		l.closed = true
		l.mu.Unlock()
	}
	if clean {
		if err := s.Flush(); err != nil {
			s.o.Log.Info("cannot mark the streams as closed; no message is affected", "reason", err)
		}
	}
	for _, l := range s.Logs() {
		l.writing.Lock()
		l.takePending()
		l.release(len(l.unwritten))
		l.writing.Unlock()
	}
}
