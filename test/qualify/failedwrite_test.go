//go:build linux

package qualify

import (
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	markerParameter = "/api/global-parameters/failed-write"
	damagedLogLog   = "the Raft log is damaged"
)

func failWrite(c *campaign, n *node) func() { return failWritesOf(c, n) }

func failAllWrites(c *campaign, _ *node) func() { return failWritesOf(c, c.members...) }

// failWritesOf lets the device of each node fail one write. The nodes exit and start again without a
// reboot, so their page caches have a commit that their disks lack. The power fails only afterwards.
func failWritesOf(c *campaign, nodes ...*node) func() {
	devices := installFaultyDevices(c, nodes)
	// The first write with a new marker belongs to a commit, which the clients' messages share.
	marker := rand.Text()
	for i, n := range nodes {
		n.up = false
		devices[i].FailWrite(marker)
	}
	running := slices.Clone(nodes)
	c.await("each node has stopped after its disk error", func() error {
		running = slices.DeleteFunc(running, func(n *node) bool {
			if n.Running() {
				return false
			}
			n.Fails(c, *patience)
			n.start()
			return true
		})
		if len(running) == 0 {
			return nil
		}
		// Two copies keep one whole if the kernel splits the write between them.
		err := running[0].request("PUT", markerParameter, map[string]string{"value": marker + marker})
		return fmt.Errorf("%s is running after a request with the result %v", running[0].Name, err)
	})
	nodes[0].call("DELETE", markerParameter, nil) // a commit that follows the failed one

	return func() {
		damaged := watchLogs(damagedLogLog, nodes...)
		for _, n := range nodes {
			n.kill()
		}
		for i, n := range nodes {
			n.disk.CutPower(c)
			devices[i].Remove()
			n.start()
		}
		if damaged() {
			c.Fatal("a node has found damage on a healthy disk")
		}
	}
}

// installFaultyDevices restarts each node, and leaves the leadership where it was.
func installFaultyDevices(c *campaign, nodes []*node) (devices []*brokertest.FaultyDevice) {
	leader := c.healthy()
	for _, n := range nodes {
		n.stop()
		devices = append(devices, n.disk.UseFaultyDevice(c))
		n.start()
		c.healthy()
	}
	c.promote(leader)
	return devices
}
