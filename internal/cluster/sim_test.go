package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/cryptotest"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/vfs"
)

var (
	seeds     = flag.Uint64("seeds", 60, "number of simulation seeds")
	firstSeed = flag.Uint64("seed", 1, "first simulation seed")
)

// TestSimulation runs real cores and stores over a simulated network, WAL and disk. Messages are
// dropped, duplicated and reordered, and power can fail at any write.
func TestSimulation(t *testing.T) {
	events := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		s := newSimulation(t, seed, events)
		for range 2500 {
			s.randomStep()
		}
		s.settle()
	}
	t.Log(events)
	for _, event := range []string{"confirm", "lease", "stale proposal", "power loss", "snapshot", "wipe", "add", "remove"} {
		if *seeds >= 50 && events[event] == 0 {
			t.Errorf("no seed had the event %q", event)
		}
	}
}

func TestClusterVersionWaitsForAllMembers(t *testing.T) {
	s := newSimulation(t, 1, map[string]int{})
	for i, want := range []int{1, 1, 2} {
		s.nodes[i].maxVersion = 2
		s.settle()
		if got := s.history.membership.Version; got != want {
			t.Fatalf("cluster version %d with %d nodes upgraded, want %d", got, i+1, want)
		}
	}
}

type simulation struct {
	t       *testing.T
	seed    uint64
	rng     *rand.Rand
	events  map[string]int
	nodes   []*simNode
	network []*pb.Message
	blocked map[[2]uint64]bool
	history *history
	nextID  uint64
	admin   func(*core) (bool, error) // the membership command in progress
	calm    bool                      // no further faults
}

type simNode struct {
	name       string
	id         uint64
	maxVersion int
	mem        *vfs.Mem
	log        *simLog
	fuse       int // writes until the power fails; 0 is never

	// Lost with the power.
	core       *core
	checked    uint64 // index up to which the history has seen this node
	checkpoint *state // begun but not written
	leases     []*lease
	proposals  []proposal
	pins       map[uint64]func() // by snapshot receiver
}

var errPower = errors.New("power failure")

func (n *simNode) write() error {
	if n.fuse == 1 {
		return errPower
	}
	n.fuse = max(0, n.fuse-1)
	return nil
}

// simLog is a durableLog. A power failure keeps a prefix of the records being saved.
type simLog struct {
	node    *simNode
	rng     *rand.Rand
	hard    *pb.HardState
	records []*pb.Entry // nil stands for Reset
}

func (l *simLog) Save(hard *pb.HardState, entries []*pb.Entry) error {
	err := l.node.write()
	if err != nil && l.rng.IntN(3) > 0 {
		hard, entries = l.hard, entries[:l.rng.IntN(len(entries)+1)]
	}
	l.hard, l.records = hard, append(l.records, entries...)
	return err
}

func (l *simLog) Reset(*pb.SnapshotMetadata) (err error) {
	if err = l.node.write(); err == nil {
		l.records = append(l.records, nil)
	}
	return err
}

func (l *simLog) Release(index uint64) error {
	for len(l.records) > 0 && l.records[0].GetIndex() <= index {
		l.records = l.records[1:]
	}
	return nil
}

func (l *simLog) entry(index uint64) *pb.Entry {
	for _, e := range slices.Backward(l.records) {
		if e.GetIndex() == index {
			return e
		} else if e.GetIndex() < index {
			break
		}
	}
	return nil
}

func newSimulation(t *testing.T, seed uint64, events map[string]int) *simulation {
	cryptotest.SetGlobalRandom(t, seed) // Raft's election timeouts
	s := &simulation{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), events: events, blocked: map[[2]uint64]bool{}}
	first := state{Index: 1, Term: 1, Membership: membership{Revision: 1, Version: 1}}
	for i, name := range []string{"a", "b", "c"} {
		first.Membership = first.Membership.with(member{Name: name, Address: name, ID: uint64(i + 1), Voter: true})
	}
	s.history = newHistory(first)
	for _, x := range first.Membership.Members {
		s.nodes = append(s.nodes, s.newNode(x.Name, first))
	}
	return s
}

func (s *simulation) must(err error) {
	if s.t.Helper(); err != nil {
		s.t.Fatalf("invariant violated with -seed=%d -seeds=1: %v", s.seed, err)
	}
}

func (s *simulation) newNode(name string, first state) *simNode {
	s.nextID++
	n := &simNode{name: name, id: s.nextID, maxVersion: 1, mem: vfs.NewMem()}
	n.log = &simLog{node: n, rng: s.rng}
	s.must(errors.Join(n.mem.MakeDir("/"+raftDir), n.mem.MakeDir("/"+filesDir), writeChecked(n.mem, "/"+stateFile, first)))
	s.boot(n)
	return n
}

var silentLogger = newRaftLogger(slog.New(slog.DiscardHandler))

