package cluster

import (
	"context"
	"sync/atomic"
	"time"
)

// leadership is the part of a Node that decides whether it should lead.
type leadership struct {
	nextLead time.Time // owned by the Raft goroutine
	stopping atomic.Bool
}

// availability is the part of a report that says whether the node serves clients, or could.
type availability struct {
	Serving  bool `json:"serving,omitempty"`
	Stopping bool `json:"stopping,omitempty"`
	Drained  bool `json:"drained,omitempty"`
}

func (n *Node) availability() availability {
	return availability{Serving: n.acceptor() != nil, Stopping: n.stopping.Load()}
}

// Resign retires the broker and hands over leadership, unless ctx ends first. The node does not run
// a broker again.
func (n *Node) Resign(ctx context.Context) {
	n.stopping.Store(true)
	if t := n.term.Load(); t != nil {
		t.retire()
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
			n.call(ctx, func(c *core) { handing = c.handOver(n.reachable()) || c.raw.BasicStatus().Lead != c.id })
		}
		if !sleep(ctx, leaderPoll) {
			return
		}
	}
}

// handOver asks the most current reachable voter to take over, and reports whether there is one.
func (c *core) handOver(reachable map[string]report) bool {
	progress := c.raw.Status().Progress // nil on a follower
	var best uint64
	for _, x := range c.applied.Membership.Members {
		node := reachable[x.Name]
		if x.Voter && x.ID != c.id && node.ID == x.ID && !node.Stopping && progress[x.ID].Match > progress[best].Match {
			best = x.ID
		}
	}
	if best != 0 {
		c.raw.TransferLeader(best)
	}
	return best != 0
}
