package cluster

import (
	"errors"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/firemq/firemq/internal/cluster/replica"
)

// network is the simulation's links, by the member IDs of sender and receiver.
type network struct {
	inFlight     []*pb.Message
	blocked      map[[2]uint64]bool
	slow         map[[2]uint64]int // bytes of entries per tick
	lanes        []*lane
	snapshots    map[*pb.Message]simSnapshot // of the snapshot messages in flight
	acknowledged map[*pb.Message]uint64      // the logSum of the sender of each acknowledgement
}

type simSnapshot struct {
	state
	branch *history
}

// lane is one connection of a slow link. It delivers in order.
type lane struct {
	link   [2]uint64
	bulk   bool
	queue  []*pb.Message
	credit int
}

func newNetwork() network {
	return network{
		blocked: map[[2]uint64]bool{}, slow: map[[2]uint64]int{},
		snapshots: map[*pb.Message]simSnapshot{}, acknowledged: map[*pb.Message]uint64{},
	}
}

func (w *network) connected(a, b *simNode) bool {
	return !w.blocked[[2]uint64{a.id, b.id}] && !w.blocked[[2]uint64{b.id, a.id}]
}

func (w *network) healNetwork() {
	clear(w.blocked)
	clear(w.slow)
	for _, l := range w.lanes {
		w.inFlight = append(w.inFlight, l.queue...)
	}
	w.lanes = nil
}

func (w *network) enqueue(m *pb.Message) {
	link := [2]uint64{m.GetFrom(), m.GetTo()}
	if w.slow[link] == 0 {
		w.inFlight = append(w.inFlight, m)
		return
	}
	i := slices.IndexFunc(w.lanes, func(l *lane) bool { return l.link == link && l.bulk == isBulk(m) })
	if i < 0 {
		i, w.lanes = len(w.lanes), append(w.lanes, &lane{link: link, bulk: isBulk(m)})
	}
	w.lanes[i].queue = append(w.lanes[i].queue, m)
}

// transmit lets one tick pass on the slow links from n.
func (w *network) transmit(n *simNode) {
	for _, l := range w.lanes {
		if l.link[0] != n.id {
			continue
		}
		for l.credit += w.slow[l.link]; len(l.queue) > 0 && dataSize(l.queue[0]) <= l.credit; l.queue = l.queue[1:] {
			l.credit -= dataSize(l.queue[0])
			w.inFlight = append(w.inFlight, l.queue[0])
		}
		if len(l.queue) == 0 {
			l.credit = 0
		}
	}
}

func (s *simulation) send(n *simNode, m *pb.Message) bool {
	m = proto.CloneOf(m)
	switch kind := m.GetType(); {
	case m.GetReject():
	case kind == pb.MsgVoteResp || kind == pb.MsgAppResp && s.rng.IntN(s.history.sampling) == 0:
		s.checkDurable(n, m)
	case kind == pb.MsgSnap:
		if release := n.pins[m.GetTo()]; release != nil {
			release()
		}
		snapshot := simSnapshot{branch: n.branch}
		snapshot.state, n.pins[m.GetTo()] = n.core.pinSnapshot(m)
		s.snapshots[m] = snapshot
	}
	if isAck(m) && s.backup != nil {
		s.acknowledged[m] = n.logSum(m.GetIndex())
	}
	s.enqueue(m)
	return true
}

// checkDurable verifies that a vote or an acknowledgement would survive a power failure.
func (s *simulation) checkDurable(n *simNode, m *pb.Message) {
	found, err := simHome(n.mem.Crash(s.rng.Uint64())).read(identity{})
	s.must(err)
	hard := found.log.Hard
	switch {
	case m.GetTerm() < hard.GetTerm(): // the batch went on to a later term
	case m.GetType() == pb.MsgVoteResp && (hard.GetVote() != m.GetTo() || hard.GetTerm() != m.GetTerm()):
		s.must(errors.New("a vote was sent before it was durable"))
	case m.GetType() == pb.MsgAppResp && m.GetIndex() > found.disk.durable.Index+uint64(len(found.log.Entries)):
		s.must(errors.New("an append was acknowledged before it was durable"))
	}
}

func (s *simulation) deliver() {
	if len(s.inFlight) == 0 {
		return
	}
	i := 0
	if s.chance(6) {
		i = s.rng.IntN(len(s.inFlight))
	}
	m := s.inFlight[i]
	s.inFlight = slices.Delete(s.inFlight, i, i+1)
	if s.chance(40) {
		s.inFlight = append(s.inFlight, m)
	}
	to := s.node(m.GetTo())
	arrives := to != nil && !s.blocked[[2]uint64{m.GetFrom(), m.GetTo()}] && !s.chance(40)
	if from := s.node(m.GetFrom()); arrives && from != nil { // a link exchanges reports before any message
		s.hearClock(to, from)
		s.hearClock(from, to)
	}
	switch {
	case m.GetType() == pb.MsgSnap:
		if !s.transfer(m, to, arrives) {
			return
		}
		to.core.stepSnapshot(m, s.snapshots[m].state)
	case arrives:
		s.step(to, m)
	default:
		return
	}
	if to.running && !s.chance(4) { // otherwise it is processed together with later input
		s.process(to)
	}
}

// transfer fetches the files of a snapshot, unless it is interrupted.
func (s *simulation) transfer(m *pb.Message, to *simNode, ok bool) bool {
	i := slices.IndexFunc(s.nodes, func(n *simNode) bool { return n.id == m.GetFrom() && n.core != nil })
	if i < 0 {
		return false
	}
	from, snapshot := s.nodes[i], s.snapshots[m]
	ok = ok && to.core.trustsSnapshot(m, snapshot.state)
	if ok && snapshot.Index > to.core.hard.GetCommit() {
		s.checkKeepsData(to, snapshot)
		to.branch = snapshot.branch
		d, discarded := to.core.disk, to.core.disk.discarded.Load()
		replica.Sort(snapshot.Files)
		err := d.fetch(snapshot.state, s.source(from).OneByOne, to.free())
		if err == nil {
			err = d.store.Sync(snapshot.Files)
		}
		if d.discarded.Load() > discarded {
			s.events["discard"]++
		}
		ok = err == nil
		stops := err != nil && to.fuse == 1 || errors.Is(err, replica.ErrSync) // as in Node.fetchSnapshot
		if stops || errors.Is(err, replica.ErrDamaged) && from != s.injured && from.intact() {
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
