//go:build linux

package cluster

import (
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func (n *node) trashed(queue string) (messages int) {
	var trash struct{ Entries []struct{ Messages int } }
	n.api("GET", "/trash/%2F?source="+queue, "", &trash)
	for _, e := range trash.Entries {
		messages += e.Messages
	}
	return messages
}

// fillTrash purges more messages of 1 MiB than the trash can keep.
func (c *cluster) fillTrash(mib int) {
	n := c.nodes[0]
	n.declare("trashed", false, nil)
	n.publishMany("trashed", mib+10, 1<<20)
	n.api("DELETE", "/queues/%2F/trashed/contents", "", nil)
	c.await("the trash is full", func() bool {
		kept := n.trashed("trashed")
		return kept > mib*9/10 && kept <= mib
	})
}

// The new messages fit only into the space of the trash. In a cluster, only a follower lacks space.
func TestTrashGivesWayBeforeTheAlarmAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	check := func(t *testing.T, c *cluster, leader, fullest *node, headroom int) {
		c.fillTrash(400)
		fullest.setFree(600 + headroom)
		leader.declare("live", false, nil)
		leader.publishMany("live", 750, 1<<20)
		alarms := c.logged("disk alarm:") + c.logged("low on disk space")
		if kept := leader.trashed("trashed"); alarms > 0 || kept > 200 || leader.length("live") != 750 {
			t.Errorf("%d alarms; the trash has %d messages, and the queue %d", alarms, kept, leader.length("live"))
		}
	}
	t.Run("cluster", func(t *testing.T) {
		c := newCluster(t, "--trash-size=400MiB").mountDisks(2000).start()
		nodes := c.healthy()
		check(t, c, nodes[0], nodes[1], 128)
	})
	t.Run("standalone", func(t *testing.T) {
		c := newSingle(t).mountDisks(4000).start()
		check(t, c, c.nodes[0], c.nodes[0], 0)
	})
}

// Another program fills the disk at once, and only the trash can free space.
func TestTrashProlongsNoAlarmAsRoot(t *testing.T) {
	forClusterAndStandalone(t, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		n.declare("kept", false, nil)
		n.publishMany("kept", 5, 1<<20)
		c.fillTrash(150)
		if len(c.nodes) > 1 {
			c.setFree(128 + 8)
		} else {
			c.setFree(8)
		}
		c.await("the trash is empty", func() bool { return n.trashed("trashed") == 0 })
		n.store("next", 10<<20)(n)
		if got := n.length("kept"); got != 5 {
			t.Errorf("%d of 5 messages are left", got)
		}
	})
}
