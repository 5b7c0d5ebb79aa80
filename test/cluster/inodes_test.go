//go:build linux

package cluster

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// setFreeInodes changes the limit of the node's tmpfs.
func (n *node) setFreeInodes(free uint64) {
	n.c.await("the inodes of "+n.name+" are limited", func() bool { // fails if the node creates a file meanwhile
		var fs syscall.Statfs_t
		must.Succeed(n.c.t, syscall.Statfs(n.data, &fs))
		return syscall.Mount("none", n.data, "tmpfs", syscall.MS_REMOUNT, fmt.Sprint("nr_inodes=", fs.Files-fs.Ffree+free)) == nil
	})
}

// awaitInodeAlarm waits until the health report explains the disk alarm with the inodes.
func (n *node) awaitInodeAlarm() {
	n.c.awaitRunning("the health report names the inodes", func() bool {
		var report api.Report
		n.api("GET", "/health/report", "", &report)
		for _, f := range report.Findings {
			if strings.HasSuffix(f.Code, "disk-alarm") && strings.Contains(f.Cause, "free inode") {
				return true
			}
		}
		return false
	})
}

// Each message needs a file, so the inodes run out between two samples of the alarm.
func TestStreamThatTakesAllInodesIsBlockedAsRoot(t *testing.T) {
	forClusterAndStandalone(t, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		check := n.store("kept", 100)
		n.declare("s", false, amqp.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 100_000})
		for _, n := range c.nodes {
			n.setFreeInodes(330)
		}
		client := n.connect()
		blocked := client.conn.NotifyBlocked(make(chan amqp.Blocking, 16))
		var confirmed atomic.Int64
		publishing, stop := context.WithCancel(t.Context())
		defer stop()
		failed := make(chan error, 1)
		go func() {
			var err error
			for err == nil && publishing.Err() == nil {
				err = publish(client.Channel, "s", make([]byte, 100_000))
				if err == nil {
					confirmed.Add(1)
				}
			}
			failed <- err
		}()
		c.await("the publisher is blocked", func() bool { return len(blocked) > 0 || len(failed) > 0 })
		if len(failed) > 0 {
			t.Fatalf("message %d failed before an alarm: %v", confirmed.Load()+1, <-failed)
		}
		n.awaitInodeAlarm()
		if c.logged("stalled")+c.logged("the disk is full") > 0 {
			t.Error("a write failed")
		}

		stop()
		for _, n := range c.nodes {
			n.kill()
		}
		<-failed
		c.start()
		n.expectMessages("s", int(confirmed.Load()))
		c.awaitRunning("the stream is deleted", func() bool { return n.api("DELETE", "/queues/%2F/s", "", nil) == 404 })
		n.store("next", 100)(n)
		check(n)
	})
}

// Another program takes the last inode of every node.
func TestFailoverWithoutFreeInodesAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	c := newCluster(t).mountDisks(1000).start()
	nodes := c.healthy()
	nodes[0].store("q", 100)
	for _, n := range nodes {
		n.setFreeInodes(0)
	}
	nodes[0].awaitInodeAlarm()
	nodes[0].kill()
	nodes[1].checkOperable("q")
}
