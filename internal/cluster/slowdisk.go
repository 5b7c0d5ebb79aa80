package cluster

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/wal"
)

// Every commit waits for the leader's disk, but not for that of a minority of followers. A leader with
// a slow disk therefore hands over. That disconnects all clients, so each doubt counts for the disk: a
// node compares its best recent figure with the typical or the worst figure of the others.
//
// A disk is slow if all of its writes are (syncTimes), or if it stalls (waitTimes). Only the first
// comparison works with peers that report no commitWait.

const (
	// A disk is slower than another if it takes slowFactor times as long, and minSlowdown longer.
	slowFactor  = 4
	minSlowdown = 10 * time.Millisecond

	syncSamples = 16
	// syncUnit is the size to which a longer write is scaled, because the nodes' batches differ.
	syncUnit = 256 << 10
	// minUnitTime is what a healthy disk may need for a syncUnit, however fast the others' small writes are.
	minUnitTime = time.Millisecond

	// A reading is taken once per reportInterval.
	slowReadings = int(10 * time.Second / reportInterval)
	idleReadings = int(5 * time.Minute / reportInterval) // without a write, after which a verdict expires
)

func muchSlower(own, other, margin time.Duration) bool {
	return own >= max(slowFactor*other, other+margin)
}

func perSyncUnit(took time.Duration, bytes int) time.Duration {
	return took * syncUnit / time.Duration(max(bytes, syncUnit))
}

// diskSpeed is the part of a Node that compares its disk with the others.
type diskSpeed struct {
	// The watchdog measures how long it waits to run. Both values are time.Duration.
	cpuWait      atomic.Int64 // the last time
	cpuWaitTotal atomic.Int64 // since the last reading

	diskFigures atomic.Pointer[diskReport] // nil before the first reading

	// Owned by the Raft goroutine.
	syncs       syncTimes
	waits       waitTimes
	verdict     diskVerdict
	slowLeaders slowLeaders
}

// diskReport is the part of a report that describes the speed of the disk.
type diskReport struct {
	SyncTime   time.Duration `json:"sync_time,omitempty"` // see syncTimes.typical
	CommitWait commitWait    `json:"commit_wait,omitzero"`
	DiskSlow   bool          `json:"disk_slow,omitempty"` // see diskVerdict
}

func (d *diskSpeed) diskReport() diskReport { return *cmp.Or(d.diskFigures.Load(), &diskReport{}) }

func (d *diskSpeed) noteWrite(end time.Time, took time.Duration, bytes int) {
	d.syncs.add(took, bytes)
	d.waits.add(end, took, bytes)
}

func (d *diskSpeed) noteCPUWait(wait time.Duration) {
	d.cpuWait.Store(int64(wait))
	d.cpuWaitTotal.Add(int64(wait))
}

// compareDisks takes a reading on the member self. If its disk is slow, it returns the voters under
// which commits would wait less, with the best one first.
func (d *diskSpeed) compareDisks(self uint64, m membership, reports map[string]report, leader report) []member {
	d.waits.takeReading(time.Duration(d.cpuWaitTotal.Swap(0)))
	voters := len(m.confState().Voters)
	peers := slices.DeleteFunc(slices.Clone(m.Members), func(x member) bool {
		r := reports[x.Name]
		return x.ID == self || !x.Voter || r.SyncTime == 0 || r.Stalled || r.DiskFull
	})
	var faster, steadier []member
	stillStalls := false
	for _, x := range peers {
		r := reports[x.Name]
		if d.syncs.slowBeside(r.SyncTime, time.Duration(d.cpuWait.Load())) {
			faster = append(faster, x)
		}
		// The disk of a node that lags has less to write, and can look better for that reason alone.
		if r.CommitWait.Worst == 0 || leader.LagBytes[x.ID] > batchSteps*tailStep {
			continue
		}
		if d.waits.stallsBeside(r.CommitWait.Worst, r.CommitWait.WorstPerUnit) {
			steadier = append(steadier, x)
		}
		// A single stall of the other disk raises its worst figure for a minute, but must not end a verdict.
		stillStalls = stillStalls || d.verdict.slow && d.waits.stallsBeside(r.CommitWait.Sustained, 0)
	}
	// A majority of slow disks delays every commit under any leader. A majority of stalling disks does
	// not, because a healthy leader needs only the follower whose stall ends first.
	if len(faster) <= voters/2 {
		faster = nil
	}
	d.verdict.observe(d.syncs.count, len(faster) > 0 || len(steadier) > 0 || stillStalls)
	own := d.waits.report()
	d.diskFigures.Store(&diskReport{SyncTime: d.syncs.typical(), CommitWait: own, DiskSlow: d.verdict.slow})
	if !d.verdict.slow || len(peers) <= voters/2 { // every commit needs this disk, under any leader
		return nil
	}
	successors := slices.DeleteFunc(peers, func(x member) bool {
		r := reports[x.Name]
		better := slices.Contains(faster, x) || slices.Contains(steadier, x)
		return !better || r.DiskSlow || r.CommitWait.Sustained > own.Sustained
	})
	// A peer of an older release comes after those that are known to be better.
	worst := func(x member) time.Duration { return cmp.Or(reports[x.Name].CommitWait.Worst, own.Worst) }
	slices.SortStableFunc(successors, func(x, y member) int { return cmp.Compare(worst(x), worst(y)) })
	return successors
}

