package brokertest

import (
	"maps"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
)

// ElectionTimeout is long enough that a busy machine causes no election. Only tests of elections
// shorten it.
const ElectionTimeout = "3s"

// ClusterSettings returns the settings that make three nodes a cluster, by flag. The nodes are
// named a, b and c.
func ClusterSettings(t testing.TB) []map[string]string {
	t.Helper()
	var members []harness.Member
	for _, name := range []string{"a", "b", "c"} {
		address := FreeAddress(t)
		members = append(members, harness.Member{Name: name, Listen: address, Dial: address})
	}
	nodes := must.Get(harness.ClusterSettings(t.TempDir(), members))(t)
	for _, node := range nodes {
		node["cluster-election-timeout"] = ElectionTimeout
	}
	return nodes
}

// AwaitLeader waits until the nodes agree on a leader among them, it serves clients, and every
// member votes. It returns the leader's index.
func AwaitLeader(t testing.TB, nodes ...API) (leader int) {
	t.Helper()
	must.Eventually(t, "all nodes agree on a leader", func() bool {
		views := make([]status.Cluster, len(nodes))
		for i, node := range nodes {
			view := &views[i]
			if node.TryGet("/api/cluster", view) != nil || !view.Serving || view.Leader != views[0].Leader {
				return false
			}
			if slices.ContainsFunc(view.Nodes, func(n status.Node) bool { return !n.Voter() }) {
				return false
			}
		}
		leader = slices.IndexFunc(views, func(view status.Cluster) bool { return view.Self == view.Leader })
		return leader >= 0
	})
	return leader
}

// Cluster is three nodes that keep their ports and data through restarts.
type Cluster []*Broker

// StartCluster starts three nodes with the same options, and waits until they have a leader.
func StartCluster(t testing.TB, o Options) Cluster {
	t.Helper()
	c := NewCluster(t, o)
	c.Start(t)
	return c
}

// NewCluster prepares three nodes, whose Options the caller can change before Start. Their
// addresses are already known, including Addr("cluster-listen").
func NewCluster(t testing.TB, o Options) (c Cluster) {
	t.Helper()
	for _, settings := range ClusterSettings(t) {
		own := o
		own.Data, own.KeepPorts, own.Flags = t.TempDir(), true, nil
		for _, flag := range slices.Sorted(maps.Keys(settings)) {
			own.Flags = append(own.Flags, "--"+flag, settings[flag])
		}
		own.Flags = append(own.Flags, o.Flags...)
		node := New(t, own)
		node.Name = settings["node-name"]
		node.chosen["cluster-listen"] = settings["cluster-listen"]
		c = append(c, node)
	}
	// Stopping the nodes in turn would hand over the leadership, and then wait for a majority.
	t.Cleanup(func() {
		for _, node := range c {
			node.Kill()
		}
	})
	return c
}

// Start starts the nodes, and waits until they have a leader.
func (c Cluster) Start(t testing.TB) {
	t.Helper()
	for _, node := range c {
		node.Start(t)
	}
	c.Leader(t)
}

// Leader waits until the running nodes have a leader, and returns it.
func (c Cluster) Leader(t testing.TB) *Broker {
	t.Helper()
	var running Cluster
	var apis []API
	for _, node := range c {
		if node.Running() {
			running = append(running, node)
			apis = append(apis, node.API)
		}
	}
	return running[AwaitLeader(t, apis...)]
}

// Followers waits until the running nodes have a leader, and returns the other running nodes.
func (c Cluster) Followers(t testing.TB) Cluster {
	t.Helper()
	return slices.DeleteFunc(c.Without(c.Leader(t)), func(node *Broker) bool { return !node.Running() })
}

// Without returns the other nodes.
func (c Cluster) Without(node *Broker) Cluster {
	return slices.DeleteFunc(slices.Clone(c), func(other *Broker) bool { return other == node })
}
