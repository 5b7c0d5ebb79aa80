//go:build linux

package cluster

import (
	"bufio"
	"errors"
	"maps"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/procstat"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var standalone = []string{"--cluster-listen=off", "--cluster-peers=", "--cluster-secret-file="}

// newSingle prepares a standalone broker.
func newSingle(t testing.TB) *cluster {
	c := newCluster(t, standalone...)
	c.nodes = c.nodes[:1]
	return c
}

// The download stalls while the broker consumes, compacts and checkpoints, which would otherwise
// reuse the backup's segments.
func TestBackupUnderLoad(t *testing.T) {
	tier.Load(t)
	t.Parallel()
	for name, create := range map[string]func(testing.TB) *cluster{
		"standalone": newSingle, "follower": func(t testing.TB) *cluster { return newCluster(t) },
	} {
		t.Run(name, func(t *testing.T) {
			c := create(t).start()
			n, h := c.healthy()[len(c.nodes)-1], c.record()
			checks := []func(*node){n.store("first", 20<<20), n.store("second", 20<<20)}
			h.mu.Lock()
			confirmed := maps.Clone(h.confirmed)
			h.mu.Unlock()

			backup := n.command(brokertest.Binary(t), "ctl", "backup", "-", "--data", n.data)
			backup.Stderr = t.Output()
			pipe, _ := backup.StdoutPipe()
			must.Succeed(t, backup.Start())
			archive := bufio.NewReader(pipe)
			archive.Peek(1)
			for _, queue := range []string{"first", "second", "first"} {
				n.api("DELETE", "/queues/%2F/"+queue, "", nil)
				n.store(queue, 17<<20)
			}

			restored := newSingle(t)
			target := restored.nodes[0]
			restore := n.command(brokertest.Binary(t), "restore", "-", "--data", target.data)
			restore.Stdin, restore.Stderr = archive, t.Output()
			must.Succeed(t, errors.Join(restore.Run(), backup.Wait()))
			h.stop()
			restored.start()
			for _, check := range checks {
				check(target)
			}
			log := h.browse(target, "log")
			consumed := slices.DeleteFunc(h.consumed, func(d delivery) bool {
				return !slices.ContainsFunc(log, func(stored delivery) bool { return stored.messageID == d.messageID })
			})
			must.Succeed(t, checkHistory(h.sent, confirmed, log, append(consumed, h.browse(target, "work")...)))
		})
	}
}

// BenchmarkBackupMemory compares the peak memory of a 100 MB backup with that of a 1 GB backup.
func BenchmarkBackupMemory(b *testing.B) {
	var broker, client [2]float64
	for i, count := range []int{1_000, 10_000} {
		c := newSingle(b).start()
		n := c.nodes[0]
		n.fill(count, 100_000)
		n.stop()
		c.start()
		must.Succeed(b, procstat.ResetPeak(n.process.Pid()))
		began, cmd := time.Now(), n.command(brokertest.Binary(b), "ctl", "backup", n.data+".tar", "--data", n.data)
		must.Succeed(b, cmd.Run())
		b.ReportMetric(float64(count)/10/time.Since(began).Seconds(), "MB/s")
		broker[i], client[i] = n.peakMemory(), float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)
	}
	b.ReportMetric(broker[1]/broker[0], "broker-ratio")
	b.ReportMetric(client[1]/client[0], "ctl-ratio")
	b.ReportMetric(broker[1]/(1<<20), "broker-MiB")
}
