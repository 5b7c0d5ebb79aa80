package cluster

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
)

// A node's peer list can be older than its cluster, so the list alone cannot show that an empty node
// may found one. The other members know better: they connect to every node in their membership,
// which is a claim on that node's name and address.

// claimWindow is how long a node listens for claims before it founds a cluster or leads one alone.
// A running member connects within a dial timeout, lookupGrace and a retry.
const claimWindow = dialTimeout + 5*retryInterval

// claims has, by name, the last report of each peer that counts this node as a member. A claim lasts
// until its sender withdraws it or this process ends. If it expired, an outage of the other cluster
// would let this node confirm messages in its place.
type claims map[string]report

// note records the report of a peer that has connected to the node called name.
func (c claims) note(name string, peer report) {
	_, listed := peer.Membership.byName(name)
	switch {
	case listed:
		c[peer.Name] = peer
	case peer.Cluster == "" || peer.Membership.Revision > 0: // otherwise it has yet to load its membership
		delete(c, peer.Name)
	}
}

// rival describes a claim by a member of another cluster, or is empty. A peer that takes the place of
// one of m's voters is no rival. It was started with a wrong directory, and must not stop the others.
func (c claims) rival(cluster string, m membership) string {
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if x, _ := m.byName(name); c[name].Cluster != cluster && !x.Voter {
			return fmt.Sprintf("node %s of cluster %s", name, c[name].Cluster)
		}
	}
	return ""
}

// fence keeps a claimed member from running a broker. listened means that claimWindow has passed.
func (c *core) fence(claimed, listened bool, reachable map[string]report) {
	alone := len(c.applied.Membership.confState().Voters) == 1
	c.fenced = claimed || alone && !listened
	if claimed && c.raw.BasicStatus().RaftState == raft.StateLeader {
		c.revoke()
		c.handOver(reachable)
	}
}

// noteClaim records the report of a peer that has connected to this node.
func (n *Node) noteClaim(peer report) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.claims.note(n.cfg.Name, peer)
}

func (n *Node) listened() bool { return time.Since(n.listening) >= claimWindow }

// reviewClaims stops or resumes the service of this node. It runs on the Raft goroutine.
func (n *Node) reviewClaims(c *core, reachable map[string]report) {
	listened := n.listened() // first, so that no claim of the window is missed
	n.mu.Lock()
	rival := n.claims.rival(n.identity.Cluster, c.applied.Membership)
	changed := rival != n.view.rival
	if changed {
		n.view.rival = rival
		n.renewView() // disconnects the forwarded clients
	}
	n.mu.Unlock()
	if changed && rival != "" {
		n.cfg.Log.Error("a member of another cluster claims this node, which therefore accepts no clients; "+
			"to join that cluster, stop this node, move its data directory aside and start it again; "+
			"if that cluster is obsolete, stop its nodes and restart this one", "claimed_by", rival)
	}
	c.fence(rival != "", listened, reachable)
}

// errClaimed explains why a claimed node refuses clients.
func errClaimed(rival string) error {
	return fmt.Errorf("this node accepts no clients, because %s claims it; see its log", rival)
}
