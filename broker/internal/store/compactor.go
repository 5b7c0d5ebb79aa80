package store

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/journal"
)

const (
	// compactWindow bounds the bytes of copies that wait for an fsync. It leaves publishers half
	// of HighWater.
	compactWindow = HighWater / 2
	// compactAttempts is how often one segment is copied per tick. An attempt misses the messages
	// that are between a channel and their queue at that moment.
	compactAttempts = 3
	// defaultCheckpointBytes bounds how much of the journal a start replays after a crash.
	defaultCheckpointBytes = 96 << 20
	// checkpointRatio keeps checkpoints a small share of all writes when they are large.
	checkpointRatio = 8
)

// compactor compacts the journal and writes checkpoints. The two share a goroutine because no
// record may move while a checkpoint is written. Nothing else waits for that goroutine.
type compactor struct {
	wake    chan struct{} // holds one token
	quit    chan struct{}
	running sync.WaitGroup
	copied  atomic.Int64 // records
	erasure erasure

	// Guarded by Store.Maintenance.
	segment    uint64   // the segment copied last
	attempts   int      // on segment, since the last tick
	candidate  uint64   // a segment that was slightly wasteful at the last tick
	checkpoint Position // of the last checkpoint
	size       int64    // of the last checkpoint, in bytes
}

func (c *compactor) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Copied returns the number of records that compaction has copied.
func (s *Store) Copied() int64 { return s.compactor.copied.Load() }

func (s *Store) runCompactor() {
	c := &s.compactor
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-c.quit:
			return
		case <-c.wake:
			s.Compact(false)
		case <-tick.C:
			s.Compact(true)
			s.advanceErasure()
		case c.erasure.waiter = <-c.erasure.nextRequest():
			s.advanceErasure()
		}
	}
}

func (c *compactor) stopping() bool {
	select {
	case <-c.quit:
		return true
	default:
		return false
	}
}

// Compact compacts until the journal is within its bound, and writes checkpoints that are due. tick
// means that a second has passed. The store calls it in the background.
func (s *Store) Compact(tick bool) {
	c := &s.compactor
	s.Maintenance.Lock()
	defer s.Maintenance.Unlock()
	if tick {
		c.attempts = 0
	}
	for started := false; ; started = true {
		copied := s.compactOldest(started)
		s.checkpointWhenDue()
		s.describeStreamsWhenDue()
		if !copied || c.stopping() {
			break
		}
	}
	if tick {
		c.candidate, _ = s.j.Wasteful(1)
	}
}

// compactOldest copies one segment forward if that is worthwhile, and reports whether it did.
func (s *Store) compactOldest(started bool) bool {
	c := &s.compactor
	number, ok := s.j.Wasteful(2)
	if !ok {
		// Consumers get one tick to empty a segment that is only slightly over the threshold.
		number, ok = s.j.Wasteful(1)
		ok = ok && (started || number == c.candidate)
	}
	if !ok || !s.affords(s.j.LiveBytes(number)) {
		return false
	}
	if number != c.segment {
		c.segment, c.attempts = number, 0
	}
	if c.attempts++; c.attempts > compactAttempts {
		return false
	}
	if err := s.copySegment(number); err != nil {
		s.options.Log.Warn("journal compaction failed and will be retried", "error", err)
		c.attempts = compactAttempts
		return false
	}
	return true
}

// copySegment copies the live messages of a segment to the end of the journal. It keeps copying
// while earlier batches wait for their fsync.
func (s *Store) copySegment(number uint64) (err error) {
	c := &s.compactor
	var pending []*copyBatch
	var bytes int64
	// drain relocates committed batches, and waits for others until at most limit bytes remain.
	drain := func(limit int64) error {
		for len(pending) > 0 && (bytes > limit || pending[0].last < s.j.Committed()) {
			m := pending[0]
			pending[0], pending, bytes = nil, pending[1:], bytes-m.bytes
			if err := s.relocate(m); err != nil {
				return err
			}
		}
		return nil
	}
	defer func() {
		// Also after a read error: a copy that is never relocated would pin its segment.
		if drainErr := drain(0); err == nil {
			err = drainErr
		}
	}()
	for from := int64(0); !c.stopping(); {
		var found []oldRecord
		collect := func(pos Position, targets []journal.Target, payload []byte) bool {
			if r, err := parseRecord(payload); err == nil {
				found = append(found, oldRecord{pos, r.due, weight(uint32(len(r.body))), slices.Clone(targets)})
			}
			return len(found) < scanRecords
		}
		if from, err = s.j.Records(number, from, collect); err != nil {
			return err
		}
		for live := s.liveRecords(found); len(live) > 0; {
			m, err := s.copyForward(live)
			if err != nil {
				return err
			}
			live, pending, bytes = live[len(m.records):], append(pending, m), bytes+m.bytes
			if err := drain(compactWindow); err != nil {
				return err
			}
		}
		if from == 0 {
			break
		}
	}
	return nil
}

// checkpointWhenDue writes a checkpoint when replay would take too long without one, or when the
// disk is full and a checkpoint would free segments.
func (s *Store) checkpointWhenDue() {
	c, j := &s.compactor, s.j
	due := j.Tail(c.checkpoint) >= max(cmp.Or(s.checkpointBytes, defaultCheckpointBytes), checkpointRatio*c.size)
	frees := j.Low() && j.Kept()
	if frees || due && s.affords(c.size) {
		s.writeCheckpoint()
	}
}

func (s *Store) writeCheckpoint() {
	c := &s.compactor
	pos, size, err := s.checkpoint(false)
	switch {
	case err == nil:
		c.checkpoint, c.size = pos, size
	case errors.Is(err, journal.ErrTopology), errors.Is(err, ErrBusy), errors.Is(err, errNoSpace):
		s.options.Log.Debug("checkpoint postponed", "reason", err)
	default:
		s.options.Log.Warn("cannot write checkpoint; crash recovery will take longer", "error", err)
		c.checkpoint, c.size = pos, size
	}
}
