package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/firemq/firemq/internal/cluster/replica"
)

const (
	electionTicks = 10
	entryOverhead = 160 // bytes of memory per entry, besides its data
	minTailSteps  = 4   // kept even if no follower needs them, for the next leader change
)

// ErrNotLeader ends every change of a broker whose lease is over. The change may still commit.
var ErrNotLeader = errors.New("this node is no longer the cluster leader")

// errLogLost reports that entries which this node had acknowledged are missing from its WAL.
var errLogLost = errors.New("the Raft log has lost acknowledged entries")

// durableLog is the write-ahead log. Release is safe for concurrent use.
type durableLog interface {
	Save(hard *pb.HardState, entries []*pb.Entry) error // returns after the fsync
	Reset(snapshot *pb.SnapshotMetadata) error          // discards all entries
	Release(index uint64) error                         // may discard the entries up to index
}

// lease is one broker's right to change the files.
type lease struct {
	term   uint64
	ctx    context.Context // ends with the lease
	cancel context.CancelFunc
}

// proposal is a change that waits for its commit. done must have capacity for the outcome.
type proposal struct {
	lease *lease
	entry []byte
	done  chan outcome
}

type outcome struct {
	index uint64
	err   error
}

type coreConfig struct {
	id     uint64
	disk   *disk
	log    durableLog
	logger raft.Logger
	send   func(*pb.Message) (queued bool) // must not block
	// The entries kept in memory for lagging followers are at most tailSteps times tailStep bytes.
	tailStep, tailSteps int
}

// core is a Raft member and its state machine. It belongs to one goroutine.
type core struct {
	coreConfig
	*raft.MemoryStorage
	raw     *raft.RawNode
	hard    *pb.HardState
	applied state // without Files, which the store has

	lease   *lease
	pending []proposal // of lease, in log order

	appliedBytes int      // since the start
	marks        []uint64 // applied indexes, about tailStep bytes apart
	installed    uint64   // snapshots
}

// newCore resumes from the durable state and the WAL's entries after it.
func newCore(cfg coreConfig, hard *pb.HardState, entries []*pb.Entry) (*core, error) {
	c := &core{coreConfig: cfg, MemoryStorage: raft.NewMemoryStorage(), applied: cfg.disk.durable}
	c.applied.Files = nil
	if hard.GetCommit() > c.applied.Index+uint64(len(entries)) {
		return nil, errLogLost
	}
	c.hard = &pb.HardState{
		Term: new(max(hard.GetTerm(), c.applied.Term)), Vote: new(hard.GetVote()),
		Commit: new(max(hard.GetCommit(), c.applied.Index)),
	}
	err := errors.Join(c.ApplySnapshot(c.applied.snapshot()), c.Append(entries), c.SetHardState(c.hard))
	if err != nil {
		return nil, err
	}
	c.raw, err = raft.NewRawNode(&raft.Config{
		ID: c.id, Storage: c, Applied: c.applied.Index, Logger: c.logger,
		ElectionTick: electionTicks, HeartbeatTick: 1, PreVote: true, CheckQuorum: true,
		DisableProposalForwarding: true, StepDownOnRemoval: true,
		MaxSizePerMsg: uint64(c.tailStep), MaxInflightMsgs: 512, MaxInflightBytes: 8 * uint64(c.tailStep),
	})
	return c, err
}

// state returns the applied state.
func (c *core) state() state {
	s := c.applied
	s.Files = c.disk.store.Files()
	return s
}

// Snapshot implements raft.Storage. It lists the files, and the receiver fetches what it lacks.
func (c *core) Snapshot() (*pb.Snapshot, error) { return new(c.state()).snapshot(), nil }

func (c *core) lastIndex() uint64 {
	index, _ := c.LastIndex() // never fails in memory
	return index
}

// step receives a message. The files of a snapshot must have been fetched.
func (c *core) step(m *pb.Message) error {
	if m.GetTo() != c.id {
		return nil // for this node's predecessor
	}
	if m.GetType() == pb.MsgHeartbeat && m.GetTerm() >= c.hard.GetTerm() && m.GetCommit() > c.lastIndex() {
		return errLogLost
	}
	c.raw.Step(m) // fails only for senders that are not members
	return nil
}

// acquire returns a lease if this node leads and has applied its whole log. It must follow process.
func (c *core) acquire() *lease {
	s := c.raw.BasicStatus()
	if c.lease != nil || s.RaftState != raft.StateLeader || s.LeadTransferee != raft.None ||
		c.applied.Index != c.lastIndex() {
		return nil
	}
	c.lease = &lease{term: s.GetTerm()}
	c.lease.ctx, c.lease.cancel = context.WithCancel(context.Background())
	return c.lease
}

// revoke ends the lease.
func (c *core) revoke() {
	if c.lease != nil {
		c.lease.cancel()
	}
	for _, p := range c.pending {
		p.done <- outcome{err: ErrNotLeader}
	}
	c.lease, c.pending = nil, nil
}

// checkTerm ends the lease unless this node still leads in the lease's term.
func (c *core) checkTerm() {
	if c.lease == nil {
		return
	}
	if s := c.raw.BasicStatus(); s.RaftState != raft.StateLeader || s.GetTerm() != c.lease.term || c.lease.ctx.Err() != nil {
		c.revoke()
	}
}

