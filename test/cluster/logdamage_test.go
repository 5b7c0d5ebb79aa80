//go:build linux

package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// publishMany publishes count messages with confirms. A retry after an election can add more.
func (n *node) publishMany(queue string, count, size int) {
	body := []byte(strings.Repeat("m", size))
	n.retry(func(ch *amqp.Channel) (err error) {
		for err == nil && count > 0 {
			if err = publish(ch, queue, body); err == nil {
				count--
			}
		}
		return err
	})
}

// own returns the node's entry in its own status.
func (n *node) own() status.Node {
	nodes := n.status().Nodes
	if i := slices.IndexFunc(nodes, func(x status.Node) bool { return x.Name == n.name }); i >= 0 {
		return nodes[i]
	}
	return status.Node{}
}

func zeroBlock(name string) error {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, 4096), 64<<10)
	return errors.Join(err, f.Close())
}

// One follower has missed messages, and the other one's copy of them is damaged. Together they must
// not elect a leader, which would delete the messages on the intact node too.
func TestDamagedNodeDoesNotVote(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		files  string
		damage func(name string) error
	}{
		"zeroed block":  {"wal/*.wal", zeroBlock},
		"shortened log": {"wal/*.wal", func(name string) error { return os.Truncate(name, 64<<10) }},
		"missing state": {"state", os.Remove},
	} {
		damage := func(n *node) {
			files := n.files(c.files)
			must.Succeed(n.c.t, c.damage(files[len(files)-1]))
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkDamagedNode(t, damage)
		})
	}
}

func checkDamagedNode(t *testing.T, damage func(*node)) {
	c := newCluster(t, quickElections).start()
	nodes := c.healthy()
	intact, damaged, behind := nodes[0], nodes[1], nodes[2]
	intact.declare("q", false, quorumQueue)
	intact.publishMany("q", 10, 1000)
	c.await("the follower has the users", func() bool { return len(damaged.files("files/*-definitions.json")) > 0 })
	behind.stop()
	intact.publishMany("q", 30, 10_000)
	intact.kill()
	damaged.kill()
	damage(damaged)
	if r := brokertest.Run(t, "", nil, "doctor", "--data", damaged.data); r.Code != 1 || !strings.Contains(r.Stdout, "DAMAGE the Raft") {
		t.Fatalf("doctor: %+v", r)
	}

	damaged.start()
	behind.start()
	damaged.logs("may have lost Raft log entries")
	damaged.logs("must readmit it")
	c.await("the other node reports the damage", func() bool {
		return slices.ContainsFunc(behind.status().Nodes, func(x status.Node) bool { return x.Recovering && x.LogDamage != "" })
	})
	if s := behind.status(); s.Leader != "" {
		t.Fatalf("%s was elected", s.Leader)
	}

	intact.start()
	c.healthy()
	c.await("the health report names the node", func() bool {
		var report struct{ Findings []struct{ Code, Name string } }
		intact.api("GET", "/health/report", "", &report)
		return slices.Contains(report.Findings, struct{ Code, Name string }{"cluster-node-recovered", status.NodePrefix + damaged.name})
	})
	intact.kill()
	if got := damaged.length("q"); got < 40 {
		t.Errorf("%d of 40 messages are left", got)
	}
	damaged.stop()
	c.firemq("doctor", "--data", damaged.data)
}

func TestNodeRestoredFromACopyRejoins(t *testing.T) {
	t.Parallel()
	c := newCluster(t).start()
	nodes := c.healthy()
	n, old := nodes[1], t.TempDir()
	n.stop()
	os.Remove(filepath.Join(n.data, "raft", "reserve"))
	must.Succeed(t, os.CopyFS(old, os.DirFS(n.data)))
	n.start()
	nodes[2].stop() // so that n stores the message
	check := nodes[0].store("q", 100)
	n.kill()
	nodes[2].start()
	n.data = old
	n.start()
	n.exits(1, "never restore a node from a copy")
	n.start()
	n.logs("may have lost Raft log entries")
	c.healthy()
	check(n)
}

func TestDamagedNodeWithoutPeersExitsUnlessNothingIsLost(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections)
	c.nodes = c.nodes[:1]
	n := c.start().nodes[0]
	check := n.store("q", 200_000)
	n.kill()
	must.Succeed(t, zeroBlock(slices.Max(n.files("wal/*.wal")))) // the journal has these bytes too
	n.start()
	n.logs("nothing is lost")
	check(n)
	n.kill()
	overwrite(t, slices.Max(n.files("wal/*.wal")), 20)
	before := listing(n.data)
	n.start()
	n.exits(1, "firemq cluster recover")
	if listing(n.data) != before {
		t.Error("the data directory changed")
	}
}
