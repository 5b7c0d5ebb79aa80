package cluster

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/vfs"
)

// diskCopy is a copy of a node's disk.
type diskCopy struct {
	mem      *vfs.Mem
	branch   *history
	restored bool
}

// TestSimulationOfRollbacks restores a node from a copy, which the manual forbids. Confirmed changes
// can then be lost, and the history forks. Later confirms must still have real copies, and a node
// must keep the changes that the others have lost.
func TestSimulationOfRollbacks(t *testing.T) {
	simulate(t, threeNodes, func(s *simulation) {
		s.workload = s.proposeRandomOp
		s.spared |= 1<<faultFill | 1<<faultInjure | 1<<(faultInjure+1)
		s.backup = &diskCopy{}
		run := func(steps int, down *simNode) {
			if s.chance(5) {
				down = nil
			}
			if down != nil {
				s.kill(down)
			}
			s.down = down
			for range steps/4 + s.rng.IntN(steps) {
				s.randomStep()
			}
			s.down = nil
		}
		run(400, nil)
		order := s.rng.Perm(len(s.nodes))
		ahead, behind, restored := s.nodes[order[0]], s.nodes[order[1]], s.nodes[order[2]]
		run(100, behind)
		s.backup.mem, s.backup.branch = restored.mem.Crash(s.rng.Uint64()), restored.branch
		if s.chance(2) {
			s.kill(restored)
		}
		run(1200, behind)
		s.kill(restored)
		restored.mem, restored.branch, s.backup.restored = s.backup.mem, s.backup.branch, true
		run(1200, ahead)
		run(1200, nil)
		s.replaceDiverged()
	}, "fork", "second leader of a term", "diverged", "log lost", "snapshot")
}

func (s *simulation) rolledBack() bool { return s.backup != nil && s.backup.restored }

// follow moves a node to the branch of the history that continues with e.
func (s *simulation) follow(n *simNode, e *pb.Entry) {
	index := e.GetIndex()
	if !s.rolledBack() || int(index) >= len(n.branch.sums) {
		return
	}
	sum := chain(n.branch.sums[index-1], e)
	for _, b := range s.branches {
		if int(index) < len(b.sums) && b.sums[index] == sum {
			n.branch = b
			return
		}
	}
	s.events["fork"]++
	if slices.ContainsFunc(n.branch.entries[index:], func(old *pb.Entry) bool { return old.GetTerm() == e.GetTerm() }) {
		s.events["second leader of a term"]++
	}
	fork := newHistory(n.branch.first)
	fork.proposed = n.branch.proposed
	for _, shared := range n.branch.entries[2:index] {
		s.must(fork.commit(shared))
	}
	n.branch, s.branches = fork, append(s.branches, fork)
}

// logSum returns the checksum of a node's log up to index, or 0 if the log is shorter.
func (n *simNode) logSum(index uint64) uint64 {
	c := n.core
	if index <= c.applied.Index {
		return n.branch.sums[index]
	}
	if index > c.lastIndex() {
		return 0
	}
	sum := n.branch.sums[c.applied.Index]
	entries, _ := c.Entries(c.applied.Index+1, index+1, 1<<30)
	for _, e := range entries {
		sum = chain(sum, e)
	}
	return sum
}

// step delivers a message, and checks that the leader counts only real copies.
func (s *simulation) step(to *simNode, m *pb.Message) {
	c := to.core
	match := func() uint64 { return c.raw.Status().Progress[m.GetFrom()].Match }
	check := s.rolledBack() && isAck(m) && c.raw.BasicStatus().RaftState == raft.StateLeader && match() < m.GetIndex()
	err := c.step(m)
	if check && match() == m.GetIndex() && to.logSum(m.GetIndex()) != s.acknowledged[m] {
		s.must(fmt.Errorf("the leader counts member %d as a copy of entry %d, which it does not have", m.GetFrom(), m.GetIndex()))
	}
	if !errors.Is(err, errLogLost) || !s.rolledBack() {
		s.must(err)
		return
	}
	s.events["log lost"]++
	s.must(simHome(to.mem).abandon(identity{Name: to.name, ID: to.id, Cluster: to.cluster}))
	s.kill(to)
}

// checkKeepsData verifies that a snapshot contains all that its receiver has applied.
func (s *simulation) checkKeepsData(to *simNode, snapshot simSnapshot) {
	if common := min(to.core.applied.Index, snapshot.Index); to.branch.sums[common] != snapshot.branch.sums[common] {
		s.must(fmt.Errorf("a snapshot overwrites the diverged files of node %s", to.name))
	}
}

// replaceDiverged ends the faults, and wipes the nodes that the status shows as diverged.
func (s *simulation) replaceDiverged() {
	s.endFaults()
	for _, n := range s.nodes {
		s.kill(n)
	}
	for range 30 * electionTicks {
		s.round(func(*simNode) {})
	}
	i := slices.IndexFunc(s.nodes, func(n *simNode) bool { return n.working() && n.core.lease != nil })
	if i < 0 { // the restored node has given up its vote, and the others disagree
		s.events["no majority"]++
		if !slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.core == nil }) {
			s.must(errors.New("no leader is elected, although all nodes vote"))
		}
		return
	}
	leader := s.report(s.nodes[i])
	for _, n := range s.nodes {
		if s.report(n).divergedFrom(leader) {
			s.events["diverged"]++
			s.wipe(n)
		}
	}
	s.settle()
}

// A follower of an older release sends no stamp, so only the index can expose it.
func TestAcknowledgementBeyondTheLogIsDropped(t *testing.T) {
	s := newSimulation(t, 1, threeNodes, map[string]int{})
	s.workload = s.proposeRandomOp
	s.settle()
	i := slices.IndexFunc(s.nodes, func(n *simNode) bool { return n.core.lease != nil })
	c, from := s.nodes[i].core, s.nodes[(i+1)%3].id
	noError(t, c.step(&pb.Message{Type: pb.MsgAppResp.Enum(), From: &from, To: &c.id, Term: c.hard.Term, Index: new(c.lastIndex() + 1)}))
	if match := c.raw.Status().Progress[from].Match; match > c.lastIndex() || !c.hasDiverged(from) {
		t.Errorf("the follower is counted up to entry %d of %d", match, c.lastIndex())
	}
}

func FuzzStamp(f *testing.F) {
	var m pb.Message
	stamp{position{1, 2, 3}, position{4, 5, 6}}.attach(&m)
	f.Add([]byte(m.ProtoReflect().GetUnknown()))
	f.Fuzz(func(t *testing.T, field []byte) {
		var m pb.Message
		m.ProtoReflect().SetUnknown(field)
		s := stampOf(&m)
		s.attach(&m)
		if again := m.ProtoReflect().GetUnknown(); s != (stamp{}) && !slices.Equal(again, field[:len(again)]) {
			t.Errorf("%+v encodes as %x", s, again)
		}
	})
}
