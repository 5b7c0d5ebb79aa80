package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/vfs"
)

// simUnit stands for 1 MiB.
const simUnit = 512

const simCluster = "simulation"

type simNode struct {
	name                 string
	id                   uint64
	cluster              string
	listed               membership // as in --cluster-peers
	branch               *history   // has the node's applied entries
	maxVersion           int
	clockError           time.Duration
	mem                  *vfs.Mem
	capacity             int64
	filler               int64              // space that other programs use
	inodes, fillerInodes int64              // as the previous two; 0 inodes is no limit
	fuse                 int                // writes until the power fails; 0 is never
	diskError            *vfs.DiskError     // may be nil
	onChange             func(vfs.Op) error // precedes each change of the disk; may be nil
	copies               map[string][]byte  // earlier content of files
	damagedEntry         uint64             // may have other data in this node's log; its files must not show that
	limit                atomic.Pointer[capacity]

	simProcess
}

// simProcess is lost when a node stops.
type simProcess struct {
	running       bool
	process       string
	started       time.Duration
	ticks         int
	clocks        *clocks
	claims        claims
	heardClaim    bool          // a member has connected to this node
	reviewedClaim bool          // a claim takes effect at the next tick
	wasCutOff     bool          // from all members, at some tick
	core          *core         // nil while an empty or damaged node waits to be admitted
	stalled       bool          // by a full disk
	sawDiskError  bool          // and may stop for that reason
	onOutcome     func(outcome) // of the newest lease's proposals; may be nil
	checked       uint64        // index up to which the history has seen this node
	checkpoint    *state        // begun but not written
	leases        []*lease
	proposals     []proposal
	pins          map[uint64]func() // by snapshot receiver
}

func (n *simNode) working() bool { return n.core != nil && !n.stalled }

// intact reports whether all files of the applied state should be on disk.
func (n *simNode) intact() bool { return n.core.applied.Index >= n.core.disk.discarded.Load() }

func (n *simNode) free() int64 { return max(0, n.capacity-n.filler-n.mem.Used()) }

func (n *simNode) freeInodes() int64 {
	if n.inodes == 0 {
		return math.MaxInt32
	}
	free := n.inodes - n.fillerInodes
	for _, dir := range []string{raftDir, walDir, filesDir} {
		names, _ := n.mem.List("/" + dir)
		free -= int64(len(names))
	}
	return max(0, free)
}

func (s *simulation) report(n *simNode) report {
	r := report{Name: n.name, ID: n.id, Process: n.process, Cluster: n.cluster, MaxVersion: n.maxVersion, Stalled: n.stalled}
	n.clocks.describe(s.readClocks(n), &r)
	if c := n.core; c != nil {
		r.Membership, r.Diverged = c.applied.Membership, slices.Collect(maps.Keys(c.diverged))
		r.Space = c.disk.space(usage{Free: n.free()}, &usage{Free: n.freeInodes()})
	}
	return r
}

var errPower = errors.New("power failure")

// simHome has small WAL segments, so that they are often replaced and recycled.
func simHome(fsys vfs.FS) home { return home{fs: fsys, dir: "/", segmentBytes: 8 * simUnit} }

// tearNextBatch cuts the power right after the next write of several sectors to the Raft log. Most
// writes fit into one sector, which a power failure keeps or loses as a whole.
func (n *simNode) tearNextBatch() {
	const sector = 512
	n.onChange = func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite && op.Len > sector && filepath.Ext(op.Name) == ".wal" {
			n.onChange = nil
			n.fuse = 2
		}
		return nil
	}
}

// home returns the node's directory on a disk that can fail.
func (n *simNode) home() home {
	mem := n.mem
	return simHome(&vfs.Faults{FS: mem, Check: func(op vfs.Op) error {
		if !op.Changes() {
			return nil
		}
		if n.fuse == 1 {
			return errPower
		}
		if n.onChange != nil {
			if err := n.onChange(op); err != nil {
				return err
			}
		}
		n.fuse = max(0, n.fuse-1)
		if n.diskError != nil {
			if err := n.diskError.Check(op); err != nil {
				n.sawDiskError = true
				return err
			}
		}
		if op.Kind == vfs.OpCreate && n.freeInodes() == 0 {
			if _, err := mem.Open(op.Name); err != nil {
				return syscall.ENOSPC
			}
		}
		if op.Kind != vfs.OpWrite || int64(op.Len) <= n.free() {
			return nil
		}
		var size int64
		if f, err := mem.Open(op.Name); err == nil {
			size, _ = f.Size()
		}
		if fits := max(0, size+n.free()-op.Off); fits < int64(op.Len) {
			return &vfs.Short{N: int(fits), Err: syscall.ENOSPC}
		}
		return nil
	}})
}

