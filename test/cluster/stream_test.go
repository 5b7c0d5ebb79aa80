//go:build linux

package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// A stream passes through a backup, conversion to a cluster, failovers under load, local damage, a
// wiped node, a backup of the cluster, and conversion back.
func TestStreamSurvives(t *testing.T) {
	t.Parallel()
	ledger, port := rawstream.Ledger{Stream: "events"}, map[*node]int{}
	start := func(n *node, flags ...string) {
		port[n] = n.c.port()
		n.start(append(flags, "--stream", n.address(port[n]))...)
	}
	dial := func(n *node) *rawstream.Client { return rawstream.Dial(n.address(port[n]), "app") }
	// An election can end any connection on a busy machine, so both steps are retried.
	verify := func(n *node) {
		t.Helper()
		last := ""
		n.c.await("the stream is complete", func() bool {
			err := ledger.Verify(dial(n))
			if err != nil && err.Error() != last {
				last = err.Error()
				t.Log(last)
			}
			return err == nil
		})
	}
	write := func(n *node) {
		goal := ledger.Confirmed + 400
		n.c.await("confirms", func() bool { return ledger.Append(dial(n), func() bool { return ledger.Confirmed < goal }) == nil })
	}
	restore := func(from, to *node) {
		from.c.await("a backup", func() bool {
			return from.command(brokertest.Binary(t), "ctl", "backup", to.data+".tar", "--data", from.data).Run() == nil
		})
		to.c.firemq("restore", to.data+".tar", "--data", to.data, "--keep-offsets") // the ledger allows no gap
	}

	single := newSingle(t)
	start(single.nodes[0])
	single.healthy()[0].api("PUT", "/queues/%2F/events",
		`{"durable": true, "arguments": {"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 30000}}`, nil)
	write(single.nodes[0])
	c := newCluster(t, quickElections)
	restore(single.nodes[0], c.nodes[0])
	c.firemq("cluster", "init", "--data", c.nodes[0].data)
	for _, n := range c.nodes {
		start(n)
	}
	for round := range 3 {
		nodes, killed := c.healthy(), make(chan bool)
		write(nodes[1])
		relayed := dial(nodes[1])
		if got := relayed.Properties["advertised_port"]; relayed.Err == nil && got != fmt.Sprint(port[nodes[1]]) {
			t.Errorf("a follower advertises port %s", got)
		}
		time.AfterFunc(50*time.Millisecond, func() { nodes[0].kill(); close(killed) })
		ledger.Append(relayed, func() bool {
			select {
			case <-killed:
				return false
			default:
				return true
			}
		})
		<-killed
		verify(nodes[2])
		if round == 0 {
			nodes[0].wipe()
		}
		start(nodes[0])
	}
	nodes := c.healthy()
	leader, follower := nodes[0], nodes[1]
	overwrite(t, leader.files("files/*-0000000002-*.seg")[0], 5000)
	verify(leader)

	restored := newSingle(t).nodes[0]
	restore(leader, restored)
	start(restored)
	verify(restored)
	follower.stop()
	c.firemq("cluster", "recover", "--data", follower.data, "--keep-offsets")
	start(follower, standalone...)
	verify(follower)
}
