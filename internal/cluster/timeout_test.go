package cluster

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/vfs"
)

func TestElectionTimeoutFollowsTheLoad(t *testing.T) {
	const ms = time.Millisecond
	p, now := timeoutPolicy{configured: 500 * ms, needed: 500 * ms}, time.Now()
	for i, step := range []struct {
		after, lag time.Duration
		deposed    bool
		want       time.Duration
	}{
		{0, 20 * ms, false, 500 * ms},
		{0, 0, true, 1000 * ms},
		{time.Second, 0, true, 2000 * ms},
		{time.Second, time.Minute, false, maxElectionTimeout},
		{timeoutHalfLife, 400 * ms, false, maxElectionTimeout}, // the lag still justifies it
		{timeoutHalfLife, 100 * ms, false, 2000 * ms},
		{time.Second, 0, false, 2000 * ms},
		{timeoutHalfLife, 0, false, 1000 * ms},
		{timeoutHalfLife, 0, false, 500 * ms},
		{timeoutHalfLife, 0, false, 500 * ms},
	} {
		now = now.Add(step.after)
		if got := p.update(now, step.lag, 5000, step.deposed); got != step.want {
			t.Errorf("step %d: the timeout is %v, want %v", i, got, step.want)
		}
	}
	for range 3 {
		now = now.Add(timeoutHalfLife)
		if got := p.update(now, 0, 20_000, false); got != 2000*ms {
			t.Errorf("with 20,000 idle clients, the timeout is %v, want 2s", got)
		}
	}
	long := timeoutPolicy{configured: time.Minute, needed: time.Minute}
	if got := long.update(now, time.Hour, 0, true); got != time.Minute {
		t.Errorf("a configured timeout of a minute became %v", got)
	}
}

// settledLeader returns a simulation without faults, and its leader.
func settledLeader(t *testing.T) (*simulation, *simNode) {
	s := newSimulation(t, 1, threeNodes, map[string]int{})
	s.workload = s.proposeRandomOp
	s.settle()
	return s, s.nodes[slices.IndexFunc(s.nodes, func(n *simNode) bool { return n.core.lease != nil })]
}

// createFilesUntil commits one new file after another.
func (s *simulation) createFilesUntil(leader *simNode, done func() bool) {
	for i := 0; !done(); i++ {
		if i == 1000 {
			s.t.Fatal("the Raft log has started too few segments")
		}
		for len(s.inFlight) > 0 {
			s.deliver()
		}
		create := replica.Op{Kind: replica.Create, Name: fmt.Sprint("new-", i)}
		s.propose(leader, leader.core.lease, s.history.encode(create, leader.core.lease.term))
	}
}

// A new segment of the Raft log takes three fsyncs. On a slow disk, their sum can exceed the
// election timeout although each one is well below it.
func TestFollowersHearFromTheLeaderBetweenItsFsyncs(t *testing.T) {
	s, leader := settledLeader(t)
	informed := map[uint64]bool{} // by follower, since the last fsync
	leader.core.send = func(m *pb.Message) bool {
		informed[m.GetTo()] = true
		return s.send(leader, m)
	}
	segments := 0
	leader.onChange = func(op vfs.Op) error {
		if op.Kind != vfs.OpSync && op.Kind != vfs.OpSyncDir {
			return nil
		}
		if len(informed) != len(s.nodes)-1 {
			t.Errorf("%d followers have received a message before the fsync of %s", len(informed), op.Name)
		}
		clear(informed)
		if op.Kind == vfs.OpSyncDir {
			segments++
		}
		return nil
	}
	s.createFilesUntil(leader, func() bool { return segments == 3 })
}

func TestLeaderThatCannotStartASegmentStaysSilent(t *testing.T) {
	s, leader := settledLeader(t)
	renames := 0
	leader.onChange = func(op vfs.Op) error {
		if op.Kind == vfs.OpRename {
			renames++
			return syscall.ENOSPC
		}
		return nil
	}
	s.createFilesUntil(leader, func() bool { return leader.stalled })
	leader.core.send = func(m *pb.Message) bool {
		t.Errorf("the leader has sent %v while its disk is full", m.GetType())
		return true
	}
	s.process(leader)
	if renames != 2 {
		t.Errorf("the leader has tried %d renames, want 2", renames)
	}
}
