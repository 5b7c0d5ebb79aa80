package cluster

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/cluster/wal"
	"github.com/firemq/firemq/internal/vfs"
)

const (
	// A checkpoint bounds the WAL, and returns the space of removed files.
	checkpointBytes    = 32 << 20
	checkpointInterval = 5 * time.Second
	// checkpointShare limits the time that checkpoints of very many files take on a quiet node.
	checkpointShare = 10
	// Under heavy traffic, the durable state stays trailingStates checkpoints behind. That is longer
	// than a journal segment lasts while consumers keep up, so such a file is never synced.
	trailingStates = 2
	// trailingSpace is the free space that a node needs for the longer WAL and the removed files.
	trailingSpace = 8 * DiskHeadroom
	// With less space, removed files of this size do not wait for checkpointInterval.
	reclaimBytes = 4 << 20

	fullDiskRetry = 100 * time.Millisecond
)

// checkpointer runs one checkpoint at a time. The fields describe the last one.
type checkpointer struct {
	busy   atomic.Bool // while set, the checkpoint's goroutine owns took, failed, tight and trail
	took   time.Duration
	failed bool  // for lack of space
	tight  bool  // less than trailingSpace was free
	peak   int64 // the largest size of the files since then
	at     time.Time
	index  uint64
	bytes  int
	trail  []state // not yet durable, oldest first
}

func (k *checkpointer) due(n *Node, c *core) bool {
	since, used := time.Since(k.at), n.disk.store.Used()
	k.peak = max(k.peak, used)
	switch {
	case k.failed || n.diskFull.Load():
		return since >= max(fullDiskRetry, k.took)
	case c.appliedBytes-k.bytes >= checkpointBytes:
		return true
	case k.tight && k.peak-used >= reclaimBytes: // publishers may be waiting for that space
		return since >= max(fullDiskRetry, checkpointShare*k.took)
	}
	changed := c.applied.Index > k.index || len(k.trail) > 0 || n.disk.garbage.Load()
	return changed && since >= max(checkpointInterval, checkpointShare*k.took)
}

// startIfDue runs on the Raft goroutine.
func (k *checkpointer) startIfDue(n *Node, c *core) {
	if k.busy.Load() {
		return
	}
	if !k.due(n, c) {
		k.deleteShortLived(n, c)
		return
	}
	s := c.state()
	// Before cluster version 3, a truncation copies a file, which a replay must still find.
	mayTrail := !k.failed && !n.diskFull.Load() && s.Membership.Version >= 3 && c.appliedBytes-k.bytes >= checkpointBytes
	k.at, k.index, k.bytes = time.Now(), s.Index, c.appliedBytes
	k.peak = n.disk.store.Used()
	k.busy.Store(true)
	n.running.Go(func() {
		k.tight = n.cfg.FreeSpace() < trailingSpace
		err := k.write(n.disk, s, c.log, mayTrail && !k.tight)
		if err != nil && !vfs.Full(err) {
			n.fail(n.explain(err)) // stays busy: a failed fsync must not be retried
			return
		}
		if err != nil && !k.failed {
			n.cfg.Log.Warn("cannot save the Raft state; retrying, and the Raft log grows meanwhile; free disk space", "error", err)
		}
		k.took, k.failed = time.Since(k.at), err != nil
		k.busy.Store(false)
	})
}

// deleteShortLived takes the place of a checkpoint, which could be syncing one of those files.
func (k *checkpointer) deleteShortLived(n *Node, c *core) {
	if !n.disk.store.HasShortLived() || c.applied.Membership.Version < 3 {
		return
	}
	k.busy.Store(true)
	n.running.Go(func() {
		n.disk.store.DeleteShortLived()
		k.busy.Store(false)
	})
}

func (k *checkpointer) write(d *disk, s state, log *wal.Log, trailing bool) error {
	if !trailing {
		k.trail = nil
		return d.checkpoint(s, log)
	}
	k.trail = append(k.trail, s)
	if len(k.trail) <= trailingStates {
		return nil
	}
	oldest := k.trail[0]
	k.trail = slices.Delete(k.trail, 0, 1)
	return d.checkpointBehind(oldest, s, log)
}

// awaitSpace repeats the core's unfinished work, which failed with err, until the disk has space for
// it. The member is silent meanwhile, as if its disk hung. It runs on the Raft goroutine.
func (n *Node) awaitSpace(c *core, k *checkpointer, err error) error {
	return n.retryWhileFull(err, func() error {
		k.startIfDue(n, c)
		return c.retry()
	})
}

// retryWhileFull repeats an operation that failed with err, until it no longer lacks space.
func (n *Node) retryWhileFull(err error, retry func() error) error {
	n.cfg.Log.Error("the disk is full; this node stores nothing until space is free", "directory", n.cfg.Dir, "error", err)
	n.diskFull.Store(true)
	defer n.diskFull.Store(false)
	for vfs.Full(err) {
		if !sleep(n.ctx, fullDiskRetry) {
			return n.ctx.Err()
		}
		err = retry()
	}
	if err == nil {
		n.cfg.Log.Info("disk space is available again; this node continues")
	}
	return err
}

// discardWhenFull deletes the files that the cluster has removed, while this node is too full to
// reach the removals in its log.
func (n *Node) discardWhenFull() {
	for done := uint64(0); sleep(n.ctx, time.Second); {
		if !n.diskFull.Load() {
			continue
		}
		for name, r := range n.reachable() {
			if name == n.cfg.Name || !r.Serving || !r.hasVersion3() || r.Log.Applied == done {
				continue
			}
			s, err := n.fetchListing(name)
			if err == nil {
				err = n.disk.discard(s)
			}
			if err != nil {
				n.cfg.Log.Debug("cannot delete the files that the cluster has removed", "error", err)
				continue
			}
			done = r.Log.Applied
		}
	}
}
