//go:build linux

package cluster

import (
	"flag"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var (
	backlog     = flag.Int("backlog", 10_000_000, "messages queued in BenchmarkFailover")
	catchUpSize = flag.Int("catch-up", 5e9, "journal bytes to copy in BenchmarkCatchUp")
)

func (n *node) load(args ...string) *exec.Cmd {
	return n.command(append([]string{brokertest.Binary(n.c.t), "bench", "--url", n.url(), "--persistent", "--quiet", "--duration=1h"}, args...)...)
}

// fill queues messages, and returns a check that a node still has them all.
func (n *node) fill(count, size int) (check func(*node)) {
	out, err := n.load("--consumers=0", "--keep", "--queue-name=backlog", fmt.Sprint("--count=", count), fmt.Sprint("--size=", size)).CombinedOutput()
	if err != nil {
		n.c.t.Fatalf("%v: %s", err, out)
	}
	return func(from *node) {
		var queue struct{ Messages int }
		if from.api("GET", "/queues/%2F/backlog", "", &queue); queue.Messages != count {
			n.c.t.Errorf("%d of %d messages are queued", queue.Messages, count)
		}
	}
}

// awaitConfiguredTimeout waits until the nodes have the election timeout of quickElections again. They
// lengthen it after a leader was paused, so a second pause soon afterwards takes longer by design.
func (c *cluster) awaitConfiguredTimeout() {
	for _, n := range c.healthy() {
		must.Within(c.t, 5*time.Minute, "the election timeout is 500 ms", func() bool {
			return n.status().ElectionTimeoutMillis == 500
		})
	}
}

// BenchmarkFailover reports the longest time without a confirm, over three separate faults of each kind.
func BenchmarkFailover(b *testing.B) {
	c := newCluster(b, quickElections).start()
	leader := c.healthy()[0]
	checkLarge, checkBacklog, h := leader.store("huge", 128<<20), leader.fill(*backlog, 256), c.record()
	for name, inject := range processFaults {
		for range 3 {
			c.awaitConfiguredTimeout()
			heal := inject(c.healthy())
			h.progress()
			heal()
		}
		h.mu.Lock()
		b.ReportMetric(h.longestGap.Seconds(), name+"-gap-s")
		if h.longestGap > 3*time.Second {
			b.Errorf("%s: no confirm for %v", name, h.longestGap)
		}
		h.longestGap = 0
		h.mu.Unlock()
	}
	follower := c.healthy()[1]
	h.verify(follower)
	checkBacklog(follower)
	checkLarge(follower)
}

func (n *node) peakMemory() (bytes float64) {
	bytes = float64(n.process.PeakResident(n.c.t))
	n.c.t.Logf("node %s: peak resident memory %.0f MiB", n.name, bytes/(1<<20))
	return bytes
}

// BenchmarkCatchUp refills a wiped node while the leader compacts, and kills each side once.
func BenchmarkCatchUp(b *testing.B) {
	const limit, size = 256 << 20, 16 << 10
	c := newCluster(b, fmt.Sprint("--memory-limit=", limit)).start()
	nodes := c.healthy()
	behind, h, queued := nodes[2], c.record(), *catchUpSize*52/100
	patience = 10 * time.Minute
	behind.wipe()
	// Consuming as much as is queued makes half of the journal waste, which starts compaction.
	check := nodes[0].fill(queued/size, size)
	churn := func(bytes int, rate string) *exec.Cmd {
		return nodes[0].load(fmt.Sprint("--size=", size), fmt.Sprint("--count=", bytes/size), "--rate="+rate)
	}
	oldest := nodes[0].files("files/*.seg")[0]
	must.Succeed(b, churn(*catchUpSize-queued, "0").Run())
	load, peak := churn(*catchUpSize, "3000"), 0.0
	must.Succeed(b, load.Start())
	defer func() { load.Process.Kill(); load.Wait() }()
	b.ResetTimer()
	behind.start()
	for _, victim := range []*node{behind, nodes[0]} {
		c.await("the transfer is under way", func() bool { return behind.status().CatchUpBytes > uint64(*catchUpSize/4) })
		peak = max(peak, victim.peakMemory())
		victim.kill()
		victim.start()
	}
	for _, n := range c.healthy() {
		peak = max(peak, n.peakMemory())
	}
	b.StopTimer()
	if b.ReportMetric(peak/limit, "peak/limit"); peak > limit {
		b.Errorf("peak resident memory: %.0f MiB", peak/(1<<20))
	}
	c.promote(behind)
	h.verify(behind)
	check(behind)
	c.await("compaction has freed the oldest segment", func() bool { return nodes[0].files("files/*.seg")[0] != oldest })
}
