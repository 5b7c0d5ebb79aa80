//go:build linux

package cluster

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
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

// startOnOwnDisks starts a cluster in which each node has its own file system.
func startOnOwnDisks(t *testing.T) (*cluster, map[*node]*brokertest.Disk) {
	c := newCluster(t)
	disks := map[*node]*brokertest.Disk{}
	for _, n := range c.nodes {
		disks[n] = brokertest.NewDisk(t, 400)
		n.data = filepath.Join(disks[n].Dir, "data")
	}
	return c.start(), disks
}

// medianConfirm publishes 100 messages at a fixed rate, without waiting for their confirms.
func (n *node) medianConfirm() time.Duration {
	const messages = 100
	var latencies []time.Duration
	n.retry(func(ch *amqp.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		if _, err := ch.QueueDeclare("timed", true, false, false, false, nil); err != nil {
			return err
		}
		results := make(chan time.Duration, messages)
		ticker := time.NewTicker(20 * time.Millisecond)
		defer ticker.Stop()
		for range messages {
			<-ticker.C
			sent := time.Now()
			confirm, err := ch.PublishWithDeferredConfirm("", "timed", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent})
			if err != nil {
				return err
			}
			go func() {
				acknowledged(ch, confirm)
				results <- time.Since(sent)
			}()
		}
		latencies = nil
		for range messages {
			latencies = append(latencies, <-results)
		}
		if ch.IsClosed() {
			return amqp.ErrClosed
		}
		return nil
	})
	slices.Sort(latencies)
	return latencies[messages/2]
}

func TestLeaderWithAStallingDiskHandsOverAsRoot(t *testing.T) {
	testStallingDisks(t, 1)
}

func TestLeadershipMovesToTheOnlyDiskWithoutStallsAsRoot(t *testing.T) {
	testStallingDisks(t, 2)
}

// testStallingDisks stalls the disks of the first count nodes, beginning with the leader.
func testStallingDisks(t *testing.T, count int) {
	if !brokertest.Isolate(t) {
		return
	}
	c, disks := startOnOwnDisks(t)
	h := c.record()
	nodes := c.healthy()
	starts := c.brokerStarts()
	stalling := nodes[:count]
	for i, n := range stalling {
		disks[n].Stall(t, time.Duration(300+70*i)*time.Millisecond, 50*time.Millisecond)
	}
	began := time.Now()
	before := nodes[0].medianConfirm()
	c.await("another node leads", func() bool { return c.brokerStarts() > starts })
	took := time.Since(began)
	nodes[0].logs("handing over leadership")
	leader := c.settledAfter(starts + 1)[0]
	if slices.Contains(stalling, leader) {
		t.Fatalf("%s leads, although its disk stalls too", leader.name)
	}
	t.Logf("handover after %v; median confirm %v before, and %v after", took, before, leader.medianConfirm())
	for _, n := range stalling {
		n.logs("the disk is much slower")
		leader.awaitFinding("cluster-node-disk-slow", "warning", n)
	}
	if out := leader.run("cluster", "status"); strings.Count(out, "disk slow") != count {
		t.Errorf("the status does not name %d slow disks:\n%s", count, out)
	}
	leader.staysLeader()
	h.verify(leader)
}

func TestLeaderStaysIfAllDisksStallAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	c, disks := startOnOwnDisks(t)
	h := c.record()
	nodes := c.healthy()
	starts := c.brokerStarts()
	for i, n := range nodes { // the periods differ, so the stalls move in and out of phase
		disks[n].Stall(t, time.Duration(340-40*i)*time.Millisecond, 50*time.Millisecond)
	}
	// Time is the subject: a leader that stalls alone hands over in half of it.
	for began := time.Now(); time.Since(began) < time.Minute; {
		h.progress()
	}
	if got := c.brokerStarts(); got != starts {
		t.Errorf("a broker has started %d times, want %d", got, starts)
	}
	for _, n := range nodes {
		if strings.Contains(n.output(), "the disk is much slower") {
			t.Errorf("%s has reported its disk", n.name)
		}
	}
	h.verify(nodes[0])
}
