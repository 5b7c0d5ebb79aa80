package cluster

import (
	"fmt"
	"math"
	"syscall"

	"github.com/firemq/firemq/internal/cluster/status"
)

// Every node stores the same bytes, so a write that fills one disk fills all of them, and a log
// entry that no node can apply stops the cluster. The leader therefore refuses a write that a
// majority cannot store. Its broker handles that like a full local disk. Removals need no space and
// are never refused. The same holds for a new file and the nodes' inodes.

// DiskHeadroom is the free space that messages may not use. It covers the WAL, and leaves space for
// the acks, purges and deletions that end a shortage.
const DiskHeadroom = 128 << 20

// inodeMargin is the number of inodes that replicated files may not use. It covers the segments of the
// WAL, the state file, and the files that the broker has begun but not yet committed.
const inodeMargin = 24

// usage is a node's report of one resource of its disk.
type usage struct {
	Free    int64 `json:"free"`
	Reserve int64 `json:"reserve"` // becomes free when the disk is full
	Used    int64 `json:"used"`    // by replicated files
}

// space is a node's report of its disk.
type space struct {
	usage         // in bytes; Free omits the space for a second state file
	Inodes *usage `json:"inodes,omitempty"` // nil without a limit, and from older releases
}

// growth returns what the node has yet to store when the leader's files take used. It makes the
// report current, however old it is and however far the node lags.
func (u usage) growth(used int64) int64 { return max(0, used-u.Used) }

// canCreate reports whether the node has an inode for a file that brings the leader's to count.
func (s space) canCreate(count int64) bool {
	return s.Inodes == nil || max(1, s.Inodes.growth(count))+inodeMargin <= s.Inodes.Free+s.Inodes.Reserve
}

// canLead reports whether the node has size bytes and an inode for the files that a recovery writes.
func (s space) canLead(size int64) bool { return s.Free+s.Reserve >= size && s.canCreate(0) }

// canStore reports whether the node has room for a write of size bytes that brings the leader's
// files to used bytes. unit is 1 MiB, except in the simulation.
func (s space) canStore(used, size, unit int64) bool {
	growth := max(size, s.growth(used))
	inLog := min(growth, 96*unit) // the WAL holds a second copy until a checkpoint
	// The margin grows with the write, so that large writes stop first and acks still fit.
	margin := unit + min(64*size, 24*unit)
	return growth+inLog+margin <= s.Free+s.Reserve
}

// capacity is the space of the voters that can take part in a commit.
type capacity struct {
	voters []space
	quorum int
	unit   int64
}

func newCapacity(m membership, reachable map[string]report, unit int64) *capacity {
	c := &capacity{quorum: len(m.confState().Voters)/2 + 1, unit: unit}
	for _, r := range workingVoters(m, reachable) {
		c.voters = append(c.voters, r.space())
	}
	return c
}

// workingVoters returns the reports of the voters that are reachable and not stalled.
func workingVoters(m membership, reachable map[string]report) (voters []report) {
	for _, x := range m.Members {
		if r, up := reachable[x.Name]; up && x.Voter && r.ID == x.ID && !r.Stalled {
			voters = append(voters, r)
		}
	}
	return voters
}

// admit implements replica.FS.Admit.
func (c *capacity) admit(used, size int64) error {
	if c.majority(func(s space) bool { return s.canStore(used, size, c.unit) }) {
		return nil
	}
	return fmt.Errorf("a majority of the cluster nodes cannot store %d more bytes: %w", size, syscall.ENOSPC)
}

// admitFile implements replica.FS.AdmitFile.
func (c *capacity) admitFile(count int64) error {
	if c.majority(func(s space) bool { return s.canCreate(count) }) {
		return nil
	}
	return fmt.Errorf("a majority of the cluster nodes has no free inode for another file: %w", syscall.ENOSPC)
}

func (c *capacity) majority(can func(space) bool) bool {
	able := 0
	for _, s := range c.voters {
		if can(s) {
			able++
		}
	}
	// While a majority is not reachable, the write waits for one and must not raise a disk alarm.
	return able >= min(c.quorum, len(c.voters))
}

// space returns the node's disk figures. Releases before cluster version 3 report only the free space.
func (r report) space() space {
	if r.Space != nil {
		return *r.Space
	}
	return space{usage: usage{Free: r.Resources.DiskFree + DiskHeadroom, Used: 1 << 62}}
}

// blocksPublishers reports whether a working voter's disk keeps the leader from accepting messages.
// A lagging node can do so before its own alarm, because it has yet to store what it lacks.
func (r report) blocksPublishers(leader report) bool {
	if r.Resources.DiskAlarm {
		return true
	}
	return r.Space != nil && leader.Space != nil && r.Space.Free-r.Space.growth(leader.Space.Used) <= DiskHeadroom
}

// space adds the store's figures to those of the file system. inodes is nil without a limit.
func (d *disk) space(bytes usage, inodes *usage) *space {
	bytes.Free -= d.stateSize.Load()
	bytes.Used = d.store.Used()
	if inodes != nil {
		inodes.Used = d.store.Count()
	}
	return &space{bytes, inodes}
}

func (n *Node) space(own status.Resources) *space {
	var inodes *usage
	if own.InodesFree != nil {
		inodes = &usage{Free: *own.InodesFree, Reserve: n.reserve.heldInodes.Load()}
	}
	return n.disk.space(usage{Free: n.cfg.FreeSpace(), Reserve: n.reserve.held.Load()}, inodes)
}

// ProjectedInodes returns the fewest free inodes that a working voter has when it has stored all
// files of this node's broker. It does not block.
func (n *Node) ProjectedInodes() int64 {
	free, count := int64(math.MaxInt64), n.disk.store.Count()
	for _, s := range n.capacity.Load().voters {
		if s.Inodes != nil {
			free = min(free, s.Inodes.Free-s.Inodes.growth(count))
		}
	}
	return free
}

// ProjectedFree returns, by name, the free space beyond DiskHeadroom that each working voter has
// when it has stored all that this node's broker has written. A value can be negative.
func (n *Node) ProjectedFree() map[string]int64 {
	var used int64
	if t := n.term.Load(); t != nil {
		used = t.FS.Used()
	}
	free := map[string]int64{}
	for _, r := range workingVoters(n.currentView().membership, n.reachable()) {
		s := r.space()
		free[r.Name] = s.Free - s.growth(used) - DiskHeadroom
	}
	return free
}
