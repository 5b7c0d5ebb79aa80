package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/firemq/firemq/internal/cluster/status"
)

// leadership is the part of a Node that decides whether it should lead.
type leadership struct {
	stopping, drained atomic.Bool
	yielded           atomic.Bool             // an operator moved leadership away from this node
	handoverState     atomic.Pointer[request] // the last opHandoverState
	brokerRetry       brokerRetry

	// Owned by the Raft goroutine.
	nextLead time.Time
	placement
}

// availability is the part of a report that says whether the node serves clients, or could.
type availability struct {
	Serving   bool `json:"serving,omitempty"`
	Stopping  bool `json:"stopping,omitempty"`
	Drained   bool `json:"drained,omitempty"`
	Preferred bool `json:"preferred,omitempty"` // by its own settings, and it has not yielded

	AwaitsFinal bool `json:"awaits_final,omitempty"` // see AwaitFinalTerm
}

func (n *Node) availability() availability {
	return availability{
		Serving: n.acceptor() != nil, Stopping: n.stopping.Load(), Drained: n.drained.Load(),
		Preferred: n.cfg.PreferredLeader == n.cfg.Name && !n.yielded.Load(), AwaitsFinal: n.awaitsFinal.Load(),
	}
}

// Transfer moves leadership to the named node, or to the best one if name is empty, and returns the
// new leader. It works on any node. The request is bound to the current term, so it takes effect
// at most once.
func (n *Node) Transfer(ctx context.Context, name string) (leader string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*leaderWait+4*n.cfg.ElectionTimeout)
	defer cancel()
	before := n.currentView()
	if before.leader == "" {
		return "", status.ErrRetry
	}
	if name == before.leader {
		return name, nil
	}
	if err := n.ask(ctx, before.leader, request{Op: opTransfer, Term: before.term, Node: name}); err != nil {
		return "", err
	}
	// A long recovery on the new leader can outlast ctx, which is not a failure.
	s := n.Status()
	for (s.Term == before.term || !s.Serving) && sleep(ctx, leaderPoll) {
		s = n.Status()
	}
	if s.Leader == "" || s.Leader == before.leader || s.Leader != cmp.Or(name, s.Leader) {
		return "", fmt.Errorf("leadership did not move as requested, and the leader is %s: %w",
			cmp.Or(s.Leader, "unknown"), status.ErrRetry)
	}
	return s.Leader, nil
}

// Drain takes this node out of service until Revive. A leader hands over first. After an error it
// keeps leading until another node can.
func (n *Node) Drain(ctx context.Context) error {
	n.drained.Store(true)
	if n.currentView().leader != n.cfg.Name {
		return nil
	}
	_, err := n.Transfer(ctx, "")
	return err
}

// Revive lets this node lead again.
func (n *Node) Revive() {
	n.drained.Store(false)
	n.yielded.Store(false)
}

