package cluster

import (
	"time"

	"github.com/firemq/firemq/internal/procs"
)

// Spare Ps make frequent small commits cheaper, because each goroutine on their path then sleeps in the
// kernel. Other loads cost less on as few threads as there are cores: forwarded clients pass through
// goroutines that the scheduler wakes, and busy publishers fill larger commits. A node therefore has
// spare Ps only for the first kind of load.

const (
	// busyWrites is the number of writes to the Raft log in one reading from which naps succeed.
	busyWrites = uint64(reportInterval / procs.MaxNap)
	// quietReadings lets the spare Ps outlast a pause, because each change stops the world briefly.
	quietReadings = int(10 * time.Second / reportInterval)
	// Between these mean sizes of a write, in bytes, the previous decision stands.
	smallWrite, largeWrite = 2 << 10, 4 << 10
	// writesPerTunnelWrite leaves room for keepalives and occasional requests of forwarded clients.
	writesPerTunnelWrite = 4
)

// workload has counters since the start of a node.
type workload struct {
	logWrites, tunnelWrites, appliedBytes uint64
}

// sparePolicy decides whether a node should have spare Ps. The Raft goroutine owns it.
type sparePolicy struct {
	last     workload
	quiet    int // consecutive readings with fewer than busyWrites
	declined bool
}

// observe takes a reading, and reports whether spare Ps pay.
func (p *sparePolicy) observe(now workload) bool {
	writes := now.logWrites - p.last.logWrites
	tunnelWrites := now.tunnelWrites - p.last.tunnelWrites
	bytes := now.appliedBytes - p.last.appliedBytes
	p.last = now
	p.quiet++
	if writes >= busyWrites {
		p.quiet = 0
	}
	// A quiet reading is judged like the least busy one, so that a little traffic changes nothing.
	writes = max(writes, busyWrites)
	switch {
	case tunnelWrites*writesPerTunnelWrite > writes || bytes > writes*largeWrite || p.quiet >= quietReadings:
		p.declined = true
	case p.quiet == 0 && bytes < writes*smallWrite:
		p.declined = false
	}
	return !p.declined
}

func (n *Node) reviewSpareProcs(c *core) {
	now := workload{logWrites: n.syncs.count, tunnelWrites: n.tunnelWrites.Load(), appliedBytes: uint64(c.appliedBytes)}
	procs.Want(n.sparePolicy.observe(now))
}
