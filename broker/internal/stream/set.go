// Package stream stores stream queues. Each stream is a Log: a series of append-only segment files
// in one shared directory. spec/storage.md describes the files.
//
// The journal is the write-ahead log of all streams. Appending only copies into memory. Each
// journal commit records the new end of the streams that changed, so a journal position taken
// after an append covers that append. Small writes are copied into that record and reach their
// files later. Large writes go to their files just before the commit.
//
// The journal therefore knows which bytes must exist. Recovery compares that with the names and
// sizes of the files, and reads a file only if they differ.
//
// Invariants:
//   - Readers see only committed chunks, from the files or from memory. See LeaveGaps for an exception.
//   - The journal has every committed chunk that is not fsynced in its file.
//   - A segment is complete before its successor exists, so only the last one can be torn.
//   - The newest segment that starts with the tracked values is never removed by retention.
//   - A file is removed only after the journal has committed its expiry or its stream's deletion.
//     The exception is retention while the journal is stalled.
//   - A file that compaction has replaced is removed only after its replacement is fsynced.
//   - The file of an offloaded segment is removed only after the index has committed its record.
//
// Lock order: Set.sweeping, Set.removing, Log.writing, the journal's lock, Log.mu, Set.mu or a
// worklist's. No I/O happens from the journal's lock on.
package stream

import (
	"cmp"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/pins"
	"github.com/firemq/firemq/internal/vfs"
)

// These limits bound the open files, whatever the number of streams and consumers.
const (
	maxWriters   = 8
	maxReaders   = 4
	MaxOpenFiles = maxWriters + maxReaders + 1 // retention opens the directory
)

const tickInterval = time.Second

// maxFilesAfterStop bounds the segments that are written or removed during a shutdown. Each costs an
// fsync or two, so thousands would exceed its timeout. The next start continues from the journal.
const maxFilesAfterStop = 64

// Journal is what a Set needs from its write-ahead log, which in turn calls Seal, Cut,
// BeforeCommit and Committed.
type Journal interface {
	// Position returns the position below which every record is committed.
	Position() uint64
	// Full reports whether disk space is short. It takes no lock.
	Full() bool
	// CommitSoon starts a commit within a few milliseconds.
	CommitSoon()
	// Commit starts a commit and waits for it, unless the journal is stalled.
	Commit() error
}

// Options configure a Set.
type Options struct {
	// Backlog, if not nil, learns the bytes of each commit, and bounds the steps of deferred writes.
	Backlog *flow.Backlog

	FS          vfs.FS
	Dir         string // empty: streams are kept in memory
	NoSync      bool
	Journal     Journal
	Now         func() int64 // Unix ms
	MemoryLimit func() int64 // bytes that the buffers may take at most
	OnFlush     func()       // Pending may have fallen; it must not block
	FreeInodes  func() int64 // may be nil; it is called under the journal's lock
	Log         *slog.Logger
	// ProducerExpiry is how many ms a stream remembers an idle Kafka producer; 0: one day.
	ProducerExpiry int64
	// Upgrade is set if the directory's format has no stream records, and raises that format.
	Upgrade func() error

	Offloading
}

// Offloading is the part of Options for segments that are only in a bucket. The zero value has none.
type Offloading struct {
	Tier *offload.Tier
	// MayOffload returns an error while a cluster node could not read an offloaded segment.
	MayOffload func() error
	// RecordOffloaded adds files to the index, and raises the directory's format.
	RecordOffloaded func([]offload.File) error
}

// Set is all streams of a broker. Its methods are safe for concurrent use.
type Set struct {
	o       Options
	readers chan readSlot
	writers chan struct{} // holds a token for each file that is open for writing

	rewoundAt int64 // see LeaveGaps; immutable after Start

	appended, committed, stored atomic.Int64 // running totals, in bytes
	buffered                    atomic.Int64 // the cost of all blocks
	descriptionCost             atomic.Int64 // the sum of Log.descriptionCost
	journaled                   atomic.Bool  // see useJournal; never reset
	full                        atomic.Bool  // the last deferred write found no space
	failure                     atomic.Pointer[error]
	removals                    atomic.Uint64

	mu       sync.Mutex
	logs     map[uint64]*Log
	dirty    []*Log // changed since the last Seal
	anyDirty atomic.Bool

	unswept    worklist // changed since the last Sweep, or it has left something to do
	backlogged worklist // may have committed chunks that are not in their files
	completed  worklist // may have a complete segment that is not in its file
	deadlines  deadlines

	compactable    worklist      // may be due for compaction
	compactionWake chan struct{} // holds one token

	tiered      worklist // may have a segment that can be offloaded
	offloadDue  worklist // may have one beyond its local retention
	indexFailed bool     // guarded by sweeping

	// Guarded by the journal's lock.
	sealing    commit
	spareDirty []*Log
	record     []byte

	committing commit // owned by the journal's writer

	wake    chan struct{} // holds one token
	quit    chan struct{}
	stop    func()
	running sync.WaitGroup

	filesAfterStop atomic.Int64              // see mayChangeFile
	hurryAt        atomic.Pointer[time.Time] // see HurryAfter

	removing sync.RWMutex // read-locked by Pin
	pinned   pins.Set     // names; grows only while removing is read-locked
	sweeping sync.Mutex

	recovery // until Start
}

