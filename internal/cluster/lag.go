package cluster

import (
	"slices"

	"go.etcd.io/raft/v3/tracker"

	"github.com/firemq/firemq/internal/cluster/status"
)

// lagBytes estimates, by member ID, the committed bytes that each member lacks. The resolution is
// tailStep. progress is empty unless this node leads, and the reports then have to do.
func (c *core) lagBytes(progress map[uint64]tracker.Progress, reports map[string]report) map[uint64]int64 {
	first, _ := c.FirstIndex()
	lag := map[uint64]int64{}
	for _, x := range c.applied.Membership.Members {
		has := progress[x.ID].Match
		if r := reports[x.Name]; r.ID == x.ID {
			has = max(has, r.Log.Commit)
		}
		switch {
		case x.ID == c.id:
			lag[x.ID] = 0
		case has+1 < first: // it needs a snapshot, which is at most all files
			lag[x.ID] = c.disk.store.Used()
		default:
			stored, _ := slices.BinarySearch(c.marks, has+1)
			lag[x.ID] = int64(len(c.marks)-stored) * int64(c.tailStep)
		}
	}
	return lag
}

// lagBasis is the input of the latest estimate of lagBytes.
type lagBasis struct {
	reports      map[string]report
	appliedBytes int
}

// refreshLag repeats the leader's estimate after a bulk write, without waiting for the next review.
// A starting node decides from one report that it has caught up, and then stays ready.
// It runs on the Raft goroutine, with Node.mu held.
func (v *view) refreshLag(c *core) {
	if c.appliedBytes-v.lagBasis.appliedBytes < batchSteps*c.tailStep {
		return
	}
	v.lagBasis.appliedBytes = c.appliedBytes
	v.lagBytes = c.lagBytes(c.raw.Status().Progress, v.lagBasis.reports)
}

// snapshotCopy describes the snapshot that this node is fetching.
type snapshotCopy struct {
	bytes   int64
	fetched uint64 // Node.fetched at its start
}

// copyProgress returns the zero value unless this node is fetching a snapshot.
func (n *Node) copyProgress() status.Copy {
	c := n.copying.Load()
	if c == nil {
		return status.Copy{}
	}
	return status.Copy{Bytes: min(int64(n.fetched.Load()-c.fetched), c.bytes), TotalBytes: c.bytes}
}

// describeLag sets the lag of a member from its report, or from that of the leader or this node.
func describeLag(node *status.Node, id uint64, member, leader, own report) {
	node.Lag, node.LagBytes = leader.Lag[id], own.LagBytes[id]
	if bytes, known := leader.LagBytes[id]; known {
		node.LagBytes = bytes
	}
	if node.Reachable && member.Copy.TotalBytes > 0 {
		node.Copy = member.Copy
		node.LagBytes = member.Copy.TotalBytes - member.Copy.Bytes
	}
}
