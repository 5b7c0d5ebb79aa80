package cluster

import (
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/wal"
)

// Every commit waits for the leader's fsync, but not for that of a minority of followers. A leader with
// a slow disk therefore hands over. That disconnects all clients, so each doubt counts for the disk: a
// node compares its fastest recent write with the typical write of the others.

const (
	// A disk is slower than another if it takes slowFactor times as long, and minSlowdown longer.
	slowFactor  = 4
	minSlowdown = 10 * time.Millisecond

	syncSamples = 16
	// syncUnit is the size to which a longer write is scaled, because the nodes' batches differ.
	syncUnit = 256 << 10

	// A reading is taken once per reportInterval.
	slowReadings = int(10 * time.Second / reportInterval)
	idleReadings = int(5 * time.Minute / reportInterval) // without a write, after which a verdict expires
)

// diskSpeed is the part of a Node that compares its disk with the others.
type diskSpeed struct {
	syncTime atomic.Int64 // a time.Duration; see syncTimes.typical
	cpuWait  atomic.Int64 // a time.Duration: how long the watchdog last waited to run
	diskSlow atomic.Bool

	// Owned by the Raft goroutine.
	syncs       syncTimes
	verdict     diskVerdict
	slowLeaders slowLeaders
}

// syncTimes has the durations of the latest writes to the Raft log, including their fsync.
type syncTimes struct {
	whole, perUnit [syncSamples]time.Duration
	count          uint64
}

func (s *syncTimes) add(took time.Duration, bytes int) {
	s.whole[s.count%syncSamples] = took
	s.perUnit[s.count%syncSamples] = took * syncUnit / time.Duration(max(bytes, syncUnit))
	s.count++
}

// fastest and typical return 0 until there are enough samples.
func (s *syncTimes) fastest() time.Duration { return slices.Min(s.perUnit[:]) }

func (s *syncTimes) typical() time.Duration {
	if s.count < syncSamples {
		return 0
	}
	sorted := s.whole
	slices.Sort(sorted[:])
	return sorted[syncSamples/2]
}

// fasterMajority returns the voters with a much faster disk, or nil unless they are a majority. Commits
// would otherwise wait for a slow disk under any leader. The samples include the wait for a CPU after
// each fsync, so they must far exceed cpuWait too.
func (s *syncTimes) fasterMajority(m membership, reports map[string]report, cpuWait time.Duration) (faster []member) {
	voters := 0
	for _, x := range m.Members {
		if !x.Voter {
			continue
		}
		voters++
		r := reports[x.Name]
		other := max(r.SyncTime, cpuWait)
		if r.SyncTime > 0 && !r.Stalled && !r.DiskFull && s.fastest() >= max(slowFactor*other, other+minSlowdown) {
			faster = append(faster, x)
		}
	}
	if len(faster) <= voters/2 {
		return nil
	}
	return faster
}

// diskVerdict calls a disk slow once it has been slower in over two thirds of the readings for some time.
type diskVerdict struct {
	slow   bool
	score  int    // from 0 to slowReadings; slow changes only at these ends
	writes uint64 // at the previous reading
	idle   int    // readings since writes has changed
}

func (v *diskVerdict) observe(writes uint64, slower bool) {
	v.idle++
	if writes != v.writes {
		v.writes = writes
		v.idle = 0
	}
	switch {
	case v.idle >= idleReadings:
		v.score = 0
	case v.idle > 0: // the same samples prove nothing new
	case slower:
		v.score = min(v.score+1, slowReadings)
	default:
		v.score = max(v.score-2, 0)
	}
	v.slow = v.score == slowReadings || v.slow && v.score > 0
}

// slowLeaders backs off if one leader after another is slow, as when the leader's own reads saturate
// any disk. Followers count too, so the backoff holds whichever of them leads next.
type slowLeaders struct {
	backoff placement
	current uint64    // the leader's ID if it is slow, or raft.None
	seen    time.Time // when a leader was last slow
}

// observe follows the leader, which is raft.None during an election.
func (s *slowLeaders) observe(now time.Time, leader uint64, slow bool) {
	if leader == raft.None {
		return
	}
	if s.current != raft.None && s.current != leader {
		s.backoff.losses++
	}
	if s.current != leader {
		s.backoff.candidate = "" // restarts the wait
	}
	s.current = raft.None
	if slow {
		s.current = leader
		s.seen = now
	} else if now.Sub(s.seen) >= maxBackoff {
		s.backoff = placement{}
	}
}

// due reports whether a slow leader that has a successor should hand over now, and then counts a move.
func (s *slowLeaders) due(now time.Time) bool { return s.backoff.due(now, "any faster node") }

// saveTimed implements coreConfig.saveLog.
func (n *Node) saveTimed(log *wal.Log, hard *pb.HardState, entries []*pb.Entry) error {
	began := time.Now()
	if err := log.Save(hard, entries); err != nil {
		return err
	}
	bytes := 0
	for _, e := range entries {
		bytes += len(e.Data)
	}
	n.syncs.add(time.Since(began), bytes)
	return nil
}

// reviewDiskSpeed takes a reading, and starts a handover if one is due. It runs on the Raft goroutine.
func (n *Node) reviewDiskSpeed(c *core, reports map[string]report) {
	n.syncTime.Store(int64(n.syncs.typical()))
	faster := n.syncs.fasterMajority(c.applied.Membership, reports, time.Duration(n.cpuWait.Load()))
	n.verdict.observe(n.syncs.count, faster != nil)
	n.setDiskSlow(n.verdict.slow)

	now := time.Now()
	leader, _ := c.applied.Membership.byID(c.raw.BasicStatus().Lead)
	n.slowLeaders.observe(now, leader.ID, reports[leader.Name].DiskSlow)
	if !n.verdict.slow || n.acceptor() == nil {
		return
	}
	prompt := c.promptSuccessors(reports)
	faster = slices.DeleteFunc(faster, func(x member) bool { return !slices.Contains(prompt, x) })
	if len(faster) == 0 {
		return
	}
	next := faster[0]
	if x, ready := n.preferred(c, reports); ready && !n.backingOff() && slices.Contains(faster, x) {
		next = x
	}
	due := n.slowLeaders.due(now)
	if due {
		n.startHandover(n.term.Load(), next)
	}
}

func (n *Node) setDiskSlow(slow bool) {
	was := n.diskSlow.Swap(slow)
	switch {
	case slow && !was:
		n.cfg.Log.Warn("the disk is much slower than those of the other nodes; this node avoids leadership; check the disk",
			"fsync", n.syncs.typical().Round(time.Millisecond))
	case was && !slow:
		n.cfg.Log.Info("the disk no longer counts as slow")
	}
}
