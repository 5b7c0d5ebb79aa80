//go:build linux

package cluster

import (
	"fmt"
	"os"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// storedBytes returns the size of the node's replicated files.
func (n *node) storedBytes() (total int64) {
	for _, name := range n.files("files/*") {
		if info, err := os.Stat(name); err == nil {
			total += info.Size()
		}
	}
	return total
}

// largestFile returns the largest of the node's replicated files.
func (n *node) largestFile() (largest os.FileInfo) {
	for _, name := range n.files("files/*") {
		if info, err := os.Stat(name); err == nil && (largest == nil || info.Size() > largest.Size()) {
			largest = info
		}
	}
	return largest
}

// The leader dies within a write to a segment that is larger than the free space.
func TestFailoverCopiesNoSegmentAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	c := newCluster(t, "--disk-free-limit=10MB").mountDisks(1000)
	limits := c.throttleInput()
	nodes := c.start().healthy()
	leader, survivor := nodes[0], nodes[1]
	leader.declare("s", false, amqp.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 500_000_000})
	leader.publishMany("s", 80, 4<<20)
	c.await("the survivor has stored the stream", func() bool { return survivor.largestFile().Size() > 80*4<<20 })
	c.setFree(170)
	before, segment := survivor.storedBytes(), survivor.largestFile()
	for _, limit := range limits {
		limit.SetLimit(2 << 20)
	}
	go withChannel(t.Context(), leader.url(), func(ch *amqp.Channel) error { return publish(ch, "s", make([]byte, 8<<20)) })
	c.await("the write has begun", func() bool { return survivor.largestFile().Size() > segment.Size()+1<<20 })
	leader.kill()
	c.nodes = nodes[1:]
	c.awaitRunning("a new leader serves", func() bool { s := survivor.status(); return s.Serving && s.Leader != leader.name })
	survivor.publishMany("s", 1, 10)
	if got, grown := survivor.length("s"), survivor.storedBytes()-before; got != 81 || grown > 16<<20 {
		t.Errorf("the stream has %d messages, and the files grew by %d bytes", got, grown)
	}
	// Compaction of the Raft log can free enough space for a copy, so success alone does not rule one out.
	if !os.SameFile(segment, survivor.largestFile()) {
		t.Error("the segment was replaced by a copy")
	}
}

func TestCatchUpNeedsSpaceOnlyForCurrentDataAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	c := newCluster(t).mountDisks(1500).start()
	nodes := c.healthy()
	leader, behind := nodes[0], nodes[1]
	leader.declare("s", false, amqp.Table{"x-queue-type": "stream", "x-max-length-bytes": 300 << 20, "x-stream-max-segment-size-bytes": 16 << 20})
	leader.publishMany("s", 75, 4<<20)
	c.healthy()
	behind.stop()
	behind.setFree(100)
	leader.publishMany("s", 85, 4<<20)
	behind.start()
	c.awaitRunning("the node has caught up", func() bool { return behind.status().SnapshotsInstalled > 0 })
	c.healthy()
	behind.stop()
	c.firemq("doctor", "--data", behind.data)
	if c.logged("damaged file") > 0 {
		t.Error("outdated files were reported as damage")
	}
}

func TestNodeForgetsThatItsDiskWasFullAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	c := newCluster(t).mountDisks(1000).start()
	nodes := c.healthy()
	leader, follower := nodes[0], nodes[1]
	leader.declare("q", false, quorumQueue)
	for _, free := range []int{5, 5, 0} {
		follower.stop()
		follower.setFree(free)
		follower.start()
		c.awaitRunning("the node runs", func() bool { return follower.status().ID != "" })
	}
	c.awaitRunning("the node waits for space", func() bool {
		leader.api("PUT", "/queues/%2F/any", `{"durable": true}`, nil)
		leader.api("DELETE", "/queues/%2F/any", "", nil)
		return follower.own().DiskFull
	})
	follower.setFree(800)
	leader.publishMany("q", 20, 4<<20)
	c.awaitRunning("the node has all messages", func() bool { return follower.storedBytes() > 80<<20 })
	c.healthy()
}

// The node cannot store the log entry that removes the stream's files until it has removed them.
func TestDeletionFreesSpaceOnAFullNodeAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	c := newCluster(t).mountDisks(450).start() // too small for a reserve
	nodes := c.healthy()
	leader, full := nodes[0], nodes[1]
	leader.declare("s", false, streamQueue)
	leader.publishMany("s", 5, 4<<20)
	full.setFree(0)
	declared := 0
	c.awaitRunning("the node waits for space", func() bool {
		declared++
		leader.api("PUT", fmt.Sprint("/queues/%2F/q", declared), `{"durable": true}`, nil)
		return full.own().DiskFull
	})
	c.await("the stream is deleted", func() bool { return leader.api("DELETE", "/queues/%2F/s", "", nil) == 404 })
	c.awaitRunning("the node continues", func() bool { own := full.own(); return own.Reachable && !own.DiskFull && full.storedBytes() < 4<<20 })
}

// BenchmarkManyFiles converts a directory with 400,000 segments, copies it to two nodes, and recovers it.
func BenchmarkManyFiles(b *testing.B) {
	patience *= 15
	defer func() { patience /= 15 }()
	single := newSingle(b)
	n := single.start().nodes[0]
	for i := range 200 {
		n.declare(fmt.Sprint("s", i), true, amqp.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 100})
	}
	n.retry(func(ch *amqp.Channel) (err error) {
		for i := 0; i < 2000 && err == nil; i++ {
			err = ch.Confirm(false)
			confirm, _ := ch.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp.Publishing{Body: make([]byte, 100)})
			if !acknowledged(ch, confirm) {
				err = amqp.ErrClosed
			}
		}
		return err
	})
	n.stop()
	c := newCluster(b, quickElections)
	c.nodes[0].data = n.data
	c.firemq("cluster", "init", "--data", n.data)
	b.ReportMetric(float64(len(c.nodes[0].files("files/*"))), "files")
	nodes := c.start().healthy()
	nodes[0].kill()
	if got := nodes[1].length("s7"); got != 2000 {
		b.Errorf("the stream has %d messages", got)
	}
	nodes[1].stop()
	c.firemq("cluster", "recover", "--data", nodes[1].data)
}
