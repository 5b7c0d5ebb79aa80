//go:build linux

package cluster

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/time/rate"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func (n *node) ready() bool {
	code, _ := apiAt(n.address(n.http)).Request("GET", "/healthz?ready", nil)
	return code == 200
}

// awaitStop starts the command of the chart's preStop hook.
func (n *node) awaitStop() *brokertest.Process {
	cmd := n.command(brokertest.Binary(n.c.t), "cluster", "await-stop")
	cmd.Env = []string{"FIREMQ_DATA=" + n.data}
	return brokertest.Spawn(n.c.t, cmd)
}

func awaitOutput(t *testing.T, p *brokertest.Process, text string) {
	t.Helper()
	must.Eventually(t, text, func() bool { return strings.Contains(p.Output(), text) })
}

// member returns this node's view of a member.
func (n *node) member(x *node) status.Node {
	for _, member := range n.status().Nodes {
		if member.Name == x.name {
			return member
		}
	}
	return status.Node{}
}

func TestGuardsWaitForACompleteCopy(t *testing.T) {
	tier.Load(t)
	t.Parallel()
	c := newCluster(t)
	limits := c.throttleInput()
	nodes := c.start().healthy()
	leader, slow, other := nodes[0], nodes[1], nodes[2]
	slow.stop()
	leader.store("backlog", 40<<20) // in few log entries
	stored := leader.member(leader).Resources.UptimeMillis
	for _, wiped := range []bool{false, true} {
		if wiped {
			slow.wipe()
		}
		limits[slow].SetLimit(200_000)
		slow.start()
		c.await("the slow node is connected", func() bool {
			seen := other.member(slow)
			return slow.status().Serving && seen.Reachable && (!wiped || seen.Copy.Bytes > 0)
		})
		// A follower learns the lag from periodic reports, and its latest one can predate the backlog.
		c.await("a current report of the leader", func() bool { return other.member(leader).Resources.UptimeMillis > stored })
		if code := other.api("GET", "/health/checks/node-is-quorum-critical", "", nil); code != 503 || slow.ready() {
			t.Fatalf("wiped %t: the check gives %d, and the slow node's readiness is %t", wiped, code, slow.ready())
		}
		leader.awaitFinding("cluster-node-behind", "note", slow)
		if shown := other.run("cluster", "status"); !strings.Contains(shown, "MiB") {
			t.Errorf("the status shows no lag in bytes:\n%s", shown)
		}
		hook := other.awaitStop()
		awaitOutput(t, hook, "node "+slow.name+" is catching up")
		limits[slow].SetLimit(rate.Inf)
		awaitOutput(t, hook, "may stop")
		c.await("the node is ready", slow.ready)
	}
}

func TestLastNodesMayStopTogether(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t).start().healthy()
	nodes[2].kill()
	// The operator gives up at the start of a request, which the node serves to its end.
	abandoned := nodes[1].awaitStop()
	must.Eventually(t, "the leader sees the announcement", func() bool {
		return slices.ContainsFunc(nodes[0].status().Nodes, func(n status.Node) bool { return n.AwaitsStop })
	})
	abandoned.Kill()
	first := nodes[0].awaitStop()
	awaitOutput(t, first, "node "+nodes[2].name+" is unreachable")
	awaitOutput(t, nodes[1].awaitStop(), "may stop")
	awaitOutput(t, first, "waiting cannot help")
}
