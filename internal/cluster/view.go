package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/status"
)

// view is the core's state for other goroutines.
type view struct {
	leader string // empty if unknown
	term   uint64
	ctx    context.Context // ends when leader or term changes
	cancel context.CancelFunc
	lost   time.Time // when the last leader was lost, or the node started

	membership               membership // as applied here
	log                      status.Log
	lag                      map[uint64]uint64
	lagBytes                 map[uint64]int64
	lagBasis                 lagBasis
	commitDelays             map[uint64]time.Duration
	leaderChanges, installed uint64
	diverged                 []uint64 // member IDs
	rival                    string   // see claims.rival
	forwardingFails          bool     // see setForwardingFails
}

// renewView ends the view's context, and with it the tunnels and snapshots. n.mu must be held.
func (n *Node) renewView() {
	n.view.cancel()
	n.view.ctx, n.view.cancel = context.WithCancel(n.ctx)
	n.view.forwardingFails = false
	n.announceChange()
}

// announceChange wakes the clients that wait for a leader. n.mu must be held.
func (n *Node) announceChange() {
	close(n.changed)
	n.changed = make(chan struct{})
}

func (n *Node) currentView() view {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view
}

// publish updates the view. It runs on the Raft goroutine.
func (n *Node) publish(c *core) {
	s, m, v := c.raw.BasicStatus(), c.applied.Membership, &n.view
	n.mu.Lock()
	defer n.mu.Unlock()
	if v.installed = c.installed; m.Revision != v.membership.Revision {
		var roles []string
		for _, x := range m.Members {
			role := x.role()
			if x.Voter {
				role = "voter"
			}
			roles = append(roles, x.Name+"="+role)
		}
		n.cfg.Log.Info("cluster membership", "nodes", roles, "cluster_id", n.identity.Cluster, "cluster_version", m.Version)
		v.membership = m
		n.learn(report{Cluster: n.identity.Cluster, Membership: m})
	}
	if s.Lead == c.id {
		v.refreshLag(c)
	}
	leader, _ := n.latest.byID(s.Lead)
	if leader.Name == v.leader && s.GetTerm() == v.term {
		return
	}
	if leader.Name != "" {
		v.leaderChanges++
		n.cfg.Log.Info("cluster leader elected", "leader", leader.Name, "term", s.GetTerm())
	} else if v.leader != "" {
		v.lost = time.Now()
		if s.GetTerm() > v.term && s.GetTerm() == c.transferTerm {
			n.cfg.Log.Info("cluster leadership transfer started", "previous", v.leader)
		} else {
			n.cfg.Log.Warn("cluster leader lost; clients wait for an election", "previous", v.leader)
		}
	}
	n.renewView()
	v.leader, v.term = leader.Name, s.GetTerm()
}

func (c *core) logStatus() status.Log {
	first, _ := c.FirstIndex()
	return status.Log{Last: c.lastIndex(), Commit: c.raw.BasicStatus().GetCommit(), Applied: c.applied.Index, Snapshot: first - 1}
}

func (n *Node) publishProgress(c *core, reports map[string]report) {
	s, lag := c.raw.Status(), map[uint64]uint64{}
	for id, p := range s.Progress {
		lag[id] = s.GetCommit() - min(p.Match, s.GetCommit())
	}
	delays := n.commitProbe.observe(time.Now(), c.lastIndex(), s.GetCommit(), s.Progress)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.view.lag, n.view.commitDelays = lag, delays
	n.view.lagBytes = c.lagBytes(s.Progress, reports)
	n.view.lagBasis = lagBasis{reports, c.appliedBytes}
	n.view.log = c.logStatus()
	n.compareClocks()
	for id := range c.diverged {
		if x, isMember := n.latest.byID(id); isMember && !slices.Contains(n.view.diverged, id) {
			n.cfg.Log.Error("the Raft logs of this node and another one have diverged, probably because a node was restored from a copy; "+
				"the node without a majority keeps its files, which may be the only copy of confirmed messages; "+
				"see firemq cluster status", "node", x.Name)
		}
	}
	n.view.diverged = slices.Collect(maps.Keys(c.diverged))
}

func (x member) role() string {
	switch {
	case x.Voter:
		return status.Follower
	case x.ID != 0:
		return status.Learner
	}
	return status.Joining
}

// knownMembers falls back to the configured peers. n.mu must be held.
func (n *Node) knownMembers() membership {
	if n.latest.Revision > 0 {
		return n.latest
	}
	return n.configuredMembers()
}

func (n *Node) configuredMembers() membership {
	m := membership{Revision: 1, Version: n.cfg.defaultVersion()}
	for name, address := range n.cfg.Peers {
		m = m.with(member{Name: name, Address: address})
	}
	return m
}

// address prefers the configured address of a node, so that an operator can move it.
func (n *Node) address(name string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	x, _ := n.latest.byName(name)
	return cmp.Or(n.cfg.Peers[name], x.Address, n.cfg.Further[name])
}

