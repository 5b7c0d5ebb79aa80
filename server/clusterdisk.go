package server

import (
	"sync/atomic"

	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/cluster/status"
)

const unknownSpace = 1 << 50 // never raises an alarm

// diskWatch is the part of a member that follows the free space of all nodes.
type diskWatch struct {
	diskMargin atomic.Int64 // the least free space above a voter's limit, while this node leads
	lowNode    string       // a voter below its limit; owned by watchDisks
}

// connectAlarms makes the disk alarm cover the other nodes.
func (m *member) connectAlarms() {
	s := m.s
	m.diskMargin.Store(unknownSpace)
	s.alarms.probe.diskFree = func(string) (int64, error) {
		return min(m.diskFree(), max(0, m.diskMargin.Load()+s.Resources().DiskFreeLimit)), nil
	}
	s.alarms.minDiskLimit = 1 // a full disk stalls a node, so the alarm cannot be disabled
	s.alarms.setLimits(s.opt.MemoryLimit, s.opt.DiskFreeLimit)
}

// freeSpace implements cluster.Config.FreeSpace.
func (m *member) freeSpace() int64 {
	free, err := systemProbe().diskFree(m.s.opt.Data)
	if err != nil {
		return unknownSpace
	}
	return free
}

// diskFree returns the space on this node that messages may use.
func (m *member) diskFree() int64 { return max(0, m.freeSpace()-cluster.DiskHeadroom) }

func (m *member) resources() status.Resources {
	r, free := m.s.Resources(), m.diskFree()
	return status.Resources{
		Version: m.s.opt.Version, Memory: r.Memory, MemoryLimit: r.MemoryLimit, MemoryAlarm: r.MemoryAlarm,
		DiskFree: free, DiskFreeLimit: r.DiskFreeLimit, DiskAlarm: free < r.DiskFreeLimit,
	}
}

// watchDisks blocks publishers on the leader while any reachable voter is low on space.
func (m *member) watchDisks() {
	margin, low, view := int64(unknownSpace), "", m.Status()
	for _, node := range view.Nodes {
		if view.Leader != view.Self || !node.Voter() || !node.Reachable {
			continue
		}
		if margin = min(margin, node.DiskFree-node.DiskFreeLimit); node.DiskAlarm {
			low = node.Name
		}
	}
	if m.diskMargin.Store(margin); low == m.lowNode {
		return
	}
	if m.lowNode = low; low != "" {
		m.s.log.Warn("a cluster node is low on disk space; publishers are blocked", "node", low)
	}
	m.s.alarms.poke()
}
