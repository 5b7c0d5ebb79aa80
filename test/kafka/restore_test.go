package kafka

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func restore(t *testing.T, archive string, to *brokertest.Broker) {
	result := brokertest.Run(t, archive, nil, "restore", "-", "--data", to.Options.Data)
	if result.Code != 0 {
		t.Fatalf("restore: %+v", result)
	}
}

// restoreBackup starts a broker from a new backup of another one.
func restoreBackup(t *testing.T, from *brokertest.Broker) *brokertest.Broker {
	restored := newNode(t)
	restore(t, from.API.Call(t, "POST", "/api/backup", ""), restored)
	restored.Start(t)
	return restored
}

// The producer has aborted the transaction since the backup. Its next commit must not revive it.
func TestRestoreAbortsOpenTransactions(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(1)
	s.produce(0, "before")
	x := s.transactor("open", 10*time.Minute)
	x.write(0, "open")
	s.produce(0, "after")
	archive := n.API.Call(t, "POST", "/api/backup", "")
	s.wantCode("abort in the original", x.end(false), nil)

	single := newNode(t)
	restore(t, archive, single)
	single.Start(t)
	cluster := brokertest.NewCluster(t, nodeOptions())
	restore(t, archive, cluster[0])
	s.equal("exit status of cluster init", brokertest.Run(t, "", nil, "cluster", "init", "--data", cluster[0].Options.Data).Code, 0)
	cluster.Start(t)
	for _, restored := range []*brokertest.Broker{cluster.Leader(t), single} {
		s.addr = restored.Addr("kafka")
		x.connect()
		s.wantCode("the old producer's commit", x.end(true), kerr.ProducerFenced)
		s.awaitCommitted(0, newScene(t, s.addr, s.name).endOffset(), "before after")
	}

	later := s.transactor("later", 10*time.Minute)
	later.write(0, "later")
	single.Crash(t)
	later.connect()
	s.wantCode("commit of a transaction from after the restore", later.end(true), nil)
}

func TestReplacedNodeLeadsACompactedTopic(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.Leader(t)
	s := newScene(t, leader.Addr("kafka"), "table")
	s.declareCompacted(leader.API)
	s.startCompaction(leader.API)
	s.produceBatch(kgo.NoCompression(), kgo.KeyStringRecord("a", "a1"), kgo.KeyStringRecord("b", "b1"), kgo.KeyStringRecord("a", "a2"))
	s.awaitCompacted(leader.API, 2, 3)

	replaced := c.Without(leader)[0]
	replaced.Kill()
	must.Succeed(t, os.RemoveAll(replaced.Options.Data))
	replaced.Start(t)
	name := 'a' + slices.Index(c, replaced)
	c.Leader(t).API.Call(t, "POST", "/api/cluster/transfer", fmt.Sprintf(`{"node": "%c"}`, name))
	s.await("the replaced node leads", true, func() any { return c.Leader(t) == replaced })

	s.addr = replaced.Addr("kafka")
	s.equal("values", values(s.read(0, 0, 2)), "b1 a2")
	s.produceBatch(kgo.NoCompression(), kgo.KeyStringRecord("b", "b2"))
	s.awaitCompacted(replaced.API, 2, 4)
	s.equal("values after its own pass", values(s.read(0, 0, 2)), "a2 b2")
}

// The group's offset is a live record in the journal segment that has the superseded value.
func TestBackupOmitsCompactedRecords(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *brokertest.Broker{
		"node":    func(t *testing.T) *brokertest.Broker { return startFireMQ(t) },
		"cluster": func(t *testing.T) *brokertest.Broker { return startCluster(t).Leader(t) },
	} {
		t.Run(name, func(t *testing.T) {
			n := start(t)
			s := newScene(t, n.Addr("kafka"), "table")
			s.declareCompacted(n.API)
			s.startCompaction(n.API)
			s.produceBatch(kgo.NoCompression(), kgo.KeyStringRecord("k", "superseded"), kgo.KeyStringRecord("k", "current"))
			s.commit(1)
			s.awaitCompacted(n.API, 1, 2)
			s.equal("the backup has the old value", strings.Contains(n.API.Call(t, "POST", "/api/backup", ""), "superseded"), false)

			s = newScene(t, restoreBackup(t, n).Addr("kafka"), s.name)
			s.equal("restored values and offsets", []any{values(s.read(0, 0, 1)), s.committed(s.name)}, "[current map[0:1]]")
		})
	}
}
