package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/seeded"
)

// The simulation runs the production core, WAL, state file and store of each node on a simulated
// network and disk. Messages are dropped, duplicated, reordered and slow. Power can fail at any write.
// Disks have a capacity in bytes and inodes. One node at a time has damaged files or a wrong clock.

var threeNodes = []string{"a", "b", "c"}

// simulate runs a scenario for each seed, and requires that the events occurred.
func simulate(t *testing.T, founders []string, scenario func(*simulation), required ...string) {
	events := map[string]int{}
	const short, full = 10, 100
	seeded.Each(t, short, full, func(t *testing.T, seed uint64) {
		scenario(newSimulation(t, seed, founders, events))
	})
	t.Log(events)
	// Some events occur about once in 100 seeds. The default seeds have them all, but another range
	// must be much longer to have them for certain.
	first, seeds := seeded.Range(t, short, full)
	coversAll := first == 1 && seeds >= 50 || seeds >= 2000
	for _, event := range required {
		if coversAll && events[event] == 0 {
			t.Errorf("no seed had the event %q", event)
		}
	}
}

// TestSimulation proposes random file operations, and compares every node with a model.
func TestSimulation(t *testing.T) {
	simulate(t, threeNodes, func(s *simulation) {
		s.workload = s.proposeRandomOp
		switch s.rng.IntN(6) {
		case 0, 1:
			s.hoarding = hoardBytes
			for _, n := range s.nodes {
				n.capacity = 60<<10 + s.rng.Int64N(20<<10)
			}
		case 2:
			s.hoarding = hoardFiles
			for _, n := range s.nodes {
				n.inodes = inodeMargin + 14 + s.rng.Int64N(8)
			}
		default:
			s.history.copying = s.chance(4)
		}
		for range 2500 {
			s.randomStep()
		}
		s.settle()
		s.confirmOverSlowLinks()
	}, "confirm", "lease", "stale proposal", "power loss", "snapshot", "wipe", "add", "remove", "replace", "repair",
		"flip", "zero", "truncate", "delete", "roll back", "refused", "disk full", "discard", "slow link", "torn write",
		"abdication", "file refused", "out of inodes", "clock step", "leader with a wrong clock")
}

func TestClusterVersionWaitsForAllMembers(t *testing.T) {
	s := newSimulation(t, 1, threeNodes, map[string]int{})
	s.workload = s.proposeRandomOp
	for i, want := range []int{1, 1, 2} {
		s.nodes[i].maxVersion = 2
		s.settle()
		if got := s.history.membership.Version; got != want {
			t.Fatalf("cluster version %d with %d nodes upgraded, want %d", got, i+1, want)
		}
	}
}

func TestNewestClusterVersionWaitsForARequest(t *testing.T) {
	s := newSimulation(t, 1, threeNodes, map[string]int{})
	s.workload = s.proposeRandomOp
	for _, step := range []struct{ oldest, requested, want int }{{8, 0, 7}, {7, 8, 7}, {8, 8, 8}} {
		for _, n := range s.nodes {
			n.maxVersion = maxVersion
		}
		s.nodes[0].maxVersion, s.requestedVersion = step.oldest, step.requested
		s.settle()
		if got := s.history.membership.Version; got != step.want {
			t.Fatalf("cluster version %d after the step %+v", got, step)
		}
	}
}

type simulation struct {
	requestedVersion int

	t       *testing.T
	seed    uint64
	rng     *rand.Rand
	events  map[string]int
	nodes   []*simNode
	history *history // of the leader
	nextID  uint64
	starts  int           // of processes
	now     time.Duration // true time since the start
	network

	workload func(*simNode) // proposes a change, if not nil
	hoarding hoarding
	admin    func(*core) (bool, error) // the membership command in progress
	injured  *simNode                  // may have damaged files
	spared   uint64                    // a bit for each kind of fault that this run omits
	calm     bool                      // no further faults
	instead  func(*simNode)            // replaces the faults of randomFault, if not nil

	// See TestSimulationOfRollbacks.
	backup   *diskCopy
	branches []*history
	down     *simNode // does not restart
}

