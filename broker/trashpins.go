package broker

import (
	"maps"
	"time"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/transfer"
	"github.com/firemq/firemq/broker/internal/trash"
)

// A restore writes copies long before the journal frees their originals. This file keeps it from
// evicting the messages that it has yet to restore.

const (
	// restoreGrace is the time after a restore's last batch in which the trash counts the journal's
	// unused space as free. A restore only turns free space into such space, and compaction returns it.
	restoreGrace = 5 * time.Minute
	// graceHeadroom replaces trashHeadroom for that time. A restore stops at trashHeadroom, and the
	// difference covers the segment that its last batch can preallocate.
	graceHeadroom = trashHeadroom / 2
	// reclaimWait is how long a restore waits for the journal to free its originals.
	reclaimWait = 5 * time.Second
)

func (tr *Trash) extendGrace() { tr.graceEnd.Store(tr.b.opt.Now() + restoreGrace.Milliseconds()) }

// protectInterrupted gives the operator time to repeat a restore that a crash or a failover has ended.
func (tr *Trash) protectInterrupted() {
	begun := tr.ledger().List(func(r *trash.Row) bool { return r.Begun })
	if len(begun) == 0 {
		return
	}
	live := tr.liveKeys()
	for _, r := range begun {
		if live[trash.KeyOf(r.ID, r.Source())] {
			tr.extendGrace()
			return
		}
	}
}

// graceRoom returns trash.Limits.Room during the grace period, and otherwise 0.
func (tr *Trash) graceRoom(margin int64) int64 {
	if margin <= graceHeadroom || tr.b.opt.Now() >= tr.graceEnd.Load() {
		return 0
	}
	journal, _ := tr.b.store.Stats()
	return margin - graceHeadroom + max(journal.Bytes-journal.LiveSize, 0)
}

// awaitSpace precedes the copying of that many bytes. No lock is held. Error: ResourceError.
func (tr *Trash) awaitSpace(bytes int64) *Error {
	tr.extendGrace()
	for deadline := time.Now().Add(reclaimWait); ; <-time.After(roomRetry) { // no event follows a freed file
		if _, margin := tr.space(); margin-bytes >= trashHeadroom {
			return nil
		}
		journal, _ := tr.b.store.Stats()
		if journal.Reclaimable < bytes || time.Now().After(deadline) {
			return refuse(ResourceError, "free disk space is too low to restore more messages, and the remaining ones stay in the trash. "+
				"Free some space, and repeat the restore within %d minutes, before the trash gives way", restoreGrace/time.Minute)
		}
	}
}

// pin protects the entries with these IDs while a restore works on them. They do not expire, and
// another bound evicts them last. Low disk space does so only when it blocks publishers.
// A restore that has ended passes false.
func (tr *Trash) pin(ids []uint64, pinned bool) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.pins == nil {
		tr.pins = map[uint64]int64{}
	}
	for _, id := range ids {
		if pinned {
			tr.pins[id] = tr.b.opt.Now() + restoreGrace.Milliseconds()
		} else {
			delete(tr.pins, id)
		}
	}
}

func (tr *Trash) applyPins(candidates []trash.Candidate) {
	// In a cluster, the new files for a restore's last batch can take more than graceHeadroom leaves.
	_, margin := tr.space()
	publishersHaveSpace := margin > 0 && !tr.b.disk.Blocks()
	now := tr.b.opt.Now()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	maps.DeleteFunc(tr.pins, func(_ uint64, until int64) bool { return until <= now })
	for i := range candidates {
		c := &candidates[i]
		if until, pinned := tr.pins[c.ID]; pinned {
			c.Pinned = true
			c.IgnoresRoom = publishersHaveSpace
			c.Expires = max(c.Expires, until)
		}
	}
}

// selectedIDs returns the IDs of the entries that the reader's filter selects.
func (r *trashReader) selectedIDs() (ids []uint64) {
	for _, q := range r.queues {
		q.mu.Lock()
		q.trash.bin.Entries(func(e trash.Entry, _ trash.Usage) {
			if r.filter.Matches(&e) {
				ids = append(ids, e.ID)
			}
		})
		q.mu.Unlock()
	}
	return ids
}

// AwaitSpace implements transfer.Source.
func (s *trashSource) AwaitSpace(batch []transfer.Item) *Error {
	var bytes int64
	for _, it := range batch {
		bytes += store.RecordSize(it.Copy, 1)
	}
	return s.b.trash.awaitSpace(bytes)
}