// NewSet returns an empty set. To load it, call Replay, Scan, Log.Recover and Repair. Then call Start.
func NewSet(o Options) *Set {
	s := &Set{
		o: o, logs: map[uint64]*Log{}, readers: make(chan readSlot, maxReaders),
		writers: make(chan struct{}, maxWriters), wake: make(chan struct{}, 1), quit: make(chan struct{}),
	}
	s.unswept.bit, s.backlogged.bit, s.completed.bit = 1, 2, 4
	s.compactable.bit, s.compactionWake = 8, make(chan struct{}, 1)
	s.tiered.bit, s.offloadDue.bit = 16, 32
	s.stop = sync.OnceFunc(func() { close(s.quit) })
	for range maxReaders {
		s.readers <- readSlot{}
	}
	s.journaled.Store(s.durable() && o.Upgrade == nil && vfs.ReadableFormat(o.FS) >= dataformat.StreamRecords)
	return s
}

func (s *Set) durable() bool { return s.o.Dir != "" }

// Log returns the stream with the given queue id, and creates it in memory if necessary.
func (s *Set) Log(id uint64) *Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.logs[id] == nil {
		l := &Log{
			ID: id, set: s, salt: rand.Uint32(), config: Config{MaxBytes: -1},
			tracking: newTracking(), changed: map[Key]uint64{}, waiting: map[*Reader]struct{}{},
			holds: map[*Reader]hold{}, forgotten: new(forgottenAborts),
		}
		if s.rewoundAt != 0 {
			l.leaveGap(s.rewoundAt)
			l.committed = l.appended
		}
		s.logs[id] = l
	}
	return s.logs[id]
}

// Logs returns all streams by id, including deleted ones that still have files.
func (s *Set) Logs() []*Log {
	s.mu.Lock()
	logs := slices.Collect(maps.Values(s.logs))
	s.mu.Unlock()
	return byID(logs)
}

// byID sorts streams and removes repetitions.
func byID(logs []*Log) []*Log {
	slices.SortFunc(logs, func(a, b *Log) int { return cmp.Compare(a.ID, b.ID) })
	return slices.Compact(logs)
}

// Pending returns the bytes that producers have to wait for: those that are not committed, and
// those that the buffers hold beyond their limit.
func (s *Set) Pending() int64 {
	pending := s.uncommitted()
	if buffered := s.buffered.Load(); buffered > 0 {
		return max(pending, buffered-2*s.flushThreshold())
	}
	return pending
}

// Unwritten returns an upper bound of the bytes that the streams will still write. A chunk that is
// not committed counts twice, for the journal and for its file.
func (s *Set) Unwritten() int64 { return s.uncommitted() + s.unstored() }

func (s *Set) uncommitted() int64 {
	committed := s.committed.Load() // first, so that it does not exceed appended
	return s.appended.Load() - committed
}

func (s *Set) unstored() int64 {
	stored := s.stored.Load()
	return s.appended.Load() - stored
}

// Removals is a count that rises whenever a stream has removed messages. It starts above 0 if the
// journal may still have messages that an earlier process removed.
func (s *Set) Removals() uint64 { return s.removals.Load() }

// Start begins deferred writes and retention.
func (s *Set) Start() {
	s.recovery = recovery{}
	s.upgrade()
	s.running.Go(s.run)
}

// upgrade also commits the state of the streams that the journal does not know yet.
func (s *Set) upgrade() {
	if err := s.useJournal(); err != nil {
		s.o.Log.Warn("cannot upgrade the data format of streams; retrying", "error", err)
	}
	if s.anyDirty.Load() {
		s.o.Journal.CommitSoon()
	}
}

func (s *Set) run() {
	tick := time.NewTicker(tickInterval)
	defer tick.Stop()
	for {
		select {
		case <-s.quit:
			return
		case <-s.wake:
			s.flushDue()
		case <-tick.C:
			s.upgrade()
			s.Sweep()
			if s.durable() {
				s.flushSome()
				s.flushDue()
			}
		}
	}
}

// Stop ends what Start began.
func (s *Set) Stop() {
	s.stop()
	s.running.Wait()
}

// HurryAfter sets the time that a shutdown has for the files that it could leave to the next start. On a
// slow disk, even maxFilesAfterStop files would exceed its timeout. One for each writer is always changed.
func (s *Set) HurryAfter(d time.Duration) {
	at := time.Now().Add(d)
	s.hurryAt.Store(&at)
}

// mayChangeFile reports whether to do a write or removal that can also be left to the next start.
func (s *Set) mayChangeFile() bool {
	select {
	case <-s.quit:
		n := s.filesAfterStop.Add(1)
		at := s.hurryAt.Load()
		hasTime := at == nil || time.Now().Before(*at)
		return n <= maxWriters || hasTime && n <= maxFilesAfterStop
	default:
		return true
	}
}

// Close frees the buffers, after the journal has closed. If it closed cleanly, Close also removes
// files of deleted streams.
func (s *Set) Close(clean bool) {
	s.Stop()
	if clean {
		s.Sweep()
	}
	s.sweeping.Lock()
	defer s.sweeping.Unlock()
	s.closeFiles()
	for _, l := range s.Logs() {
		l.mu.Lock()
		l.discard()
		l.mu.Unlock()
	}
}

// discard ends appending and frees the buffers. l.mu is held.
func (l *Log) discard() {
	l.closed = true
	l.closeChunk()
	l.set.committed.Add(l.appended.at - l.committed.at)
	l.committed.at = l.appended.at
	l.dropBefore(l.appended.at)
}
