//go:build linux

package cluster

import (
	"context"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// One node misses 500 messages, and another one is restored from a copy that predates them. These two
// form a majority, in a term that may have had another leader before.
func TestDivergedNodeIsNoCopy(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(*node){
		"longer log":    func(*node) {},
		"shorter log":   func(n *node) { n.publishMany("new", 600, 100) },
		"compacted log": func(n *node) { n.publishMany("new", 10, 4<<20) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkDivergedNode(t, meanwhile)
		})
	}
}

func checkDivergedNode(t *testing.T, meanwhile func(*node)) {
	c := newCluster(t, quickElections).start()
	nodes := c.healthy()
	ahead, behind, restored := nodes[0], nodes[1], nodes[2]
	ahead.declare("lost", false, quorumQueue)
	behind.stop()
	restored.stop()
	old := t.TempDir()
	os.Remove(filepath.Join(restored.data, "raft", "reserve")) // it is large
	must.Succeed(t, os.CopyFS(old, os.DirFS(restored.data)))
	restored.start()
	ahead.publishMany("lost", 500, 100)
	ahead.kill()
	restored.kill()

	restored.data = old
	behind.start()
	restored.start()
	behind.declare("new", false, quorumQueue)
	meanwhile(behind)
	ahead.start()
	c.await("the status shows the divergence", func() bool {
		return slices.ContainsFunc(behind.status().Nodes, func(x status.Node) bool { return x.Name == ahead.name && x.Diverged })
	})
	behind.awaitFinding("cluster-node-diverged", api.Critical, ahead)
	if out := behind.run("cluster", "status"); !strings.Contains(out, "diverged: ") || !strings.Contains(out, "2 of 3 reachable") {
		t.Errorf("cluster status prints:\n%s", out)
	}
	c.await("the diverged node blames only itself", func() bool {
		return !slices.ContainsFunc(ahead.status().Nodes, func(x status.Node) bool { return x.Diverged != (x.Name == ahead.name) })
	})

	// With the third node down, the leader must step down without a confirm.
	leader, follower := behind, restored
	if behind.status().Leader == restored.name {
		leader, follower = restored, behind
	}
	client := leader.connect()
	follower.kill()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	defer context.AfterFunc(ctx, func() { client.conn.Close() })()
	if err := publish(client.Channel, "new", []byte("one copy")); err == nil {
		t.Error("a message was confirmed with only the leader's copy")
	}
	c.await("the leader steps down", func() bool { return leader.status().Leader == "" })
	follower.start()

	// The messages are still in the diverged directory, and the node rejoins with an empty one.
	ahead.kill()
	if strings.Contains(ahead.output(), "receiving snapshot") {
		t.Error("the diverged node fetched a snapshot")
	}
	c.firemq("cluster", "recover", "--data", ahead.data)
	standalone, err := url.Parse(brokertest.Start(t, brokertest.Options{Data: ahead.data}).AMQPURL)
	must.Succeed(t, err)
	must.Succeed(t, withChannel(t.Context(), "amqp://app:app@"+standalone.Host, func(ch *amqp.Channel) error {
		q, err := ch.QueueDeclarePassive("lost", true, false, false, false, nil)
		if q.Messages < 500 {
			t.Errorf("the diverged node has kept %d of 500 messages", q.Messages)
		}
		return err
	}))
	ahead.data = t.TempDir()
	ahead.start()
	c.healthy()
}