func newSimulation(t *testing.T, seed uint64, founders []string, events map[string]int) *simulation {
	cryptotest.SetGlobalRandom(t, seed) // Raft's election timeouts
	s := &simulation{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), events: events, network: newNetwork()}
	s.spared = s.rng.Uint64()
	first := state{Index: 1, Term: 1, Membership: membership{Revision: 1, Version: 1}}
	for i, name := range founders {
		first.Membership = first.Membership.with(member{Name: name, Address: name, ID: uint64(i + 1), Voter: true})
	}
	s.history = newHistory(first)
	s.branches = []*history{s.history}
	for _, x := range first.Membership.Members {
		n := s.newNode(x.Name, first.Membership)
		s.nodes = append(s.nodes, n)
		s.must(simHome(n.mem).createMember(identity{Name: n.name, ID: n.id, Cluster: simCluster}, first))
		s.load(n)
	}
	return s
}

func (s *simulation) must(err error) {
	if err != nil {
		s.t.Helper()
		s.t.Fatalf("invariant violated with seed %d: %v", s.seed, err)
	}
}

func (s *simulation) chance(n int) bool { return !s.calm && s.rng.IntN(n) == 0 }

// node returns the member id if it takes input from the cluster.
func (s *simulation) node(id uint64) *simNode {
	for _, n := range s.nodes {
		if n.id == id && n.working() && n.cluster == simCluster {
			return n
		}
	}
	return nil
}

// peers returns the nodes to which from can have a link, and from itself.
func (s *simulation) peers(from *simNode) []*simNode {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *simNode) bool {
		return !n.running || !s.connected(from, n) || n.cluster != from.cluster && n.cluster != "" && from.cluster != ""
	})
}

func (s *simulation) reports(from *simNode) map[string]report {
	reports := map[string]report{}
	for _, n := range s.peers(from) {
		reports[n.name] = s.report(n)
	}
	return reports
}

func (s *simulation) reachable(from *simNode) map[string]report {
	return withoutDiverged(s.reports(from), from.name)
}

func (s *simulation) tick(n *simNode) {
	s.transmit(n)
	s.now += simTick / time.Duration(len(s.nodes))
	n.ticks++
	s.hearClaims(n)
	if !n.working() {
		s.revive(n)
		return
	}
	c := n.core
	c.tick()
	if s.chance(8) { // as while the election timeout is longer
		c.sendHeartbeats()
	}
	s.review(n)
	if len(c.diverged) > 0 {
		c.forgetRestarted(s.reports(n))
	}
	if c.lease != nil && n.cluster == simCluster && s.rng.IntN(4) == 0 {
		reachable := s.reachable(n)
		n.limit.Store(newCapacity(c.applied.Membership, reachable, simUnit))
		s.checkClock(n, reachable)
		s.stepAdmin(c, reachable)
		c.reconcile(reachable, new(Config).defaultVersion())
		c.raiseVersion(s.requestedVersion, reachable)
	}
	s.process(n)
}

// complete reports whether all members are running voters that know the latest membership.
func (s *simulation) complete() bool {
	m := s.history.membership
	return s.admin == nil && !slices.ContainsFunc(m.Members, func(x member) bool {
		n := s.node(x.ID)
		return !x.Voter || n == nil || n.core.disk.durable.Membership.Revision != m.Revision
	})
}

func (s *simulation) randomStep() {
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	switch r := s.rng.IntN(1000); {
	case r < 570 || len(s.inFlight) > 40:
		s.deliver()
	case !n.running:
		if s.chance(12) && n != s.down {
			s.boot(n)
		}
	case r < 800 || !n.working():
		s.tick(n)
	case r < 920:
		if s.workload != nil {
			s.workload(n)
		}
	case r < 950:
		s.checkpoint(n)
	case r < 958:
		s.scrub(n)
	case r < 966:
		s.copyFiles(n)
	case r < 972:
		s.healNetwork()
	case r < 973 && n.core.lease != nil:
		s.events["abdication"]++
		n.core.abdicate()
	case r < 975:
		n.core.handOver(s.reachable(n))
	case r < 979:
		s.administer()
	default:
		s.randomFault(n, s.nodes[s.rng.IntN(len(s.nodes))])
	}
}

// The kinds of fault that a run can spare.
const (
	faultFill   = 4
	faultInjure = 5 // and the next
)

func (s *simulation) isolate(n *simNode) {
	for _, other := range s.nodes {
		s.blocked[[2]uint64{n.id, other.id}], s.blocked[[2]uint64{other.id, n.id}] = n != other, n != other
	}
}

