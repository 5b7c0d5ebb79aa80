//go:build linux

package cluster

import (
	"fmt"
	"os"
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/test/internal/must"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// TestRollingUpgrade needs the binary of the previous release; see "make cluster-upgrade".
func TestRollingUpgrade(t *testing.T) {
	previous := os.Getenv("FIREMQ_PREVIOUS_BIN")
	if previous == "" {
		t.Skip("FIREMQ_PREVIOUS_BIN is not set; run make cluster-upgrade")
	}
	c := newCluster(t, quickElections)
	for _, n := range c.nodes {
		n.binary = previous
		n.listenForAll()
	}
	c.start()
	c.awaitVersion(3)
	routed := c.newStreamHistory("routed", 0)
	c.nodes[0].declare("native", false, streamQueue)
	h := c.record()
	h.run(c.nodes, routed.follow)
	ledger, retained := rawstream.Ledger{Stream: "native"}, []string{}
	h.repeat(c.nodes, func(n *node) {
		goal := ledger.Confirmed + 40
		ledger.Append(rawstream.Dial(n.address(n.stream), "app"), func() bool { return ledger.Confirmed < goal })
	})
	h.repeat(c.nodes, func(n *node) {
		if topic := fmt.Sprint("t/", len(retained)); n.retain(topic) == nil {
			retained = append(retained, topic)
		}
	})
	restart := func(n *node, binary string) {
		h.progress()
		n.stop()
		n.binary = binary
		n.start()
		c.healthy()
	}

	last := c.nodes[2]
	for _, n := range c.nodes[:2] {
		restart(n, "")
		for _, leader := range []*node{last, n, last, n} {
			c.promote(leader)
			h.progress()
		}
		restart(n, "") // a handover from the new release
		c.awaitVersion(3)
	}
	c.promote(last)
	restart(last, "") // a handover from the previous release
	c.awaitVersion(5)
	h.progress()
	c.healthy()[0].kill()
	h.progress()
	for _, n := range c.nodes {
		n.kill()
	}
	n := c.start().nodes[0]
	h.progress()

	h.verify(n)
	routed.verify(h, n)
	must.Succeed(t, ledger.Verify(rawstream.Dial(n.address(n.stream), "app")))
	must.Succeed(t, n.checkRetained(retained))
	t.Logf("%d native stream messages, %d retained messages", ledger.Confirmed, len(retained))
	if ledger.Confirmed == 0 || len(retained) == 0 {
		t.Error("a protocol made no progress")
	}
}

func (c *cluster) awaitVersion(version int) {
	c.t.Helper()
	c.await(fmt.Sprint("the cluster version is ", version), func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *node) bool { return n.status().Version != version })
	})
}

// The archive was written by "firemq ctl backup" of the previous release, through a cluster node.
func TestBackupOfThePreviousReleaseIsRestored(t *testing.T) {
	t.Parallel()
	c := newSingle(t)
	n := c.nodes[0]
	n.listenForAll()
	shell(t, "zcat testdata/backup-format4.tar.gz >$1", n.data+".tar")
	c.firemq("restore", n.data+".tar", "--data", n.data)
	c.firemq("doctor", "--data", n.data)
	c.start()
	for _, queue := range []string{"classic", "quorum", "stream"} {
		n.retry(func(ch *amqp.Channel) error {
			var args amqp.Table
			if queue == "stream" {
				args = amqp.Table{"x-stream-offset": "first"}
			}
			if got := n.length(queue); got != 100 {
				t.Fatalf("queue %s has %d messages", queue, got)
			}
			ch.Qos(100, 0, false)
			deliveries, err := ch.Consume(queue, "", false, false, false, false, args)
			for i := 0; i < 100 && err == nil; i++ {
				if got, want := string((<-deliveries).Body), fmt.Sprint("message ", i); got != want {
					t.Fatalf("queue %s has %q in place of %q", queue, got, want)
				}
			}
			return err
		})
	}
	ledger := rawstream.Ledger{Stream: "native", Confirmed: 100, Offset: 100}
	must.Succeed(t, ledger.Verify(rawstream.Dial(n.address(n.stream), "app")))
	must.Succeed(t, n.checkRetained([]string{"kept"}))
}