func (s *simulation) boot(n *simNode) {
	d, err := openDisk(&vfs.Faults{FS: n.mem, Check: func(op vfs.Op) error {
		if op.Changes() {
			return n.write()
		}
		return nil
	}}, "/")
	s.must(err)
	content := walContent{durable: &d.durable}
	for _, e := range n.log.records {
		s.must(content.add(e))
	}
	n.checked, n.pins = 0, map[uint64]func(){}
	n.core, err = newCore(coreConfig{
		id: n.id, disk: d, log: n.log, logger: silentLogger, tailStep: 512, tailSteps: 8,
		send: func(m *pb.Message) bool { return s.send(n, m) },
	}, n.log.hard, content.entries)
	s.must(err)
	s.process(n)
}

// survives handles the result of a node's I/O.
func (s *simulation) survives(n *simNode, err error) bool {
	if errors.Is(err, errPower) {
		s.events["power loss"]++
		n.mem, n.fuse = n.mem.Crash(s.rng.Uint64()), 0
		n.core, n.checkpoint, n.leases, n.proposals = nil, nil, nil, nil
		return false
	}
	s.must(err)
	return true
}

func (s *simulation) node(id uint64) *simNode {
	for _, n := range s.nodes {
		if n.id == id && n.core != nil {
			return n
		}
	}
	return nil
}

func (s *simulation) send(n *simNode, m *pb.Message) bool {
	current := !m.GetReject() && m.GetTerm() >= n.log.hard.GetTerm()
	switch kind := m.GetType(); {
	case kind == pb.MsgVoteResp && current && (n.log.hard.GetVote() != m.GetTo() || n.log.hard.GetTerm() != m.GetTerm()):
		s.must(errors.New("a vote was sent before it was durable"))
	case kind == pb.MsgAppResp && current && m.GetIndex() > n.core.disk.durable.Index && n.log.entry(m.GetIndex()) == nil:
		s.must(errors.New("an append was acknowledged before it was durable"))
	case kind == pb.MsgSnap && n.pins[m.GetTo()] == nil:
		_, n.pins[m.GetTo()] = n.core.disk.store.Pin()
	}
	s.network = append(s.network, proto.CloneOf(m))
	return true
}

func (s *simulation) chance(n int) bool { return !s.calm && s.rng.IntN(n) == 0 }

func (s *simulation) deliver() {
	if len(s.network) == 0 {
		return
	}
	i := 0
	if s.chance(6) {
		i = s.rng.IntN(len(s.network))
	}
	m := s.network[i]
	if s.network = slices.Delete(s.network, i, i+1); s.chance(40) {
		s.network = append(s.network, m)
	}
	to := s.node(m.GetTo())
	arrives := to != nil && !s.blocked[[2]uint64{m.GetFrom(), m.GetTo()}] && !s.chance(40)
	if m.GetType() == pb.MsgSnap {
		arrives = s.transfer(m, to, arrives)
	}
	if arrives {
		s.must(to.core.step(m))
		if !s.chance(4) { // otherwise it is processed together with later input
			s.process(to)
		}
	}
}

// transfer fetches the files of a snapshot, unless it is interrupted.
func (s *simulation) transfer(m *pb.Message, to *simNode, ok bool) bool {
	from := s.node(m.GetFrom())
	if from == nil {
		return false
	}
	var snapshot state
	s.must(json.Unmarshal(m.Snapshot.Data, &snapshot))
	for i := 0; ok && i < len(snapshot.Files); i++ {
		err := to.core.disk.store.Fetch(snapshot.Files[i], from.core.disk.store.Send)
		if ok = err == nil && !s.chance(10); errors.Is(err, errPower) || errors.Is(err, replica.ErrDamaged) {
			s.survives(to, err)
		}
	}
	if release := from.pins[m.GetTo()]; release != nil {
		release()
		delete(from.pins, m.GetTo())
	}
	result := raft.SnapshotFailure
	if ok {
		s.events["snapshot"]++
		result = raft.SnapshotFinish
	}
	from.core.raw.ReportSnapshot(m.GetTo(), result)
	return ok
}

// process lets a node work, and checks everything that it applied and confirmed.
func (s *simulation) process(n *simNode) {
	c := n.core
	err := c.process()
	for i := max(n.checked, c.disk.durable.Index) + 1; i <= c.applied.Index; i++ {
		s.must(s.history.commit(n.log.entry(i)))
	}
	if c.applied.Index != n.checked {
		s.must(s.history.verify(c.applied.Index, c.disk))
	}
	n.checked = c.applied.Index
	n.proposals = slices.DeleteFunc(n.proposals, func(p proposal) bool {
		if len(p.done) == 0 {
			return false
		}
		if o := <-p.done; o.err == nil {
			if s.events["confirm"]++; !bytes.Equal(s.history.entries[o.index].Data, p.entry) {
				s.must(fmt.Errorf("confirmed change %d is not the committed one", o.index))
			}
		}
		return true
	})
	if !s.survives(n, err) {
		return
	}
	if l := c.acquire(); l != nil {
		s.events["lease"]++
		n.leases = append(n.leases, l)
	}
}

