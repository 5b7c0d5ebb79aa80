// Package store is the broker's only path to the journal. It encodes records, replays them at
// startup, writes checkpoints and compacts. It knows queues only by id, and topology changes only
// as opaque bytes.
//
// Queues change in memory first and append afterwards. A client is promised a change only when
// Committed has passed its position, so replication fits below this package: in a cluster, the
// journal writes to a vfs.Replicated, whose Sync waits for a majority.
//
// Invariants:
//   - A message's settle record follows its publish record and every copy of it.
//   - Each target of a publish is released exactly once, by Batch.Settle or by Discard.
//   - No record is relocated while a checkpoint or a summary is written; one goroutine does all three.
//   - An error never releases a record.
//
// A Store without a directory is ephemeral. It has nothing pending, every position is 0, and the
// caller must not append messages to it. Methods are safe for concurrent use, also with queue
// locks held, unless they call the Index.
package store

import (
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

// Position is an offset in the journal. 0 is no position.
type Position = journal.Position

// ErrCorrupt marks a Load error that proves a damaged record. Any other error may be temporary.
var ErrCorrupt = journal.ErrCorrupt

// HighWater is the number of pending bytes above which producers must wait.
const HighWater = flow.MaxBacklog

// Index gives the store access to the messages that queues hold. It is called once per batch.
type Index interface {
	// Locate calls queue.Match for the ready and unacked messages of each queue, and fills in Mark.
	// The list is sorted by id. If whileLocked is not nil, it runs while all queues are locked.
	Locate(queues []*Moves, relocate bool, whileLocked func())
	// Capture calls newState for each durable queue in ascending id,
	// and adds the queue's messages to the result.
	Capture(newState func(id uint64) *QueueState) error
	// CaptureRetried adds the queued messages of one queue to state, if it has ever delayed a retry.
	CaptureRetried(id uint64, state *QueueState)
}

// Store owns the journal.
type Store struct {
	options         journal.Options
	index           Index
	checkpointBytes int64
	retryTimes      retryTimes       // guarded by Maintenance
	j               *journal.Journal // nil if ephemeral, and before Open
	compactor       compactor
	replicated      bool
	streams         *stream.Set  // see NewStreams
	margin          func() int64 // see SetMargin
	affordable      atomic.Pointer[func(bytes int64) bool]

	// Transactions is read-locked while a transaction changes queues and appends its batch, so
	// that a checkpoint contains all of it or nothing. Take it with no queue lock held.
	Transactions sync.RWMutex
	// Maintenance is held during compaction and checkpoints. It is the outermost lock.
	Maintenance sync.Mutex
}

// New returns a store for o.Dir. It writes a checkpoint after checkpointBytes of journal, or after
// the default amount if that is 0.
func New(o journal.Options, index Index, checkpointBytes int64) *Store {
	s := &Store{options: o, index: index, checkpointBytes: checkpointBytes}
	s.compactor.wake, s.compactor.quit = make(chan struct{}, 1), make(chan struct{})
	s.compactor.erasure.requests = make(chan chan struct{})
	_, s.replicated = o.FS.(vfs.Replicated)
	s.options.OnUsage = s.compactor.signal
	return s
}

// Durable reports whether the store writes to disk.
func (s *Store) Durable() bool { return s.options.Dir != "" }

// Replicated reports whether commits go to a majority of a cluster.
func (s *Store) Replicated() bool { return s.replicated }

// Barrier returns a position whose commit proves that this node still leads its cluster.
func (s *Store) Barrier() Position {
	s.j.Lock()
	defer s.j.Unlock()
	return s.j.Barrier()
}

// PinnedFile is the committed part of a journal file.
type PinnedFile = journal.PinnedFile

// Pin keeps the segments in place for a backup; see journal.Journal.Pin.
func (s *Store) Pin() (files func() []PinnedFile, release func()) { return s.j.Pin() }

// Journal exposes the journal to tests.
func (s *Store) Journal() *journal.Journal { return s.j }

// Start begins compaction and checkpoints. The queues must be restored first.
func (s *Store) Start() {
	if s.j != nil {
		s.compactor.running.Go(s.runCompactor)
	}
}

// Hurry makes Sync fail instead of waiting for a full disk. Call it when a shutdown begins.
func (s *Store) Hurry() {
	if s.j != nil {
		s.j.Hurry()
	}
}

// Close writes a last checkpoint, commits everything and closes the journal. quiescent promises
// that no further message can be delivered, which makes the stored redelivered flags exact.
func (s *Store) Close(quiescent bool) error {
	if s.j == nil {
		return nil
	}
	close(s.compactor.quit)
	s.compactor.running.Wait()
	if st := s.j.Stats(); !st.Failed && !st.Stalled && (st.Appended > 0 || st.Recovered.Records > 0) {
		if pos, _, err := s.Checkpoint(quiescent); err != nil {
			s.options.Log.Info("cannot write the final checkpoint; the next start replays the journal", "reason", err)
		} else if quiescent {
			s.appendState(uvarint.Append(nil, stateStopped, pos))
		}
	}
	return s.j.Close()
}

// Committed returns the position below which every record is on disk.
func (s *Store) Committed() Position {
	if s.j == nil {
		return 0
	}
	return s.j.Committed()
}

// Sync waits until the record at pos is committed.
func (s *Store) Sync(pos Position) error {
	if s.j == nil || pos == 0 {
		return nil
	}
	s.NoteWait(pos)
	return s.j.Sync(pos)
}

// SyncUnlessStalled is Sync, but it also returns nil while the journal waits for disk space.
func (s *Store) SyncUnlessStalled(pos Position) error {
	if s.j == nil {
		return nil
	}
	s.NoteWait(pos)
	return s.j.SyncUnlessStalled(pos)
}

// Pending returns the number of bytes that are appended but not committed. It also counts what the
// buffers of streams hold beyond their limit, so that producers wait for them too.
func (s *Store) Pending() int64 {
	if s.j == nil {
		return 0
	}
	if s.streams != nil {
		return s.j.Pending() + s.streams.Pending()
	}
	return s.j.Pending()
}

// Unwritten returns an upper bound of the accepted bytes that will still take disk space. Unlike
// Pending, it includes committed stream data that is not in a segment file yet. It takes no lock.
func (s *Store) Unwritten() int64 {
	if s.j == nil {
		return 0
	}
	if s.streams != nil {
		return s.j.Pending() + s.streams.Unwritten()
	}
	return s.j.Pending()
}

// SetAffordable makes compaction and periodic checkpoints wait until f allows the bytes that they
// would write. f should refuse the space that acks need. No lock but Maintenance is held.
// nil allows everything.
func (s *Store) SetAffordable(f func(bytes int64) bool) { s.affordable.Store(&f) }

// SetMargin supplies the free bytes that remain until publishers are blocked. Compaction starts
// earlier as they shrink. Call it before Start.
func (s *Store) SetMargin(f func() int64) { s.margin = f }

func (s *Store) affords(bytes int64) bool {
	f := s.affordable.Load()
	return f == nil || *f == nil || (*f)(bytes)
}

// Full reports whether the disk has no space for another segment. Settlements still succeed.
func (s *Store) Full() bool { return s.j != nil && s.j.Low() }

// Stalled reports whether the journal commits nothing until disk space is free. It takes no lock.
func (s *Store) Stalled() bool { return s.j != nil && s.j.Stalled() }

// Memory returns the size of the commit buffers in bytes.
func (s *Store) Memory() int64 {
	if s.j == nil {
		return 0
	}
	return s.j.Buffers()
}

// Stats returns the journal's statistics. ok is false for an ephemeral store.
func (s *Store) Stats() (stats journal.Stats, ok bool) {
	if s.j == nil {
		return stats, false
	}
	return s.j.Stats(), true
}

// AppendTopology appends a topology change.
func (s *Store) AppendTopology(payload []byte) Position {
	if s.j == nil {
		return 0
	}
	s.j.Lock()
	defer s.j.Unlock()
	return s.j.Topology(payload)
}

// TopologySaved allows the topology records up to pos to be freed.
func (s *Store) TopologySaved(pos Position) {
	if s.j != nil {
		s.j.Floor(pos + 1)
	}
}

// Discard releases an entry's record without a settle record. Replay must drop the entry for
// another reason, such as the deletion of its queue.
func (s *Store) Discard(e *queue.Entry) {
	if pos := e.Position(); e.Journaled && pos != 0 {
		s.j.Free(pos, 1, weight(e.Size))
	}
}