// Resign retires the broker and hands over leadership, unless ctx ends first. The node does not serve
// clients again.
func (n *Node) Resign(ctx context.Context) {
	n.stopping.Store(true)
	if t := n.term.Load(); t != nil {
		n.leave(ctx, t)
		select {
		case <-t.ended:
		case <-ctx.Done():
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*n.cfg.ElectionTimeout)
	defer cancel()
	v := n.currentView()
	// The successor may need this node's vote, so wait until it is elected.
	for handing := v.leader == n.cfg.Name; handing && (v.leader == n.cfg.Name || v.leader == ""); v = n.currentView() {
		if v.leader != "" {
			n.call(ctx, func(c *core) {
				// After a final term, a successor would confirm further messages with this node's vote.
				handing = !n.ending && (c.handOver(n.reachable()) || c.raw.BasicStatus().Lead != c.id)
			})
		}
		if !sleep(ctx, leaderPoll) {
			return
		}
	}
}

// leave retires the broker even if no successor is ready. The end of the term then picks any.
func (n *Node) leave(ctx context.Context, t *Term) {
	if err := n.stepDown(ctx, t.number, ""); err != nil {
		t.retire()
	}
}

// stepDown retires the broker of the given term in favor of the named node, or of the best one if
// name is empty. Clients stay connected unless a successor is ready.
func (n *Node) stepDown(ctx context.Context, term uint64, name string) error {
	reports := n.probe(ctx)
	err := status.ErrRetry
	n.call(ctx, func(c *core) {
		t := n.term.Load()
		if t == nil || t.number != term || t.Retired.Err() != nil {
			return
		}
		t.successor, err = n.chooseSuccessor(c, reports, name)
		if err == nil {
			n.cfg.Log.Info("handing over leadership", "to", t.successor.Name)
			t.retire()
		}
	})
	return err
}

// probe returns fresh reports of the peers that respond. Those of the links can predate a drain or
// a crash by a report interval or more.
func (n *Node) probe(ctx context.Context) map[string]report {
	ctx, cancel := context.WithTimeout(ctx, min(dialTimeout, 2*n.cfg.ElectionTimeout))
	defer cancel()
	var mu sync.Mutex
	var probes sync.WaitGroup
	reports := map[string]report{}
	for name := range n.reachable() {
		if name == n.cfg.Name {
			continue
		}
		probes.Go(func() {
			if c, r, err := n.dial(ctx, name, forProbe); err == nil {
				c.Close()
				mu.Lock()
				defer mu.Unlock()
				reports[name] = r
			}
		})
	}
	probes.Wait()
	return reports
}

// Reasons why a member should not lead.
var (
	errDrained = errors.New("it is drained; revive it first")
	errBehind  = errors.New("it is still catching up; retry later")
	errClock   = errors.New("its clock differs from that of the other nodes; synchronize it first")
)

// unfit returns why a member should not take over from this leader, or nil.
func (c *core) unfit(x member, r report) error {
	match := c.raw.Status().Progress[x.ID].Match // 0 until it has responded in this term
	switch {
	case !x.Voter:
		return errors.New("it does not vote yet; wait until it is a follower")
	case r.ID != x.ID:
		return errors.New("it is unreachable; start it and check the network")
	case r.Stopping:
		return errors.New("it is stopping")
	case r.Rival != "":
		return fmt.Errorf("%s claims it; see its log", r.Rival)
	case r.DiskFull || r.Space != nil && !r.Space.canLead(c.minLeaderSpace()):
		return errors.New("its disk is full or nearly full; free space first")
	case r.Stalled:
		return errors.New("its disk does not respond; check the disk")
	case r.Recovering:
		return errors.New("it is recovering from a damaged Raft log; wait until it has caught up")
	case r.Drained:
		return errDrained
	case match == 0 || match+promotionLag < c.applied.Index:
		return errBehind
	case r.clockIsWrong():
		return errClock
	}
	return nil
}

// minLeaderSpace is the free space that a successor needs to recover and to store acks.
func (c *core) minLeaderSpace() int64 { return 16 * int64(c.tailStep) }

// best returns the most current other voter for which unfit returns the given reason. A voter that has
// failed to run the broker comes last, after one with a slow disk, because both would hand over again.
func (c *core) best(reports map[string]report, reason error) (best member, found bool) {
	progress := c.raw.Status().Progress // nil on a follower
	better := func(x, y member) bool {
		if a, b := reports[x.Name].BrokerFailure.Term, reports[y.Name].BrokerFailure.Term; a != b {
			return a < b
		}
		if slow := reports[x.Name].DiskSlow; slow != reports[y.Name].DiskSlow {
			return !slow
		}
		return progress[x.ID].Match > progress[y.ID].Match
	}
	for _, x := range c.applied.Membership.Members {
		if x.ID != c.id && c.unfit(x, reports[x.Name]) == reason && (!found || better(x, best)) {
			best, found = x, true
		}
	}
	return best, found
}

// promptSuccessors returns the healthy voters that lack at most one batch of entries. A transfer to
// any of them is about as quick as one to the most current voter.
func (c *core) promptSuccessors(reports map[string]report) (successors []member) {
	lag := c.lagBytes(c.raw.Status().Progress, reports)
	for _, x := range c.applied.Membership.Members {
		r := reports[x.Name]
		if x.ID != c.id && c.unfit(x, r) == nil && !r.Unstable && !r.DiskSlow && lag[x.ID] <= int64(batchSteps*c.tailStep) {
			successors = append(successors, x)
		}
	}
	return successors
}

// lastRestarted returns the candidate that started last, if that was within the leader's uptime. A
// rolling restart has passed that node, so it will not have to hand over again. The preferred leader
// is left to placement, because it may have restarted after repeated crashes.
func lastRestarted(candidates []member, reports map[string]report, uptime time.Duration) (last member, found bool) {
	shortest := uptime.Milliseconds()
	for _, x := range candidates {
		if r := reports[x.Name]; r.Resources.UptimeMillis < shortest && !r.Preferred {
			shortest = r.Resources.UptimeMillis
			last, found = x, true
		}
	}
	return last, found
}

// chooseSuccessor validates the named node, or picks one. It picks the preferred leader if
// possible, because any other choice would cause a second handover.
func (n *Node) chooseSuccessor(c *core, reports map[string]report, name string) (member, error) {
	if name != "" {
		x, exists := c.applied.Membership.byName(name)
		if !exists {
			return member{}, fmt.Errorf("%w: %q", status.ErrNoSuchNode, name)
		}
		if err := c.unfit(x, reports[name]); err != nil {
			return member{}, fmt.Errorf("cannot transfer leadership to %s: %w", name, err)
		}
		return x, nil
	}
	if x, ready := n.preferred(c, reports); ready && !n.backingOff() {
		return x, nil
	}
	if n.stopping.Load() || n.drained.Load() {
		if x, found := lastRestarted(c.promptSuccessors(reports), reports, time.Since(n.started)); found {
			return x, nil
		}
	}
	if x, found := c.best(reports, nil); found {
		return x, nil
	}
	return member{}, errors.New("cannot transfer leadership: no other voter is healthy, caught up and in service; " +
		"see firemq cluster status")
}

// handOver asks another voter to take over from a leader that cannot continue, and reports whether
// there is one. Even a lagging or drained node, or one with a wrong clock, is better than an election
// timeout, which could end with the same leader.
func (c *core) handOver(reachable map[string]report) bool {
	if s := c.raw.BasicStatus(); s.RaftState != raft.StateLeader || s.LeadTransferee != raft.None {
		return s.LeadTransferee != raft.None
	}
	for _, reason := range []error{nil, errBehind, errDrained, errClock} {
		if x, found := c.best(reachable, reason); found {
			c.raw.TransferLeader(x.ID)
			return true
		}
	}
	return false
}
