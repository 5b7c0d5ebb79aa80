//go:build linux

package cluster

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func (c *cluster) firemq(args ...string) {
	c.t.Helper()
	if r := brokertest.Run(c.t, "", nil, args...); r.Code != 0 {
		c.t.Fatalf("firemq %v: %+v", args, r)
	}
}

func TestReplaceTheLeaderByANewNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections).start()
	h, added := c.record(), c.newNode("d")
	c.nodes = append(c.nodes, added)
	added.start()
	added.logs("firemq cluster add d")
	c.firemq("cluster", "add", "d", added.address(added.peer), "--url", "http://app:app@"+c.nodes[0].address(c.nodes[0].http))
	nodes := c.healthy()
	c.firemq("cluster", "remove", nodes[0].name, "--url", "http://app:app@"+nodes[1].address(nodes[1].http))
	nodes[0].exits(1, "was removed from the cluster")
	nodes[0].start()
	nodes[0].exits(1, "was removed from the cluster")
	c.nodes = nodes[1:]
	nodes = c.healthy()
	nodes[0].kill()
	h.progress()
	h.verify(nodes[1])
}

func TestRecoverTheLastNodeAndConvertItAgain(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections).start()
	h := c.record()
	h.stop()
	nodes := c.healthy()
	survivor, old := nodes[0], nodes[0].status().ID
	nodes[1].wipe()
	nodes[2].wipe()
	survivor.kill()
	nodes[1].start()
	nodes[2].start()
	nodes[1].logs("not connected: " + survivor.name)
	survivor.start()
	nodes[1].logs("whose majority must admit this node")
	if s := nodes[1].status(); s.ID != "" || s.Serving {
		t.Fatalf("two wiped nodes formed a cluster: %+v", s)
	}
	survivor.stop()
	c.firemq("cluster", "recover", "--data", survivor.data)
	brokertest.Start(t, brokertest.Options{Data: survivor.data}).Kill()
	survivor.start()
	survivor.exits(1, "firemq cluster init")
	c.firemq("cluster", "init", "--data", survivor.data)
	survivor.start()
	if c.healthy()[0].status().ID == old {
		t.Error("the cluster ID was reused")
	}
	survivor.wipe()
	h.verify(nodes[1])
}

func TestRollingRestartRotatesTheSecret(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections).start()
	h := c.record()
	for _, secrets := range []string{"sn", "ns", "n"} {
		for _, n := range slices.Backward(c.healthy()) {
			n.stop()
			n.start("--cluster-secret-file", c.secret(secrets))
			c.healthy()
		}
	}
	h.verify(c.nodes[0])
}

func listing(dir string) (files string) {
	filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() && info.Name() != "firemq.lock" {
			files += fmt.Sprintln(path, info.Size(), info.ModTime())
		}
		return nil
	})
	return files
}

func TestMisconfiguredNodeChangesNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections)
	refused := func(n *node, text string, flags ...string) {
		t.Helper()
		before := listing(n.data)
		n.start(flags...)
		if n.exits(1, text); listing(n.data) != before {
			t.Errorf("%s: the data directory changed", text)
		}
	}
	a, b, last := c.nodes[0], c.nodes[1], c.nodes[2]
	a.start()
	b.start()
	a.logs("not connected: c")
	c.nodes = append(c.nodes, c.newNode("d"))
	refused(last, "the peer lists differ")
	c.nodes = c.nodes[:3]
	last.start()
	c.healthy()
	check := last.store("kept", 100)
	refused(c.newNode("c"), "duplicate node name")
	last.stop()
	refused(last, "the cluster secrets differ", "--cluster-secret-file", c.secret("x"))
	refused(last, "belongs to node c, not a", "--node-name=a")
	refused(last, "belongs to a cluster node", "--cluster-listen=off", "--cluster-peers=", "--cluster-secret-file=")

	other := newCluster(t, quickElections)
	other.nodes = other.nodes[2:]
	other.start().nodes[0].stop()
	stranger := c.newNode("c")
	stranger.data = other.nodes[0].data
	refused(stranger, "belong to different clusters")

	last.start()
	check(c.healthy()[0])
}

func TestImportRunsOnlyAtFormation(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "definitions.json")
	must.Succeed(t, os.WriteFile(file, []byte(`{"vhosts":[{"name":"kept"},{"name":"deleted"}]}`), 0o600))
	c := newCluster(t, quickElections, "--import", file).start()
	n := c.healthy()[1]
	c.await("the vhost is deleted", func() bool { return n.api("DELETE", "/vhosts/deleted", "", nil) == 404 })
	c.promote(n)
	c.await("the new leader has the same vhosts", func() bool {
		return n.api("GET", "/vhosts/kept", "", nil) == 200 && n.api("GET", "/vhosts/deleted", "", nil) == 404
	})
}
