//go:build linux

package cluster

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// The slow node is also the preferred leader, which must not bring the leadership back.
func TestInteropLeaderWithASlowDiskHandsOver(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "--cluster-preferred-leader=a")
	slow := c.nodes[0]
	c.slowDisk = slow.name
	slow.prefix = []string{
		must.Get(exec.LookPath("strace"))(t), "--follow-forks", "--seccomp-bpf", "--output=/dev/null",
		"--trace=fsync,fdatasync", "--inject=fsync,fdatasync:delay_exit=200ms",
	}
	c.start()
	c.await("the slow node leads", func() bool { return c.healthy()[0] == slow })
	starts := c.brokerStarts()
	h := c.record()
	c.await("another node leads", func() bool { return c.brokerStarts() > starts })
	leader := c.settledAfter(starts + 1)[0]
	slow.logs("the disk is much slower")
	leader.awaitFinding("cluster-node-disk-slow", "warning", slow)
	if out := leader.run("cluster", "status"); strings.Count(out, "disk slow") != 1 {
		t.Errorf("the status does not name one slow disk:\n%s", out)
	}
	leader.staysLeader()
	h.verify(leader)
}
