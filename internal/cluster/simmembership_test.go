package cluster

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/cluster/status"
)

const (
	simClaimWindow  = int(claimWindow / simTick)
	simDialInterval = int(dialTimeout / simTick) // ticks after which a member connects again
)

// TestSimulationOfMembership grows a cluster from one node, whose peer list then names only itself.
func TestSimulationOfMembership(t *testing.T) {
	simulate(t, []string{"a"}, func(s *simulation) {
		s.workload = s.proposeRandomOp
		for range 3 {
			for range 600 {
				s.randomStep()
			}
			s.settle()
			s.calm = false
			if founder := s.nodes[0]; len(s.nodes) < minRecoverable || s.chance(3) {
				s.administer()
			} else if s.chance(3) {
				s.injure(founder)
			} else {
				s.wipe(founder)
			}
		}
		for range 800 {
			s.randomStep()
		}
		s.settle()
	}, "add", "wipe", "join", "replace", "second cluster", "fenced")
}

// administer wipes, adds or removes one node at a time, as the manual requires.
func (s *simulation) administer() {
	s.wipeFenced()
	if !s.complete() || s.injured != nil || s.backup != nil {
		return
	}
	s.nodes = slices.DeleteFunc(s.nodes, func(n *simNode) bool {
		if !slices.Contains(s.history.membership.Removed, n.id) {
			return false
		}
		s.kill(n)
		return true
	})
	switch n := s.nodes[s.rng.IntN(len(s.nodes))]; {
	case len(s.nodes) >= minRecoverable && s.chance(2):
		s.wipe(n)
	case len(s.nodes) <= minRecoverable:
		s.events["add"]++
		name := fmt.Sprint("node", s.nextID)
		s.nodes = append(s.nodes, s.newNode(name, s.history.membership.with(member{Name: name})))
		s.admin = func(c *core) (bool, error) { return c.add(name, name) }
	default:
		s.events["remove"]++
		s.admin = func(c *core) (bool, error) { return c.remove(n.name, s.reachable(s.node(c.id))) }
	}
}

// wipe replaces a node by one with the same settings and an empty disk, which may be cut off at first.
func (s *simulation) wipe(n *simNode) {
	s.events["wipe"]++
	s.kill(n)
	empty := s.newNode(n.name, n.listed)
	s.nodes[slices.Index(s.nodes, n)] = empty
	if s.chance(3) {
		s.isolate(empty)
	}
}

// wipeFenced follows the advice in the log of a node that has founded a second cluster.
func (s *simulation) wipeFenced() {
	for _, n := range s.nodes {
		if n.core != nil && n.cluster != simCluster && n.claims.rival(n.cluster, n.core.applied.Membership) != "" {
			s.events["fenced"]++
			s.wipe(n)
		}
	}
}

// stepAdmin advances the membership command on the leader.
func (s *simulation) stepAdmin(c *core, reachable map[string]report) {
	if s.admin == nil {
		return
	}
	if done, err := s.admin(c); done {
		s.admin = nil
	} else if err == status.ErrRetry {
		c.handOver(reachable)
	}
}

// hearClaims lets the members that list n connect to it, which they do only now and then.
func (s *simulation) hearClaims(n *simNode) {
	claimed := false
	for _, peer := range s.nodes {
		if peer == n || peer.core == nil || !s.connected(n, peer) {
			continue
		}
		if _, listed := peer.core.applied.Membership.byName(n.name); !listed {
			continue
		}
		claimed = true
		if n.ticks%simDialInterval == 0 {
			n.heardClaim = true
			n.claims.note(n.name, s.report(peer))
		}
	}
	n.wasCutOff = n.wasCutOff || !claimed
}

// checkUnclaimed verifies that a node outside the cluster could not have known of it.
func (s *simulation) checkUnclaimed(n *simNode, action string) {
	if n.heardClaim || !n.wasCutOff {
		s.must(fmt.Errorf("node %s %s a second cluster while members of the first claim it", n.name, action))
	}
}

// join takes the step of Node.join.
func (s *simulation) join(n *simNode) {
	peers, reports := maps.Clone(n.claims), s.reports(n)
	for _, name := range slices.Sorted(maps.Keys(reports)) {
		// An empty node connects only to the listed ones. A damaged one also learns of the other members.
		if _, listed := n.listed.byName(name); listed || n.cluster != "" && len(peers) > 0 {
			peers[name] = reports[name]
		}
	}
	id := identity{Name: n.name, ID: n.id, Cluster: n.cluster}
	cluster, first, _ := planJoin(id, n.listed, peers, n.ticks >= simClaimWindow)
	if cluster == "" {
		return
	}
	event, create := "join", func(h home) error { return h.createMember(id, first) }
	switch {
	case id.Cluster != "":
		event, create = "replace", func(h home) error { return h.replaceMember(id) }
	case cluster != simCluster:
		s.checkUnclaimed(n, "founds")
		event, n.branch = "second cluster", newHistory(first)
		n.branch.proposed = s.history.proposed
	default:
		n.branch = s.history // a power failure may have ended an attempt to found one
	}
	id.Cluster = cluster
	if err := create(n.home()); s.survives(n, err) && err == nil {
		s.events[event]++
		s.load(n)
	}
}

// review takes the step of Node.reviewClaims.
func (s *simulation) review(n *simNode) {
	c := n.core
	n.reviewedClaim = n.heardClaim
	c.fence(n.claims.rival(n.cluster, c.applied.Membership) != "", n.ticks >= simClaimWindow, s.reachable(n))
	if c.lease != nil && n.cluster != simCluster {
		s.checkUnclaimed(n, "serves")
	}
}

func TestMisplacedVoterIsNoRival(t *testing.T) {
	own := membership{Members: []member{{Name: "a", Voter: true}, {Name: "b", Voter: true}, {Name: "c"}}}
	other := membership{Revision: 1, Members: own.Members}
	c := claims{}
	expect := func(want string) {
		t.Helper()
		if got := c.rival("own", own); got != want {
			t.Errorf("the rival is %q, want %q", got, want)
		}
	}
	c.note("a", report{Name: "b", Cluster: "other", Membership: other})
	expect("")
	c.note("a", report{Name: "c", Cluster: "other", Membership: other}) // added, but it has not joined
	expect("node c of cluster other")
	c.note("a", report{Name: "c", Cluster: "other"}) // while it restarts
	expect("node c of cluster other")
	c.note("a", report{Name: "c"}) // with an empty directory
	expect("")
}

func TestOnlyTheMisplacedNodeFailsItsPreflight(t *testing.T) {
	founder := report{Name: "a", Cluster: "second", Membership: membership{Members: []member{{Name: "a", Voter: true}}}}
	old := report{Name: "b", Cluster: "first", Membership: founder.Membership.with(member{Name: "b", Voter: true})}
	atOld, _ := errors.AsType[*mismatchError](compatible(old, founder))
	atFounder, _ := errors.AsType[*mismatchError](compatible(founder, old))
	if !atOld.peersFault || atFounder.peersFault {
		t.Errorf("the old member has %+v, and the founder %+v", atOld, atFounder)
	}
}