func (n *Node) report() report {
	r := report{
		Name: n.cfg.Name, Process: n.process, Peers: slices.Sorted(maps.Keys(n.cfg.Peers)), MaxVersion: maxVersion,
		Founding:     n.cfg.defaultVersion(),
		availability: n.availability(), Stalled: n.stalled.Load(), Unstable: n.unstable.Load(), Resources: n.cfg.Resources(),
		AutoJoin: n.cfg.AutoJoin, Copy: n.copyProgress(), AwaitsStop: n.awaitsStop.holds(), MayStop: n.mayStop.holds(),
		TunnelKeepAlives: true,
	}
	if n.loaded.Load() {
		r.Damaged = len(n.damagedFiles())
		r.Space = n.space(r.Resources)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clocks.describe(n.readClocks(), &r)
	r.ID, r.Cluster, r.Membership, r.Lag = n.identity.ID, n.identity.Cluster, n.view.membership, n.view.lag
	r.LagBytes = n.view.lagBytes
	r.ForwardingFails = n.view.forwardingFails
	r.diskReport = n.diskReport()
	r.BrokerFailure = n.brokerRetry.lastFailure()
	r.NeededTimeout = time.Duration(n.neededTimeout.Load())
	r.Log, r.DiskFull, r.Throttling = n.view.log, n.diskFull.Load(), n.throttling()
	r.CommitDelays, r.Diverged, r.Rival = n.view.commitDelays, n.view.diverged, n.view.rival
	if n.damage != nil {
		own, _ := n.view.membership.byID(r.ID)
		r.LogDamage, r.Recovering = n.damage.Error(), !own.Voter
	}
	return r
}

// answer returns the report with which this node responds to a peer's.
func (n *Node) answer(peer report) report {
	r := n.report()
	r.Echo = peer.Resources.UptimeMillis
	return r
}

// Store returns this node's copy of the files, or nil before it has joined a cluster.
func (n *Node) Store() *replica.Store {
	if !n.loaded.Load() {
		return nil
	}
	return n.disk.store
}

// reachable returns the reports of the nodes that this one can work with, including its own.
func (n *Node) reachable() map[string]report { return withoutDiverged(n.reports(), n.cfg.Name) }

// reports returns the current reports by node name, including this node's.
func (n *Node) reports() map[string]report {
	reports := map[string]report{n.cfg.Name: n.report()}
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, l := range n.links {
		if l.up != nil {
			reports[name] = l.report
		}
	}
	return reports
}

// Status describes the cluster as this node sees it.
func (n *Node) Status() status.Cluster {
	reports := n.reports()
	n.mu.Lock()
	defer n.mu.Unlock()
	v, own, leader := n.view, reports[n.cfg.Name], reports[n.view.leader]
	// A diverged node follows no leader, but must not blame the nodes that have one.
	serving := leader
	for _, r := range reports {
		if v.leader == "" && r.Serving {
			serving = r
		}
	}
	s := status.Cluster{
		Leader: v.leader, Self: n.cfg.Name, ID: n.identity.Cluster, Version: n.latest.Version, Term: v.term,
		Serving: leader.Serving && v.rival == "", LeaderChanges: v.leaderChanges, SnapshotsInstalled: v.installed,
		CatchUpBytes: n.fetched.Load(), RepairedFiles: n.repaired.Load(), Forwarded: n.tunnels.Load(),
		ElectionTimeoutMillis: n.electionTimeout().Milliseconds(),
	}
	for _, x := range n.knownMembers().Members {
		r, up := reports[x.Name]
		node := status.Node{Name: x.Name, Address: cmp.Or(n.cfg.Peers[x.Name], x.Address), Role: x.role()}
		if x.ID != 0 {
			node.ID = fmt.Sprintf("%016x", x.ID)
		}
		if x.Name == v.leader {
			node.Role = status.Leader
		}
		switch l := n.links[x.Name]; {
		case l != nil && l.problem != nil:
			r, node.Error = l.report, l.problem.Error()
		case !up:
		case x.ID != 0 && r.ID != x.ID && r.Recovering:
			node.Error = "the node's Raft data is damaged, and it waits for the majority to readmit it"
		case x.ID != 0 && r.ID != x.ID:
			node.Error = "the node has a new data directory and waits for the majority to readmit it"
		case r.divergedFrom(serving):
			node.Diverged, node.Error = true, "its Raft log has diverged from the leader's"
		case r.divergedFrom(own) && own.divergedFrom(serving):
			node.Error = "it is part of the majority, from which this node has diverged"
		case r.divergedFrom(own):
			node.Diverged, node.Error = true, "its Raft log has diverged from this node's"
		case r.Stalled && r.DiskFull:
			node.Error = "the node's disk is full"
		case r.Stalled:
			node.Error = "the node's disk does not respond"
		}
		node.Reachable = up && node.Error == ""
		if node.Reachable && !s.Serving && r.BrokerFailure.Error != "" {
			node.Error = "cannot run the broker: " + r.BrokerFailure.Error
		}
		describeLag(&node, x.ID, r, leader, own)
		node.AwaitsStop, node.Stopping = up && r.AwaitsStop, up && (r.MayStop || r.Stopping)
		node.Damaged, node.Log, node.Resources = r.Damaged, r.Log, r.Resources
		node.Drained, node.DiskFull, node.Preferred = r.Drained, r.DiskFull, r.Preferred
		node.DiskSlow = r.DiskSlow
		node.DiskUnstable = r.Unstable
		node.ForwardingFails = r.ForwardingFails && s.Serving && x.Name != v.leader
		node.Recovering, node.LogDamage = r.Recovering, r.LogDamage
		node.MaxVersion, node.Peers, node.ClaimedBy, node.ClockOffsetMillis = r.MaxVersion, r.Peers, r.Rival, r.ClockOffset
		if r.AutoJoin {
			node.Peers = nil // it finds the members that its list omits
		}
		node.Throttling = slices.Contains(leader.Throttling, x.Name)
		if node.Reachable && x.Voter {
			node.CommitDelayMillis, node.BlocksPublishers = leader.CommitDelays[x.ID].Milliseconds(), r.blocksPublishers(leader)
		}
		if x.Name == n.cfg.Name && s.Serving && node.Reachable && !node.Behind() {
			n.caughtUp = true
		}
		s.Nodes = append(s.Nodes, node)
	}
	s.Starting = !n.caughtUp
	s.CompleteNames()
	return s
}
