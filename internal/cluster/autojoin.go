package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// forJoin is the purpose of a peer connection on which an empty node asks the leader to add it. The
// cluster secret is the authorization, as it is for everything else that peers do.
const forJoin = "join"

// autoJoinInterval paces the probes and applications, each of which costs DNS queries and handshakes.
const autoJoinInterval = 500 * time.Millisecond

// probeFurther asks the nodes of Config.Further, and returns those that belong to a cluster. The
// members of that cluster also connect to this node, but Kubernetes' DNS may give them its old
// address for longer than claimWindow.
func (n *Node) probeFurther() map[string]report {
	found := map[string]report{}
	var mu sync.Mutex
	var probes sync.WaitGroup
	for name, address := range n.cfg.Further {
		probes.Go(func() {
			n.addresses.await(address) // a slow answer must not pass for a missing node
			ctx, cancel := context.WithTimeout(n.ctx, handshakeTimeout)
			defer cancel()
			c, peer, err := n.dial(ctx, name, forProbe)
			if err != nil {
				return // most of these nodes do not exist
			}
			c.Close()
			if peer.Cluster != "" {
				mu.Lock()
				defer mu.Unlock()
				found[name] = peer
			}
		})
	}
	probes.Wait()
	return found
}

// unlistedIn returns the peers whose cluster has no place for the named node.
func unlistedIn(name string, peers map[string]report) (names []string) {
	for _, peer := range slices.Sorted(maps.Keys(peers)) {
		r := peers[peer]
		_, listed := r.Membership.byName(name)
		if !listed && r.Cluster != "" && r.Membership.Revision > 0 {
			names = append(names, peer)
		}
	}
	return names
}

// apply asks one member after another to have this node added, and returns the last error if none does.
func (n *Node) apply(members []string) (err error) {
	q := request{Op: opAdd, Node: n.cfg.Name, Address: n.cfg.Peers[n.cfg.Name]}
	for _, member := range members {
		err = n.exchange(n.ctx, member, forJoin, q)
		if err == nil {
			break
		}
	}
	return err
}

// receiveApplication serves the other end of apply. A follower passes the request to the leader,
// which need not be among the nodes that the applicant knows.
func (n *Node) receiveApplication(c *peerConn, applicant report) error {
	return n.respond(c, func(q request) error {
		leader := n.currentView().leader
		switch {
		case q.Op != opAdd || q.Node != applicant.Name || applicant.Cluster != "":
			return errors.New("only a node with an empty data directory can ask to be added")
		case leader == "":
			return fmt.Errorf("node %s knows of no leader", n.cfg.Name)
		}
		return n.ask(n.ctx, leader, q)
	})
}
