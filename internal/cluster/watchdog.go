package cluster

import (
	"runtime"
	"time"
)

// watchdog disconnects the clients of a node whose Raft goroutine is stuck in disk I/O or waits for space.
// That goroutine cannot notice that the other nodes have elected a new leader. The watchdog does no I/O,
// so the delay of its own timer shows whether the process is short of CPU time.
func (n *Node) watchdog() {
	policy := timeoutPolicy{configured: n.cfg.ElectionTimeout, needed: n.cfg.ElectionTimeout}
	var stalls stallHistory
	for suspected, asleep := false, time.Now(); sleep(n.ctx, reportInterval); asleep = time.Now() {
		lag, clients := time.Since(asleep)-reportInterval, 0
		// A timer's goroutine skips the run queue, in which one that returns from an fsync has to wait.
		runtime.Gosched()
		n.noteCPUWait(time.Since(asleep) - reportInterval)
		if n.cfg.Clients != nil {
			clients = n.cfg.Clients()
		}
		needed := policy.update(time.Now(), lag, clients, n.deposed.Swap(false))
		n.neededTimeout.Store(int64(needed))

		// Two readings distinguish a stuck goroutine from a process that was suspended.
		stuck := time.Since(n.started)-time.Duration(n.lastTick.Load()) > n.linkTimeout()
		stalled := stuck && suspected
		suspected = stuck
		n.setUnstable(stalls.observe(time.Now(), stalled && !n.diskFull.Load()))
		wasStalled := n.stalled.Swap(stalled)
		if wasStalled || !stalled {
			continue
		}
		if n.diskFull.Load() {
			n.cfg.Log.Error("the disk is still full; disconnecting clients so that they can use another node")
		} else {
			n.cfg.Log.Error("the disk does not respond; disconnecting clients so that they can use another node")
		}
		if t := n.term.Load(); t != nil {
			t.lose()
		}
		n.mu.Lock()
		n.view.cancel()
		n.view.leader, n.view.term = "", 0
		n.mu.Unlock()
	}
}

func (n *Node) setUnstable(unstable bool) {
	was := n.unstable.Swap(unstable)
	switch {
	case unstable && !was:
		n.cfg.Log.Warn("the disk stalls repeatedly; unless this node leads, it is not ready until the disk is stable; check the disk",
			"stable_after", stableAfter)
	case was && !unstable:
		n.cfg.Log.Info("the disk is stable again")
	}
}

// stableAfter is the time without a stall after which a disk's earlier stalls no longer count.
const stableAfter = time.Minute

// stallHistory recognizes a disk that stalls repeatedly. Between two stalls its node looks healthy, and
// would attract clients only to disconnect them again.
type stallHistory struct {
	stalled bool      // at the previous reading
	last    time.Time // of the latest reading with a stall
	count   int
}

// observe takes a reading, and reports whether the disk is unstable.
func (h *stallHistory) observe(now time.Time, stalled bool) bool {
	if now.Sub(h.last) >= stableAfter {
		h.count = 0
	}
	if stalled && !h.stalled {
		h.count++
	}
	if stalled {
		h.last = now
	}
	h.stalled = stalled
	return h.count > 1
}