// propose acts as the current broker of a node, or as one that has not noticed its demotion.
func (s *simulation) propose(n *simNode) {
	if len(n.leases) == 0 || len(n.proposals) > 2 {
		return
	}
	l := n.leases[len(n.leases)-1]
	if s.chance(8) {
		l = n.leases[s.rng.IntN(len(n.leases))]
	}
	if l != n.core.lease {
		s.events["stale proposal"]++
	}
	p := proposal{l, s.history.randomOp(s.rng, n.core.applied.Index, l.term), make(chan outcome, 1)}
	n.proposals = append(n.proposals, p)
	p.entry = bytes.Clone(p.entry)
	n.core.propose(p)
	clear(p.entry) // replica.FS reuses its buffer
	s.process(n)
}

func (s *simulation) reachable(from *simNode) map[string]report {
	reports := map[string]report{}
	for _, n := range s.nodes {
		if n.core != nil && !s.blocked[[2]uint64{from.id, n.id}] && !s.blocked[[2]uint64{n.id, from.id}] {
			reports[n.name] = report{ID: n.id, MaxVersion: n.maxVersion}
		}
	}
	return reports
}

func (s *simulation) tick(n *simNode) {
	c := n.core
	if c.raw.Tick(); c.lease != nil && s.rng.IntN(4) == 0 {
		if s.admin != nil {
			if done, err := s.admin(c); done {
				s.admin = nil
			} else if err == status.ErrRetry {
				c.handOver(s.reachable(n))
			}
		}
		c.reconcile(s.reachable(n))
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

// administer wipes, adds or removes one node at a time, as the manual requires.
func (s *simulation) administer() {
	if !s.complete() {
		return
	}
	s.nodes = slices.DeleteFunc(s.nodes, func(n *simNode) bool { return slices.Contains(s.history.membership.Removed, n.id) })
	i := s.rng.IntN(len(s.nodes))
	switch name := s.nodes[i].name; {
	case s.chance(2):
		s.events["wipe"]++
		s.nodes[i] = s.newNode(name, state{})
	case len(s.nodes) == 3:
		s.events["add"]++
		name = fmt.Sprint("node", s.nextID)
		s.nodes = append(s.nodes, s.newNode(name, state{}))
		s.admin = func(c *core) (bool, error) { return c.add(name, name) }
	default:
		s.events["remove"]++
		s.admin = func(c *core) (bool, error) { return c.remove(name, s.reachable(s.node(c.id))) }
	}
}

// checkpoint begins a checkpoint or finishes one, since nodes write them in the background.
func (s *simulation) checkpoint(n *simNode) {
	if begun := n.checkpoint; begun == nil {
		n.checkpoint = new(n.core.state())
	} else {
		n.checkpoint = nil
		s.survives(n, n.core.disk.checkpoint(*begun, n.log))
	}
}

func (s *simulation) randomStep() {
	n, other := s.nodes[s.rng.IntN(len(s.nodes))], s.nodes[s.rng.IntN(len(s.nodes))]
	switch r := s.rng.IntN(1000); {
	case r < 600 || len(s.network) > 40:
		s.deliver()
	case n.core == nil:
		if s.chance(12) {
			s.boot(n)
		}
	case r < 830:
		s.tick(n)
	case r < 950:
		s.propose(n)
	case r < 978:
		s.checkpoint(n)
	case r < 982:
		n.fuse = 1 + s.rng.IntN(12)
	case r < 984 && n != other:
		s.blocked[[2]uint64{n.id, other.id}] = true
	case r < 986:
		for _, other := range s.nodes {
			s.blocked[[2]uint64{n.id, other.id}], s.blocked[[2]uint64{other.id, n.id}] = n != other, n != other
		}
	case r < 992:
		clear(s.blocked)
	case r < 995:
		n.core.handOver(s.reachable(n))
	case r < 999:
		s.administer()
	case s.chance(2):
		for _, n := range s.nodes {
			s.survives(n, errPower)
		}
	}
}

// settle ends the faults. The cluster must then confirm changes, and all members must converge.
func (s *simulation) settle() {
	s.calm = true
	clear(s.blocked)
	target := s.events["confirm"] + 20
	for range 1000 {
		converged := s.complete() && s.events["confirm"] >= target
		for _, n := range s.nodes {
			if n.fuse = 0; n.core == nil {
				s.boot(n)
			}
			if s.tick(n); s.events["confirm"] < target {
				s.propose(n)
			} else {
				s.checkpoint(n)
			}
			for len(s.network) > 0 {
				s.deliver()
			}
			_, isMember := s.history.membership.byID(n.id)
			converged = converged && (!isMember || int(n.checked) == len(s.history.entries)-1)
		}
		if converged {
			return
		}
	}
	s.must(fmt.Errorf("the cluster does not recover: %+v", s.history.membership))
}
