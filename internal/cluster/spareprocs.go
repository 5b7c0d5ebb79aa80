package cluster

import (
	"time"

	"github.com/firemq/firemq/internal/procs"
)

// Spare Ps make frequent small commits cheaper, because each goroutine on their path then sleeps in the
// kernel. Other loads cost less on as few threads as there are cores: forwarded clients pass through
// goroutines that the scheduler wakes, busy publishers fill larger commits, and a busy event loop is
// preempted by each thread that wakes. A node therefore has spare Ps only for the first kind of load.

const (
	// busyWrites is the number of writes to the Raft log in one reading from which naps succeed.
	busyWrites = uint64(reportInterval / procs.MaxNap)
	// quietReadings lets the spare Ps outlast a pause, because each change stops the world briefly.
	quietReadings = int(10 * time.Second / reportInterval)
	// calmReadings must follow another kind of load, so that a mixed one causes no constant changes.
	calmReadings = int(2 * time.Second / reportInterval)
	// Event loops are busy if they work for busyClientTime in busyReadings consecutive readings. That time
	// is sampled, so one preemption can inflate a single reading.
	busyClientTime, busyReadings = reportInterval / 2, 2
	// Between these mean sizes of a write, in bytes, the previous decision stands.
	smallWrite, largeWrite = 2 << 10, 4 << 10
	// writesPerTunnelWrite leaves room for keepalives and occasional requests of forwarded clients.
	writesPerTunnelWrite = 4
)

// workload has counters since the start of a node.
type workload struct {
	logWrites, tunnelWrites, appliedBytes uint64
	clientTime                            time.Duration
}

// sparePolicy decides whether a node should have spare Ps. The Raft goroutine owns it.
type sparePolicy struct {
	last     workload
	quiet    int // consecutive readings with fewer than busyWrites
	busy     int // consecutive readings with busyClientTime
	calmIn   int // readings until the spare Ps may return
	declined bool
}

// observe takes a reading, and reports whether spare Ps pay.
func (p *sparePolicy) observe(now workload) bool {
	writes := now.logWrites - p.last.logWrites
	tunnelWrites := now.tunnelWrites - p.last.tunnelWrites
	bytes := now.appliedBytes - p.last.appliedBytes
	p.busy++
	if now.clientTime-p.last.clientTime < busyClientTime {
		p.busy = 0
	}
	p.last = now
	p.calmIn = max(p.calmIn-1, 0)
	p.quiet++
	if writes >= busyWrites {
		p.quiet = 0
	}
	// A quiet reading is judged like the least busy one, so that a little traffic changes nothing.
	writes = max(writes, busyWrites)
	switch {
	case tunnelWrites*writesPerTunnelWrite > writes || bytes > writes*largeWrite || p.busy >= busyReadings:
		p.declined = true
		p.calmIn = calmReadings
	case p.quiet >= quietReadings:
		p.declined = true
	case p.quiet == 0 && p.calmIn == 0 && bytes < writes*smallWrite:
		p.declined = false
	}
	return !p.declined
}

func (n *Node) reviewSpareProcs(c *core) {
	now := workload{logWrites: n.syncs.count, tunnelWrites: n.tunnelWrites.Load(), appliedBytes: uint64(c.appliedBytes)}
	if n.cfg.ClientTime != nil {
		now.clientTime = n.cfg.ClientTime()
	}
	procs.Want(n.sparePolicy.observe(now))
}
