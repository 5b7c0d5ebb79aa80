//go:build unix

package bucket_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	backupComplete   = "the backup is complete"
	backupIncomplete = "no final restore point was written"
)

func stopTogether(t *testing.T, nodes ...*brokertest.Broker) {
	t.Helper()
	for _, node := range nodes {
		must.Succeed(t, node.Signal(syscall.SIGTERM))
	}
	awaitExit(t, nodes...)
}

func awaitExit(t *testing.T, nodes ...*brokertest.Broker) {
	t.Helper()
	for _, node := range nodes {
		if code := node.Wait(t); code != 0 {
			t.Fatalf("node %s exited with %d:\n%s", node.Name, code, node.Output())
		}
	}
}

func wantLog(t *testing.T, want, unwanted string, nodes ...*brokertest.Broker) {
	t.Helper()
	var log strings.Builder
	for _, node := range nodes {
		log.WriteString(node.Output())
	}
	if !strings.Contains(log.String(), want) || strings.Contains(log.String(), unwanted) {
		t.Errorf("want %q and not %q in:\n%s", want, unwanted, &log)
	}
}

func TestClusterStopCompletesBackup(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*testing.T, brokertest.Cluster){
		"together": func(t *testing.T, c brokertest.Cluster) { stopTogether(t, c...) },
		"followers first": func(t *testing.T, c brokertest.Cluster) {
			for _, node := range append(c.Followers(t), c.Leader(t)) {
				node.Stop(t)
			}
		},
		"leaders first": func(t *testing.T, c brokertest.Cluster) {
			c.Leader(t).Stop(t)
			last := c.Followers(t)[0]
			c.Leader(t).Stop(t)
			last.Stop(t)
			wantLog(t, backupComplete, backupIncomplete, last)
		},
		"during a handover": func(t *testing.T, c brokertest.Cluster) {
			leader := c.Leader(t)
			must.Succeed(t, leader.Signal(syscall.SIGTERM))
			must.Eventually(t, "the handover begins", func() bool { return strings.Contains(leader.Output(), "handing over") })
			stopTogether(t, c.Without(leader)...)
			awaitExit(t, leader)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, store := listen(t)
			o := backedUp(t, store, "1h")
			o.Flags = append(o.Flags, "--shutdown-timeout", "30s") // for a busy machine
			cluster := brokertest.StartCluster(t, o)
			leader := cluster.Leader(t)
			p := newPublisher(t, leader)
			must.Succeed(t, p.publish(50))
			syncPoint(t, leader)
			must.Succeed(t, p.publish(40))
			closed := make(chan error, 1)
			go func() { closed <- p.publish(1 << 30) }()
			stop(t, cluster)
			must.Receive(t, closed)
			wantLog(t, backupComplete, backupIncomplete, cluster...)
			wantMessages(t, drill(t, store), 0, p.count(), p.count()+batch)
		})
	}
}

// The outcome of a final point must neither keep the cluster down nor vouch for later messages.
func TestClusterContinuesAfterFinalPoint(t *testing.T) {
	t.Parallel()
	_, store := listen(t)
	cluster := brokertest.StartCluster(t, backedUp(t, store, "1h"))
	followers := cluster.Followers(t)
	survivor := cluster.Leader(t)
	stopTogether(t, followers...)
	followers[0].Start(t)
	syncPoint(t, cluster.Leader(t))
	must.Succeed(t, newPublisher(t, survivor).publish(batch))
	followers[0].Kill()
	survivor.Stop(t)
	wantLog(t, backupIncomplete, backupComplete, survivor)
}

func TestClusterStopsWithHungStore(t *testing.T) {
	t.Parallel()
	server, store := listen(t)
	cluster := brokertest.StartCluster(t, backedUp(t, store, "1h"))
	first := cluster.Leader(t)
	syncPoint(t, first)
	server.SetFault(buckettest.Hang)
	must.Succeed(t, newPublisher(t, first).publish(batch))
	first.Stop(t)
	wantLog(t, "handing over", "final restore point", first)

	second := cluster.Leader(t)
	stopTogether(t, cluster.Without(first)...)
	wantNoTimeout(t, second)
	for _, node := range cluster.Without(first) {
		wantLog(t, backupIncomplete, backupComplete, node)
	}
}
