package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/internal/vfs"
)

// minRecoverable is the size of the smallest cluster that has a majority without one of its members.
const minRecoverable = 3

// join waits until an empty or damaged node has founded or joined a cluster, or the node is closed.
func (n *Node) join() error {
	further := map[string]report{} // kept like claims, so that an outage does not allow a second cluster
	logged := ""
	for pause := leaderPoll; n.core == nil && sleep(n.ctx, pause); {
		// A member may have to finish one query and start another to learn this node's address.
		id, listened := n.identity, time.Since(n.listening) >= claimWindow+2*n.addresses.slowestAnswer()
		if n.cfg.AutoJoin && listened {
			maps.Copy(further, n.probeFurther())
			pause = autoJoinInterval
		}
		peers := maps.Clone(further)
		maps.Copy(peers, n.knownPeers())
		if n.mayBeSmall && listened && !canReadmit(id.Cluster, peers) {
			return n.damage
		}
		cluster, first, waiting := planJoin(id, n.configuredMembers(), peers, listened)
		if cluster != "" {
			id.Cluster, id.Abandoned = cluster, false
			return n.becomeMember(id, first)
		}
		if members := unlistedIn(id.Name, peers); n.cfg.AutoJoin && id.Cluster == "" && listened && len(members) > 0 {
			waiting = "this node has asked the cluster to add it"
			if err := n.apply(members); err != nil {
				waiting = "the cluster has not added this node: " + err.Error()
			}
		}
		if waiting != logged && listened {
			logged = waiting
			n.cfg.Log.Warn("waiting to join the cluster", "reason", waiting)
		}
	}
	return nil
}

// knownPeers returns the reports of the reachable nodes, and of those that claim this one.
func (n *Node) knownPeers() map[string]report {
	n.mu.Lock()
	peers := maps.Clone(n.claims)
	n.mu.Unlock()
	maps.Copy(peers, n.reports())
	return peers
}

// canReadmit reports whether a peer shows that the cluster is large enough to replace a member.
func canReadmit(cluster string, peers map[string]report) bool {
	for _, r := range peers {
		if r.Cluster == cluster && len(r.Membership.Members) >= minRecoverable {
			return true
		}
	}
	return false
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
// peers can include nodes that are not listed. listened means that claimWindow has passed.
func planJoin(id identity, listed membership, peers map[string]report, listened bool) (cluster string, first state, waiting string) {
	for _, name := range slices.Sorted(maps.Keys(peers)) {
		peer := peers[name]
		place, expected := peer.Membership.byName(id.Name)
		switch {
		case peer.Cluster == "" || id.Cluster != "" && peer.Cluster != id.Cluster:
		case place.ID == id.ID && peer.Membership.Revision == 1: // the peer was the first to found it
			return peer.Cluster, state{Index: 1, Term: 1, Membership: peer.Membership}, ""
		case place.ID == id.ID: // the leader sends a snapshot
			return peer.Cluster, state{}, ""
		case expected || peer.Membership.Revision == 0:
			waiting = fmt.Sprintf("node %s belongs to cluster %s, whose majority must admit this node; "+
				"if that majority is lost, see firemq cluster recover", name, peer.Cluster)
		default:
			own, _ := listed.byName(id.Name)
			waiting = fmt.Sprintf("the peer list does not match cluster %s, which has no node %s; correct --node-name and "+
				"--cluster-peers, or run: %s", peer.Cluster, id.Name, shell.Join("firemq", "cluster", "add", id.Name, own.Address))
		}
	}
	if id.Cluster != "" { // a damaged node never founds a cluster
		waiting = "this node's Raft data is damaged, and a majority of the other nodes must readmit it; " +
			"start them, or if they are lost, see firemq cluster recover"
	}
	if waiting != "" {
		return "", state{}, waiting
	}
	return planFounding(listed, peers, listened)
}

// planFounding is planJoin for a node that knows of no cluster.
//
// Founding needs every listed node to be present and empty. A majority would not be enough, because
// two wiped nodes could then replace the data of the third.
func planFounding(listed membership, peers map[string]report, listened bool) (cluster string, first state, waiting string) {
	founders := listed
	var missing []string
	for _, x := range listed.Members {
		peer, up := peers[x.Name]
		if !up {
			missing = append(missing, x.Name)
		} else if peer.AutoJoin && len(peer.Peers) != len(listed.Members) {
			// Both lists begin with the first pod. The shorter one founds the cluster, and the other nodes join it.
			return "", state{}, fmt.Sprintf("node %s expects %d nodes and this node %d; if that does not change, "+
				"give all pods the same cluster size", x.Name, len(peer.Peers), len(listed.Members))
		}
		x.ID, x.Voter = peer.ID, true
		founders = founders.with(x)
		founders.Version = min(founders.Version, cmp.Or(peer.Founding, peer.MaxVersion))
	}
	switch {
	case len(missing) > 0:
		return "", state{}, "a new cluster needs all listed nodes; not connected: " + strings.Join(missing, ", ")
	case !listened:
		return "", state{}, "the members of an existing cluster may still connect"
	}
	return founders.fingerprint(), state{Index: 1, Term: 1, Membership: founders}, ""
}
