//go:build linux

package qualify

import (
	"fmt"
	"runtime"

	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	// reservedFiles follows "File descriptors" in spec/limits.md, for a cluster node with a bucket and
	// eight listeners. The event loops and the campaign's HTTP clients add to it.
	reservedFiles = 53 + 8 + 8*3 + 80 + 46
	filesPerLoop  = 5
	httpClients   = 10

	// These follow "Disk budget" in docs/memory.md, and "Guarantees and limits" in docs/cluster.md.
	journalSlack = (160 + 96) << 20
	nodeDisk     = 400e6
)

// metric returns the value of a series that the node must have.
func (c *campaign) metric(n *node, series string) int {
	c.Helper()
	var values metrics
	c.await(n.Name+" reports its metrics", func() (err error) {
		values, err = n.metrics()
		return err
	})
	value, ok := values[series]
	if !ok {
		c.Fatalf("%s has no series %s", n.Name, series)
	}
	return int(value)
}

// countEvictions counts since the leader's start. It omits those at a queue's own bound, which need no
// shortage.
func (r *round) countEvictions() (evictions int) {
	leader := r.healthy()
	for _, cause := range []string{"size", "disk", "memory"} {
		evictions += r.metric(leader, fmt.Sprintf("firemq_trash_messages_removed_total{cause=%q}", cause))
	}
	return evictions
}

// checkBounds compares what each vhost stores, and what each process holds, with the manual's bounds.
func (r *round) checkBounds() {
	for _, t := range r.noisy {
		if stored, bound := t.storedBytes(), t.storageBound(); stored > bound {
			r.Errorf("bounds: the vhost %s stores %d bytes, and the manual allows %d", t.name, stored, bound)
		}
	}
	for _, n := range r.members {
		if used := r.metric(n, "firemq_memory_used_bytes"); used > r.memoryLimit {
			r.Errorf("bounds: %s uses %d MiB of memory, and its limit is %d", n.Name, used>>20, r.memoryLimit>>20)
		}
		files := r.metric(n, "rabbitmq_process_open_fds") - r.metric(n, "rabbitmq_process_open_tcp_sockets")
		if bound := reservedFiles + filesPerLoop*runtime.NumCPU() + httpClients; files > bound {
			r.Errorf("bounds: %s has %d files open besides its clients, and the manual allows %d", n.Name, files, bound)
		}
	}
}

func (t *tenant) storedBytes() int {
	var usage struct {
		Stored int `json:"stored_bytes"`
	}
	t.await("the usage is known", func() error { return t.healthy().api().TryGet(t.path("usage", ""), &usage) })
	return usage.Stored
}

// storageBound follows "Size the disk" in docs/sharing.md.
func (t *tenant) storageBound() int {
	const publishersPerLane = 3 // with a worker's second connection and an open transaction
	reserve := int(quota.Reserve(int64(t.maxBytes)))
	inFlight := len(t.lanes) * publishersPerLane * (2*maxPadding + 256<<10)
	openTransactions := t.maxBytes
	return t.maxBytes + openTransactions + inFlight + reserve*t.changes + reserve/2*t.restarts + t.restoredBytes
}

// checkDiskUse waits for compaction, so it follows the end of the load.
func (r *round) checkDiskUse() {
	live := r.trashSize
	for _, t := range r.tenants() {
		live += t.storedBytes()
	}
	for _, n := range r.members {
		bound := int64(2*live + journalSlack)
		if n.clustered() {
			bound += nodeDisk
		}
		r.await("bounds: the data directory has the size that the manual allows", func() error {
			used := brokertest.DiskUsed(r, n.Options.Data)
			if used > bound {
				return fmt.Errorf("%s takes %d MiB, and may take %d", n.Name, used>>20, bound>>20)
			}
			return nil
		})
	}
}