// syncTimes has the durations of the latest writes to the Raft log, including their fsync.
type syncTimes struct {
	whole, perUnit [syncSamples]time.Duration
	count          uint64
}

func (s *syncTimes) add(took time.Duration, bytes int) {
	s.whole[s.count%syncSamples] = took
	s.perUnit[s.count%syncSamples] = perSyncUnit(took, bytes)
	s.count++
}

// slowBeside reports whether every sample took much longer than another disk's typical write. The wait
// for a CPU and minSlowdown apply to the whole write, because the batches of a slow follower grow with
// its fsync, so that its time per syncUnit stays short.
func (s *syncTimes) slowBeside(other, cpuWait time.Duration) bool {
	return muchSlower(slices.Min(s.whole[:]), max(other, cpuWait), minSlowdown) &&
		muchSlower(slices.Min(s.perUnit[:]), max(other, minUnitTime), 0)
}

// typical returns 0 until there are enough samples.
func (s *syncTimes) typical() time.Duration {
	if s.count < syncSamples {
		return 0
	}
	sorted := s.whole
	slices.Sort(sorted[:])
	return sorted[syncSamples/2]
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
	end := time.Now()
	n.noteWrite(end, end.Sub(began), bytes)
	return nil
}

// applyTimed implements coreConfig.applyEntry.
func (n *Node) applyTimed(store *replica.Store, index uint64, entry []byte) error {
	began := time.Now()
	err := store.Apply(index, entry)
	n.waits.applying += time.Since(began)
	return err
}

// reviewDiskSpeed takes a reading, and starts a handover if one is due. It runs on the Raft goroutine.
func (n *Node) reviewDiskSpeed(c *core, reports map[string]report) {
	leader, _ := c.applied.Membership.byID(c.raw.BasicStatus().Lead)
	wasSlow := n.verdict.slow
	successors := n.compareDisks(c.id, c.applied.Membership, reports, reports[leader.Name])
	n.logDiskVerdict(wasSlow)

	now := time.Now()
	n.slowLeaders.observe(now, leader.ID, reports[leader.Name].DiskSlow)
	if len(successors) == 0 || n.acceptor() == nil {
		return
	}
	prompt := c.promptSuccessors(reports)
	successors = slices.DeleteFunc(successors, func(x member) bool { return !slices.Contains(prompt, x) })
	if len(successors) == 0 {
		return
	}
	next := successors[0]
	if x, ready := n.preferred(c, reports); ready && !n.backingOff() && slices.Contains(successors, x) {
		next = x
	}
	due := n.slowLeaders.due(now)
	if due {
		n.startHandover(n.term.Load(), next)
	}
}

func (n *Node) logDiskVerdict(wasSlow bool) {
	switch r := n.diskReport(); {
	case r.DiskSlow && !wasSlow:
		n.cfg.Log.Warn("the disk is much slower than those of the other nodes; this node avoids leadership; check the disk",
			"fsync", r.SyncTime.Round(time.Millisecond), "commit_wait", r.CommitWait.Sustained.Round(time.Millisecond))
	case wasSlow && !r.DiskSlow:
		n.cfg.Log.Info("the disk no longer counts as slow")
	}
}
