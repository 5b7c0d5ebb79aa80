package bucket_test

import (
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestClusterLosesAllDisks(t *testing.T) {
	t.Parallel()
	_, store := listen(t)
	cluster := brokertest.StartCluster(t, backedUp(t, store, "100ms"))
	for range 2 {
		leader := cluster.Leader(t)
		newPublisher(t, leader).killUnderLoad(t, leader)
		cluster.Leader(t)
		leader.Start(t)
	}
	leader := cluster.Leader(t)
	p := newPublisher(t, leader)
	saved := p.killUnderLoad(t, leader)
	for _, node := range cluster {
		node.Kill()
		must.Succeed(t, os.RemoveAll(node.Options.Data))
	}

	data := cluster[0].Options.Data
	firemq(t, store, "restore", store.URL, "--data", data, "--take-over")
	firemq(t, store, "cluster", "init", "--data", data)
	cluster.Start(t)
	leader = cluster.Leader(t)
	p = newPublisher(t, leader)
	if p.count() < saved {
		t.Fatalf("the restore has %d messages, want at least %d", p.count(), saved)
	}
	// The ownership must also reach the nodes that were not restored.
	p.killUnderLoad(t, leader)
	syncPoint(t, cluster.Leader(t))
	wantMessages(t, drill(t, store), 0, p.count(), p.count()+batch)
	firemq(t, store, "bucket", "verify", store.URL)
}

func TestHungStoreAcrossRestart(t *testing.T) {
	t.Parallel()
	server, store := listen(t)
	b := brokertest.Start(t, backedUp(t, store, "100ms"))
	syncPoint(t, b)
	server.SetFault(buckettest.Hang)
	for _, stop := range []func(){func() { b.Stop(t) }, b.Kill} {
		publishWhileHung(t, server, b)
		stop()
		wantNoTimeout(t, b)
		b.Start(t)
	}
	publishWhileHung(t, server, b)
	server.SetFault(buckettest.Healthy)
	syncPoint(t, b)
	wantMessages(t, drill(t, store), 0, 900, 900)
	firemq(t, store, "bucket", "verify", store.URL)
}

func TestHungStoreAcrossFailover(t *testing.T) {
	t.Parallel()
	server, store := listen(t)
	cluster := brokertest.StartCluster(t, backedUp(t, store, "100ms"))
	first := cluster.Leader(t)
	syncPoint(t, first)
	server.SetFault(buckettest.Hang)
	publishWhileHung(t, server, first)
	first.Stop(t)
	wantNoTimeout(t, first)
	first.Start(t)

	second := cluster.Leader(t)
	publishWhileHung(t, server, second)
	second.Kill()

	third := cluster.Leader(t)
	publishWhileHung(t, server, third)
	server.SetFault(buckettest.Healthy)
	syncPoint(t, third)
	wantMessages(t, drill(t, store), 0, 900, 900)
	firemq(t, store, "bucket", "verify", store.URL)
}

// publishWhileHung commits 300 messages.
func publishWhileHung(t *testing.T, server *buckettest.Server, b *brokertest.Broker) {
	t.Helper()
	p := newPublisher(t, b)
	must.Succeed(t, p.publish(100))
	must.Eventually(t, "a request hangs", func() bool { return server.Stats().Failures > 0 })
	must.Succeed(t, p.publish(200))
	wantNoTimeout(t, b)
}

// wantNoTimeout shows that b has not waited for the hung store, because only a timeout ends such a wait.
func wantNoTimeout(t *testing.T, b *brokertest.Broker) {
	t.Helper()
	if strings.Contains(b.Output(), "no progress for") {
		t.Fatalf("the broker continued only after a timeout:\n%s", b.Output())
	}
}