// randomFault injects one of the faults of this run. With all of them at once, little would commit.
func (s *simulation) randomFault(n, other *simNode) {
	if s.instead != nil {
		s.instead(n)
		return
	}
	kind := s.rng.IntN(9)
	switch link := [2]uint64{n.id, other.id}; {
	case s.spared>>kind&1 != 0:
	case kind == 0 && s.chance(3):
		n.fuse = 2 // between the next write and its fsync
	case kind == 0 && s.chance(2):
		n.tearNextBatch()
	case kind == 0:
		n.fuse = 1 + s.rng.IntN(12)
	case kind == 1 && n != other:
		s.blocked[link] = true
	case kind == 2:
		s.isolate(n)
	case kind == 3 && n != other:
		s.events["slow link"]++
		s.slow[link] = 50 + s.rng.IntN(2000)
	case kind == faultFill && !s.history.copying:
		s.fillOrFree(n)
	case kind == faultInjure || kind == faultInjure+1:
		s.injure(n)
	case kind == 7 && s.chance(4):
		for _, n := range s.nodes {
			s.survives(n, errPower)
		}
	case kind == 7:
		s.kill(n)
	case kind == 8:
		s.stepClock(n)
	}
}

// endFaults also removes what other programs have stored. It adds no capacity.
func (s *simulation) endFaults() {
	s.calm = true
	s.healNetwork()
	for _, n := range s.nodes {
		n.fuse, n.filler, n.fillerInodes = 0, 0, 0
		n.diskError = nil
		n.onChange = nil
	}
}

// round gives each node a turn without faults.
func (s *simulation) round(turn func(*simNode)) {
	for _, n := range s.nodes {
		if !n.running {
			s.boot(n)
		}
		s.tick(n)
		if n.working() {
			turn(n)
		}
		for len(s.inFlight) > 0 {
			s.deliver()
		}
	}
}

// converged reports whether all members have the same, intact files.
func (s *simulation) converged() bool {
	return s.complete() && s.injured == nil && !slices.ContainsFunc(s.history.membership.Members, func(x member) bool {
		return int(s.node(x.ID).core.applied.Index) != len(s.history.entries)-1
	})
}

// settle ends the faults. The cluster must then confirm changes, and all members must converge.
func (s *simulation) settle() {
	s.endFaults()
	target := s.events["confirm"]
	if s.workload != nil {
		target += 20
	}
	for range 1000 {
		s.wipeFenced()
		s.round(func(n *simNode) {
			if s.events["confirm"] < target {
				s.workload(n)
			}
			s.checkpoint(n)
			if n == s.injured && n.working() {
				s.scrub(n)
			}
		})
		if s.events["confirm"] >= target && s.converged() {
			for _, x := range s.history.membership.Members {
				c := s.node(x.ID).core
				s.must(s.history.verify(c.applied.Index, c.disk))
			}
			return
		}
	}
	var nodes []string
	for _, n := range s.nodes {
		nodes = append(nodes, fmt.Sprintf("%s: member %d, disk full %v, %d bytes and %d inodes free",
			n.name, n.id, n.stalled, n.free(), n.freeInodes()))
	}
	s.must(fmt.Errorf("the cluster does not recover: %+v; %q", s.history.membership, nodes))
}

// confirmOverSlowLinks checks that a write which takes several election timeouts to send causes no
// election, and is not sent over and over.
func (s *simulation) confirmOverSlowLinks() {
	const size = 4000
	i := slices.IndexFunc(s.nodes, func(n *simNode) bool { return n.working() && n.core.lease != nil })
	if i < 0 || s.hoarding != 0 {
		return
	}
	leader, target := s.nodes[i], s.events["confirm"]+1
	for _, n := range s.nodes {
		s.slow[[2]uint64{leader.id, n.id}] = size / (4 * electionTicks)
		leader.core.raw.ReportUnreachable(n.id) // as after a new connection
	}
	l := leader.core.lease
	s.propose(leader, l, s.history.newFile(size, l.term))
	for range 6 * electionTicks {
		s.round(func(*simNode) {})
	}
	if s.events["confirm"] < target || leader.core.lease != l {
		s.must(errors.New("a slow link has ended the leadership, or the write is not confirmed"))
	}
	for _, l := range s.lanes {
		if slices.ContainsFunc(l.queue, func(m *pb.Message) bool { return dataSize(m) >= size }) {
			s.must(errors.New("copies of a confirmed write wait on a slow link"))
		}
	}
}
