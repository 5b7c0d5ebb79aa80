package broker

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/firemq/firemq/journal"
)

const (
	// compactWindow bounds the bytes of copies that wait for an fsync. It leaves publishers half
	// of journalHigh.
	compactWindow = journalHigh / 2
	// compactAttempts is how often one segment is copied per tick. An attempt misses the messages
	// that are between a channel and their queue at that moment.
	compactAttempts = 3
)

// compactor compacts the journal and writes checkpoints. The two share a goroutine because no
// record may move while a checkpoint is written. Nothing else waits for that goroutine.
type compactor struct {
	b    *Broker
	wake chan struct{} // holds one token
	quit <-chan struct{}

	mu         sync.Mutex       // outermost lock; guards the fields below
	segment    uint64           // the segment copied last
	attempts   int              // on segment, since the last tick
	candidate  uint64           // a segment that was slightly wasteful at the last tick
	checkpoint journal.Position // of the last checkpoint
	size       int64            // of the last checkpoint, in bytes
}

func (c *compactor) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *compactor) run() {
	tick := time.NewTicker(upkeepTick)
	defer tick.Stop()
	for {
		select {
		case <-c.quit:
			return
		case <-c.wake:
			c.work(false)
		case <-tick.C:
			c.work(true)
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

// work compacts until the journal is within its bound, and writes checkpoints that are due.
func (c *compactor) work(tick bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if tick {
		c.attempts = 0
	}
	for started := false; ; started = true {
		copied := c.compactOldest(started)
		c.checkpointWhenDue()
		if !copied || c.stopping() {
			break
		}
	}
	if tick {
		c.candidate, _ = c.b.journal.Wasteful(1)
	}
}

// compactOldest copies one segment forward if that is worthwhile, and reports whether it did.
func (c *compactor) compactOldest(started bool) bool {
	number, ok := c.b.journal.Wasteful(2)
	if !ok {
		// Consumers get one tick to empty a segment that is only slightly over the threshold.
		number, ok = c.b.journal.Wasteful(1)
		ok = ok && (started || number == c.candidate)
	}
	if !ok {
		return false
	}
	if number != c.segment {
		c.segment, c.attempts = number, 0
	}
	if c.attempts++; c.attempts > compactAttempts {
		return false
	}
	if err := c.copySegment(number); err != nil {
		c.b.log.Warn("journal compaction failed and will be retried", "error", err)
		c.attempts = compactAttempts
		return false
	}
	return true
}

// copySegment copies the live messages of a segment to the end of the journal. It keeps copying
// while earlier batches wait for their fsync.
func (c *compactor) copySegment(number uint64) (err error) {
	b := c.b
	var pending []*moving
	var bytes int64
	// drain relocates committed batches, and waits for others until at most limit bytes remain.
	drain := func(limit int64) error {
		for len(pending) > 0 && (bytes > limit || pending[0].last < b.journal.Committed()) {
			m := pending[0]
			pending[0], pending, bytes = nil, pending[1:], bytes-m.bytes
			if err := b.relocate(m); err != nil {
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
		var found []movedRecord
		collect := func(pos journal.Position, targets []journal.Target, payload []byte) bool {
			found = append(found, movedRecord{pos: pos, due: dueOf(payload), targets: slices.Clone(targets)})
			return len(found) < lookRecords
		}
		if from, err = b.journal.Records(number, from, collect); err != nil {
			return err
		}
		for live := b.moving(found).live(); len(live) > 0; {
			var m *moving
			if m, live, err = b.copyBatch(live); err != nil {
				return err
			}
			pending, bytes = append(pending, m), bytes+m.bytes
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
func (c *compactor) checkpointWhenDue() {
	j := c.b.journal
	due := j.Tail(c.checkpoint) >= max(c.b.opt.tuning.checkpointBytes, checkpointRatio*c.size)
	if !due && !(j.Low() && j.Kept()) {
		return
	}
	pos, size, err := c.b.checkpoint()
	switch {
	case err == nil:
		c.checkpoint, c.size = pos, size
	case errors.Is(err, journal.ErrTopology), errors.Is(err, errBusy):
		c.b.log.Debug("checkpoint put off", "reason", err)
	default:
		c.b.log.Warn("checkpoint not written: a start after a crash takes longer", "error", err)
		c.checkpoint = pos
	}
}
