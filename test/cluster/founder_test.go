//go:build linux

package cluster

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// awaitFinding waits until the health report has a finding about a node.
func (n *node) awaitFinding(code, severity string, about *node) (found api.Finding) {
	n.c.t.Helper()
	n.c.await("the health report has "+code, func() bool {
		var report api.Report
		n.api("GET", "/health/report", "", &report)
		i := slices.IndexFunc(report.Findings, func(f api.Finding) bool {
			return f.Code == code && f.Severity == severity && f.Name == status.NodePrefix+about.name
		})
		if i >= 0 {
			found = report.Findings[i]
		}
		return i >= 0
	})
	return found
}

// growFromFounder starts a node that lists only itself, stores 100 messages and adds two nodes. It
// returns the warnings of the additions.
func growFromFounder(t *testing.T) (c *cluster, warnings string) {
	c = newCluster(t, quickElections)
	all, founder := c.nodes, c.nodes[0]
	founder.flags = []string{"--cluster-peers", "a=" + founder.address(founder.peer)}
	c.nodes = all[:1]
	c.start()
	founder.declare("q", false, quorumQueue)
	founder.publishMany("q", 100, 100)
	for i, n := range all[1:] {
		r := brokertest.Run(t, "", nil, "cluster", "add", n.name, n.address(n.peer), "--url", "http://app:app@"+founder.address(founder.http))
		if r.Code != 0 {
			t.Fatalf("cluster add: %+v", r)
		}
		warnings += r.Stderr
		c.nodes = all[:i+2]
		n.flags = []string{"--cluster-peers", c.peerList()}
		n.start()
		c.healthy()
	}
	return c, warnings
}

func (n *node) expectMessages(queue string, atLeast int) {
	n.c.t.Helper()
	if got := n.length(queue); got < atLeast {
		n.c.t.Errorf("node %s has %d of %d messages in %s", n.name, got, atLeast, queue)
	}
}

func TestReplacedFounderRejoins(t *testing.T) {
	t.Parallel()
	c, warnings := growFromFounder(t)
	founder, id := c.nodes[0], c.nodes[0].status().ID
	founder.wipe()
	founder.start()
	c.await("the node has a cluster", func() bool { return founder.status().ID != "" })
	if got := founder.status().ID; got != id {
		t.Fatalf("the node founded cluster %s beside %s", got, id)
	}
	c.healthy()
	founder.expectMessages("q", 100)
	founder.awaitFinding("cluster-node-peer-list", api.Warning, founder)
	for _, want := range []string{"node a omits b;", "node a omits b, c;", "node b omits c;"} {
		if !strings.Contains(warnings, want) {
			t.Errorf("cluster add does not warn that %s\n%s", want, warnings)
		}
	}
}

// The founder cannot know of the cluster while the other nodes are down.
func TestSecondClusterStopsServing(t *testing.T) {
	t.Parallel()
	c, _ := growFromFounder(t)
	founder, others := c.nodes[0], c.nodes[1:]
	for _, n := range c.nodes {
		n.kill()
	}
	founder.wipe()
	founder.start()
	founder.declare("second", false, quorumQueue)
	client := founder.connect()
	for _, n := range others {
		n.start()
	}
	founder.logs("a member of another cluster claims this node")
	must.Receive(t, client.closed)
	others[0].expectMessages("q", 100)
	for _, n := range others { // the claim outlasts them
		n.kill()
	}
	c.await("the status names the claim", func() bool { return founder.own().ClaimedBy != "" })
	if code := founder.api("GET", "/queues", "", nil); code != 503 || founder.status().Serving {
		t.Errorf("the node responds with %d: %+v", code, founder.status())
	}

	founder.wipe()
	for _, n := range others {
		n.start()
	}
	others[0].expectMessages("q", 100)
	founder.start()
	c.healthy()
	founder.expectMessages("q", 100)
}

func TestDamagedFounderRejoins(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(*testing.T, *node){
		"log":   func(t *testing.T, n *node) { overwrite(t, slices.Max(n.files("wal/*.wal")), 20) },
		"state": func(t *testing.T, n *node) { must.Succeed(t, os.Remove(n.files("state")[0])) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, _ := growFromFounder(t)
			founder := c.nodes[0]
			founder.kill()
			damage(t, founder)
			founder.start()
			c.awaitRunning("the node votes again", func() bool {
				own := founder.own()
				return own.LogDamage != "" && !own.Recovering
			})
			c.healthy()
			founder.expectMessages("q", 100)
		})
	}
}