func (s *simulation) newID() uint64 {
	s.nextID++
	return s.nextID
}

// newNode starts a node with an empty disk.
func (s *simulation) newNode(name string, listed membership) *simNode {
	n := &simNode{name: name, listed: listed, branch: s.history, maxVersion: 1, mem: vfs.NewMem(), capacity: 1 << 30}
	n.listed.Revision = 1
	if len(s.nodes) > 0 {
		n.capacity, n.inodes, n.maxVersion = s.nodes[0].capacity, s.nodes[0].inodes, s.nodes[0].maxVersion
	}
	s.must(n.mem.MakeDir("/" + raftDir))
	s.must(simHome(n.mem).writeIdentity(identity{Name: name, ID: s.newID()}))
	s.boot(n)
	return n
}

var silentLogger = newRaftLogger(slog.New(slog.DiscardHandler))

// boot starts a node's process.
func (s *simulation) boot(n *simNode) {
	s.starts++
	n.simProcess = simProcess{running: true, process: fmt.Sprint(s.starts), started: s.now, claims: claims{}, pins: map[uint64]func(){}}
	n.clocks = newClocks(s.readClocks(n))
	s.load(n)
}

// load reads a node's disk as Open does.
func (s *simulation) load(n *simNode) {
	h := n.home()
	id, err := h.readIdentity()
	s.must(err)
	n.id, n.cluster = id.ID, id.Cluster
	if id.Cluster == "" {
		return
	}
	found, err := h.read(id)
	if isDamage(err) && (n == s.injured || s.rolledBack()) {
		n.id = s.newID()
		return
	}
	s.must(err)
	if found.log.Torn != "" {
		s.events["torn write"]++
	}
	n.core, err = h.resume(found, coreConfig{
		id: n.id, logger: silentLogger, tailStep: simUnit, tailSteps: 8,
		send: func(m *pb.Message) bool { return s.send(n, m) },
		onApply: func(e *pb.Entry) {
			if e.GetIndex() == n.damagedEntry && int(n.damagedEntry) < len(n.branch.entries) {
				return
			}
			s.follow(n, e)
			s.must(n.branch.commit(e))
		},
	})
	if s.survives(n, err) {
		s.must(err) // a start needs no space
		s.review(n)
		s.process(n)
	}
}

// revive continues a node that waits for its admission or for disk space.
func (s *simulation) revive(n *simNode) {
	switch {
	case n.core == nil:
		s.join(n)
	case s.rng.IntN(3) == 0:
		s.checkpoint(n)
	case s.rng.IntN(3) == 0:
		for _, peer := range s.peers(n) {
			if n.core != nil && peer.working() && peer.core.lease != nil {
				s.survives(n, n.core.disk.discard(peer.core.state()))
			}
		}
	default:
		s.process(n)
	}
}

// kill ends a node's process. The operating system still writes its files.
func (s *simulation) kill(n *simNode) {
	if n.core != nil {
		n.core.revoke()
	}
	n.simProcess = simProcess{}
}

// survives handles the result of a node's I/O.
func (s *simulation) survives(n *simNode, err error) bool {
	// A failed fsync is reported without its cause.
	if errors.Is(err, errPower) || err != nil && n.fuse == 1 && !vfs.Full(err) {
		s.events["power loss"]++
		n.mem, n.fuse = n.mem.Crash(s.rng.Uint64()), 0
		s.kill(n)
		return false
	}
	if err != nil && n.sawDiskError && !vfs.Full(err) {
		s.events["disk error"]++
		s.kill(n)
		return false
	}
	if !vfs.Full(err) {
		s.must(err)
	}
	return true
}

