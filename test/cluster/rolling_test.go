//go:build linux

package cluster

import (
	"slices"
	"testing"
)

func TestRollingRestartMovesLeadershipOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t).start()
	for _, drain := range []bool{false, true} {
		c.nodes[1].takeLead()
		starts := c.brokerStarts()
		for _, n := range slices.Backward(c.nodes) { // as a StatefulSet does
			if drain {
				n.run("rabbitmq-upgrade", "drain")
			}
			n.stop()
			n.start()
			c.healthy()
		}
		c.settledAfter(starts + 1)
	}
}