// propose appends a change to the log. Raft copies the entry.
func (c *core) propose(p proposal) {
	if c.checkTerm(); p.lease != c.lease {
		p.done <- outcome{err: ErrNotLeader}
		return
	}
	if c.pending = append(c.pending, p); c.raw.Propose(p.entry) != nil {
		c.revoke() // the broker's memory is now ahead of its files
	}
}

// process does all the work that Raft has ready. After an error the core must not be used again.
func (c *core) process() error {
	for c.checkTerm(); c.raw.HasReady(); c.checkTerm() {
		rd := c.raw.Ready()
		// Followers may write in parallel with the leader, whose own copy counts only after Advance.
		unreachable := c.sendAll(&rd, true)
		if err := c.save(&rd); err != nil {
			return fmt.Errorf("write Raft log: %w", err)
		}
		unreachable = append(unreachable, c.sendAll(&rd, false)...)
		for _, e := range rd.CommittedEntries {
			if err := c.apply(e); err != nil {
				return fmt.Errorf("apply log entry %d: %w", e.GetIndex(), err)
			}
		}
		c.raw.Advance(rd)
		for _, m := range unreachable {
			if c.raw.ReportUnreachable(m.GetTo()); m.GetType() == pb.MsgSnap {
				c.raw.ReportSnapshot(m.GetTo(), raft.SnapshotFailure)
			}
		}
		c.trimTail()
	}
	return nil
}

// sendAll sends either the leader's appends and heartbeats, or all other messages.
func (c *core) sendAll(rd *raft.Ready, fromLeader bool) (unsent []*pb.Message) {
	for _, m := range rd.Messages {
		isAppend := m.GetType() == pb.MsgApp
		if fromLeader != (isAppend || m.GetType() == pb.MsgHeartbeat) {
			continue
		}
		// The next append or heartbeat carries the commit index too. This halves the messages.
		if isAppend && len(m.Entries) == 0 && len(rd.CommittedEntries) > 0 && len(c.pending) > 0 {
			continue
		}
		if !c.send(m) {
			unsent = append(unsent, m)
		}
	}
	return unsent
}

func (c *core) save(rd *raft.Ready) error {
	if !raft.IsEmptyHardState(rd.HardState) {
		c.hard = rd.HardState
	}
	if !raft.IsEmptySnap(rd.Snapshot) {
		if err := c.install(rd.Snapshot); err != nil {
			return err
		}
	}
	if rd.MustSync {
		if err := c.log.Save(c.hard, rd.Entries); err != nil {
			return err
		}
	}
	return c.Append(rd.Entries)
}

// install switches to a snapshot. Replacing the state file is the atomic step.
func (c *core) install(snapshot *pb.Snapshot) error {
	var s state
	if err := json.Unmarshal(snapshot.Data, &s); err != nil {
		return err
	}
	// The term must be durable before the state, and the commit index must not be.
	before := &pb.HardState{Term: c.hard.Term, Vote: c.hard.Vote, Commit: new(c.applied.Index)}
	if err := c.log.Save(before, nil); err != nil {
		return err
	}
	if err := c.disk.persist(s); err != nil {
		return err
	}
	c.disk.store.Reset(s.Files)
	s.Files = nil
	c.applied, c.marks = s, nil
	c.installed++
	return errors.Join(c.log.Reset(snapshot.Metadata), c.ApplySnapshot(s.snapshot()))
}

func (c *core) apply(e *pb.Entry) error {
	switch {
	case e.GetType() == pb.EntryConfChange:
		var change pb.ConfChange
		var next membership
		if err := proto.Unmarshal(e.Data, &change); err != nil {
			return err
		}
		if err := json.Unmarshal(change.Context, &next); err != nil {
			return err
		}
		c.applied.Membership = next
		c.raw.ApplyConfChange(&change)
	case len(e.Data) > 0:
		err := c.disk.store.Apply(e.GetIndex(), e.Data)
		if err != nil && !errors.Is(err, replica.ErrRejected) {
			return err
		}
		// A lease starts on a fully applied log, so while it lasts every change is its own.
		if len(c.pending) > 0 {
			c.pending[0].done <- outcome{e.GetIndex(), err}
			c.pending = append(c.pending[:0], c.pending[1:]...)
		}
	}
	c.applied.Index, c.applied.Term = e.GetIndex(), e.GetTerm()
	steps := c.appliedBytes / c.tailStep
	if c.appliedBytes += len(e.Data) + entryOverhead; c.appliedBytes/c.tailStep > steps {
		c.marks = append(c.marks, e.GetIndex())
	}
	return nil
}

// trimTail drops applied entries from memory. A follower that needs them gets a snapshot.
func (c *core) trimTail() {
	if len(c.marks) <= minTailSteps {
		return
	}
	needed := uint64(math.MaxUint64)
	if c.raw.BasicStatus().RaftState == raft.StateLeader {
		c.raw.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
			has := max(p.Match, p.PendingSnapshot)
			if p.State == tracker.StateProbe {
				has = p.Next - 1
			}
			if first, _ := c.FirstIndex(); has+1 >= first { // otherwise it needs a snapshot anyway
				needed = min(needed, has)
			}
		})
	}
	for len(c.marks) > minTailSteps && (len(c.marks) > c.tailSteps || c.marks[0] <= needed) {
		c.Compact(c.marks[0]) // fails only if the index is compacted already
		c.marks = c.marks[1:]
	}
}