// process lets a node work, and checks everything that it applied and confirmed.
func (s *simulation) process(n *simNode) {
	c := n.core
	work := c.process
	if n.stalled {
		work = c.retry
	}
	err := work()
	if err == nil && c.applied.Index != n.checked && n != s.injured && n.intact() && s.rng.IntN(s.history.sampling) < 4 {
		s.must(n.branch.verify(c.applied.Index, c.disk))
	}
	n.checked = c.applied.Index
	for len(n.proposals) > 0 && len(n.proposals[0].done) > 0 {
		s.checkOutcome(n, n.proposals[0])
		n.proposals = n.proposals[1:]
	}
	if !s.survives(n, err) {
		return
	}
	if err != nil && !n.stalled {
		s.events["disk full"]++
		if n.freeInodes() == 0 {
			s.events["out of inodes"]++
		}
	}
	n.stalled = err != nil
	if n.stalled {
		return
	}
	if l := c.acquire(); l != nil {
		s.events["lease"]++
		if n.cluster != simCluster && n.reviewedClaim {
			s.checkUnclaimed(n, "serves")
		}
		n.leases = append(n.leases, l)
		n.limit.Store(newCapacity(c.applied.Membership, s.reachable(n), simUnit))
	}
	if c.lease != nil && n.cluster == simCluster {
		s.history = n.branch
	}
}

func (s *simulation) checkOutcome(n *simNode, p proposal) {
	o := <-p.done
	if n.onOutcome != nil && p.lease == n.leases[len(n.leases)-1] {
		n.onOutcome(o)
	}
	if o.err != nil {
		return
	}
	s.events["confirm"]++
	if !bytes.Equal(n.branch.entries[o.index].Data, p.entry) {
		s.must(fmt.Errorf("confirmed change %d is not the committed one", o.index))
	}
}

func (s *simulation) propose(n *simNode, l *lease, entry []byte) {
	p := proposal{l, entry, make(chan outcome, 1)}
	n.proposals = append(n.proposals, p)
	p.entry = bytes.Clone(entry)
	n.core.propose(p)
	clear(p.entry) // replica.FS reuses its buffer
	s.process(n)
}

// proposeRandomOp acts as the current broker of a node, or as one that has not noticed its demotion.
func (s *simulation) proposeRandomOp(n *simNode) {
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
	op := n.branch.randomOp(s.rng, n.core.applied.Index, s.hoarding)
	size := int64(len(op.Data))
	if op.Kind == replica.Truncate {
		size = op.Offset
	}
	used := n.core.disk.store.Used() + size
	for _, p := range n.proposals {
		used += int64(len(p.entry))
	}
	if size > 0 && n.limit.Load().admit(used, size) != nil {
		s.events["refused"]++
		op = replica.Op{Kind: replica.Remove, Name: op.Name, Sum: op.Sum}
	}
	if op.Kind == replica.Create && n.limit.Load().admitFile(n.core.disk.store.Count()+1) != nil {
		s.events["file refused"]++
		op = replica.Op{Kind: replica.Remove, Name: op.Name, Sum: op.Sum}
		if files := replica.Sort(n.core.disk.store.Files()); len(files) > 0 {
			op.Name = files[0].Name
		}
	}
	s.propose(n, l, s.history.encode(op, l.term))
}

// checkpoint begins a checkpoint or finishes one, since nodes write them in the background.
func (s *simulation) checkpoint(n *simNode) {
	begun := n.checkpoint
	if begun == nil {
		s.deleteShortLived(n)
		n.checkpoint = new(n.core.state())
		return
	}
	n.checkpoint = nil
	if current := n.core.state(); current.Index%2 == 0 && !s.history.copying && !n.stalled {
		s.survives(n, n.core.disk.checkpointBehind(*begun, current, n.core.log))
		return
	}
	s.survives(n, n.core.disk.checkpoint(*begun, n.core.log))
}

// deleteShortLived sometimes does what a node does between two checkpoints, for files of any size.
func (s *simulation) deleteShortLived(n *simNode) {
	store := n.core.disk.store
	store.MinShortLived = 0
	if !s.history.copying && n.core.applied.Index%3 != 0 {
		store.DeleteShortLived()
	}
}

// source serves the files of a node over a connection that can break.
func (s *simulation) source(from *simNode) replica.Source {
	return func(f replica.File, offset int64, w io.Writer) error {
		if s.chance(10) {
			return errors.New("connection lost")
		}
		return from.core.disk.store.Send(f, offset, w)
	}
}
