package cluster

import (
	"fmt"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/vfs"
)

// join waits until an empty or damaged node has founded or joined a cluster, or the node is closed.
func (n *Node) join() error {
	for logged := ""; n.core == nil && sleep(n.ctx, leaderPoll); {
		id := n.identity
		cluster, first, waiting := planJoin(id, n.configuredMembers(), n.reachable())
		if cluster != "" {
			id.Cluster, id.Abandoned = cluster, false
			return n.becomeMember(id, first)
		}
		if waiting != logged && time.Since(n.started) > time.Second {
			logged = waiting
			n.cfg.Log.Warn("waiting to join the cluster", "reason", waiting)
		}
	}
	return nil
}

// becomeMember waits for disk space if necessary, because the peers have admitted id already.
func (n *Node) becomeMember(id identity, first state) error {
	create := func() error {
		if err := n.home.writeFormat(Format); err != nil {
			return err
		}
		if n.damage != nil {
			return n.home.replaceMember(id)
		}
		return n.home.createMember(id, first)
	}
	err := create()
	if vfs.Full(err) {
		err = n.retryWhileFull(err, create)
	}
	if err != nil {
		return err
	}
	return n.load(id, nil)
}

// planJoin returns the cluster and first state of a node without a member, or the reason to wait.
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
		case id.Cluster != "" && place.ID != id.ID: // a damaged node never founds a cluster
			waiting = "this node's Raft data is damaged, and a majority of the other nodes must readmit it; " +
				"start them, or if they are lost, see firemq cluster recover"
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
