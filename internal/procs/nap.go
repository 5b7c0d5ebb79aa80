package procs

import (
	"sync/atomic"
	"time"
)

// MaxNap ends a nap before the runtime takes the P.
const MaxNap = retakeAfter - 2*time.Millisecond

// Nap lets a goroutine that is about to receive from a chan wait in the kernel first, where it keeps
// its thread and its P. A sender then wakes one thread, and the scheduler none. The chan still carries
// the value, so a nap that is skipped or ends early costs only time.
//
// The zero value is ready for use. One goroutine naps at a time, and Take returns at once for others.
type Nap struct {
	asleep atomic.Uint32 // the futex; 1 while Wake must make a system call
	taken  atomic.Bool   // the goroutine that has set it owns cadence

	cadence Cadence
}

// Take sleeps until Wake or for MaxNap, and reports whether it has slept. It does not sleep if ready
// returns true, without spare Ps, or while calls are rare.
func (n *Nap) Take(ready func() bool) (slept bool) {
	if !Reserved() || !n.taken.CompareAndSwap(false, true) {
		return false
	}
	defer n.taken.Store(false)
	if !n.cadence.Brisk() {
		return false
	}
	// This precedes ready, so that a sender either is seen or sees the sleeper.
	n.asleep.Store(1)
	defer n.asleep.Store(0)
	if ready() {
		return false
	}
	futexWaitFor(&n.asleep, 1, MaxNap)
	return true
}

// Wake follows each change that makes ready return true. It never blocks.
func (n *Nap) Wake() {
	if n.asleep.Swap(0) == 1 {
		futexWake(&n.asleep)
	}
}

// A short wait earns a Cadence one credit.
const (
	longWaitCost = sparseSleeps // more than the short waits that an occasional message causes
	napCredit    = 2 * longWaitCost
	maxCredit    = 3 * napCredit // a few slow fsyncs do not end the naps
)

// Cadence tells one goroutine whether its waits are short enough for naps. Sleeper explains the cost of
// a long one.
type Cadence struct {
	last    time.Duration // Now at the previous wait
	credit  int
	yielder Yielder
}

// Brisk precedes each wait, and reports whether that should begin with a nap.
func (c *Cadence) Brisk() bool {
	if !Reserved() {
		return false
	}
	now := Now()
	if !c.observe(now) {
		return false
	}
	c.yielder.Yield(now)
	return true
}

func (c *Cadence) observe(now time.Duration) (brisk bool) {
	if now-c.last < MaxNap {
		c.credit = min(c.credit+1, maxCredit)
	} else {
		c.credit = max(c.credit-longWaitCost, 0)
	}
	c.last = now
	return c.credit >= napCredit
}
