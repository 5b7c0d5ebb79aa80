package kafka

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// cluster has the nodes "0", "1" and "2".
type cluster []*node

func startCluster(t *testing.T) cluster { return startClusterWith(t, func(*node) {}) }

// startClusterWith calls configure for each node before it starts.
func startClusterWith(t *testing.T, configure func(*node)) (c cluster) {
	secret := writeFile(t, []byte(rand.Text()+rand.Text()))
	var peers []string
	for i := range 3 {
		peers = append(peers, fmt.Sprint(i, "=", freeAddress(t)))
	}
	for _, peer := range peers {
		name, addr, _ := strings.Cut(peer, "=")
		n := newNode(t, "--node-name", name, "--cluster-listen", addr,
			"--cluster-peers", strings.Join(peers, ","), "--cluster-secret-file", secret,
			"--cluster-election-timeout=3s") // a busy machine must not cause elections
		n.name = name
		configure(n)
		n.start(t)
		c = append(c, n)
	}
	return c
}

// leader waits until all nodes serve clients through one leader.
func (c cluster) leader(t *testing.T) (leader *node) {
	brokertest.Eventually(t, timeout, "all nodes agree on a leader", func() bool {
		var names []string
		for _, n := range c {
			var s status.Cluster
			text, err := n.api("GET", "cluster", "")
			if err != nil {
				return false
			}
			check(json.Unmarshal([]byte(text), &s))
			if !s.Serving || slices.ContainsFunc(s.Nodes, func(n status.Node) bool { return !n.Voter() }) {
				return false
			}
			names = append(names, s.Leader)
		}
		i := slices.IndexFunc(c, func(n *node) bool { return n.name == names[0] })
		if i < 0 || len(slices.Compact(names)) > 1 {
			return false
		}
		leader = c[i]
		return true
	})
	return leader
}

func (c cluster) without(n *node) cluster {
	return slices.DeleteFunc(slices.Clone(c), func(other *node) bool { return other == n })
}

func TestFailover(t *testing.T) {
	t.Parallel()
	defer reportFailure(t)
	c := startCluster(t)
	c.leader(t)
	writers := newWriters(t, c[0].addr, c[1].addr, c[2].addr)
	for round := range *kills {
		leader := c.leader(t)
		survive(writers, round, leader.Kill, func() {
			// The old leader stays down until all clients have recovered, including its own.
			for _, w := range writers {
				w.await("buffered records", 0, func() any { return w.producer.BufferedProduceRecords() })
			}
			leader.start(t)
		})
	}
	c.leader(t)
	verify(writers)
}

func TestRetryAfterFailover(t *testing.T) {
	t.Parallel()
	defer reportFailure(t)
	c := startCluster(t)
	leader := c.leader(t)
	s := newScene(t, leader.addr, "events")
	s.create(1)
	retryAcross(s, leader.Kill, func() { s.addr = c.without(leader).leader(t).addr })
}

// A member keeps consuming from its committed offset while the old leader stays down.
func TestGroupAfterFailover(t *testing.T) {
	t.Parallel()
	defer reportFailure(t)
	c := startCluster(t)
	leader := c.leader(t)
	s := newScene(t, c.without(leader)[0].addr, "events")
	s.create(1)
	s.produce(0, "a")
	member := s.join(append(quickRetries, kgo.AutoCommitInterval(time.Second))...)
	check(member.CommitRecords(s.ctx, s.poll(member, 1)...))
	leader.Kill()
	s.produce(0, "b", quickRetries...)
	s.admin = kadm.NewClient(s.client()) // the connections of the first were relayed to the old leader
	s.await("offsets that the member commits automatically", "map[0:2]", func() any {
		// Poll errors are expected, because the member loses its coordinator.
		ctx, cancel := context.WithTimeout(s.ctx, 100*time.Millisecond)
		defer cancel()
		for _, r := range member.PollFetches(ctx).Records() {
			s.equal("value after the failover", string(r.Value), "b")
		}
		return s.committed(s.name)
	})
}
