package cluster

import (
	"fmt"
	"strings"
	"time"
)

// join waits until an empty node has founded or joined a cluster, or the node is closed.
func (n *Node) join() error {
	for logged := ""; n.core == nil && sleep(n.ctx, leaderPoll); {
		id := n.identity
		cluster, first, waiting := planJoin(id, n.configuredMembers(), n.reachable())
		if id.Cluster = cluster; cluster != "" {
			if err := createMember(n.cfg.Dir, id, first); err != nil {
				return err
			}
			return n.load(id)
		}
		if waiting != logged && time.Since(n.started) > time.Second {
			logged = waiting
			n.cfg.Log.Warn("waiting to join the cluster", "reason", waiting)
		}
	}
	return nil
}

// planJoin returns the cluster and first state of an empty node, or the reason to wait.
//
// Founding needs every listed node to be present and empty. A majority would not be enough, because
// two wiped nodes could then replace the data of the third.
func planJoin(id identity, listed membership, reachable map[string]report) (cluster string, first state, waiting string) {
	founders := listed
	var missing []string
	for _, x := range listed.Members {
		peer, up := reachable[x.Name]
		place, expected := peer.Membership.byName(id.Name)
		switch {
		case !up:
			missing = append(missing, x.Name)
		case peer.Cluster == "":
			x.ID, x.Voter = peer.ID, true
			founders = founders.with(x)
			founders.Version = min(founders.Version, peer.MaxVersion)
		case place.ID == id.ID && peer.Membership.Revision == 1: // the peer was the first to found it
			return peer.Cluster, state{Index: 1, Term: 1, Membership: peer.Membership}, ""
		case place.ID == id.ID: // the leader sends a snapshot
			return peer.Cluster, state{}, ""
		case expected || peer.Membership.Revision == 0:
			waiting = fmt.Sprintf("node %s belongs to cluster %s, whose majority must admit this node; "+
				"if that majority is lost, see firemq cluster recover", x.Name, peer.Cluster)
		default:
			own, _ := listed.byName(id.Name)
			waiting = fmt.Sprintf("the peer list does not match cluster %s, which has no node %s; correct --node-name and "+
				"--cluster-peers, or run: firemq cluster add %s %s", peer.Cluster, id.Name, id.Name, own.Address)
		}
	}
	if waiting == "" && len(missing) > 0 {
		waiting = "a new cluster needs all listed nodes; not connected: " + strings.Join(missing, ", ")
	}
	if waiting != "" {
		return "", state{}, waiting
	}
	return founders.fingerprint(), state{Index: 1, Term: 1, Membership: founders}, ""
}
