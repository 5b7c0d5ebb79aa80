package loop

import (
	"cmp"
	"slices"
	"time"
)

// Connections fill one event loop before they use the next. One thread is cheaper than several: it
// wakes up less often, and keeps queues in one core's cache. It also alternates between a publisher
// and its consumers, so the publisher cannot outrun them.
//
// Loads are the busy share of a loop's time, in percent.
const (
	loadWindow    = 100 * time.Millisecond
	saturatedLoad = 85 // from which a loop hands connections to another
	roomyLoad     = 60 // up to which a loop takes connections
	spillWindows  = 3  // for which a loop must be saturated
	mergeWindows  = 10 // for which its load must fit into an earlier loop

	// A move is reviewed after reviewWindows; see spillOutcome.keep. Rates are relative to that before it.
	reviewWindows   = 5
	minGain         = 0.05
	maxLoss         = 0.1
	maxSpillBackoff = 8 * time.Second

	// maxGroup is the number of busy connections up to which a group is never split.
	maxGroup = 4
	// maxMoves bounds the connections that a loop moves per window. Each takes some 100 µs.
	maxMoves = 512
)

// SetGroup says which connections should share an event loop: those with the same key, such as the
// publishers and consumers of a queue. 0 is no group. By the reader.
func (c *Conn) SetGroup(key uint64) { c.group = key }

// spillOutcome is the state some time after a saturated loop has handed connections to another.
type spillOutcome struct {
	gain       float64 // of both loops' input rate; 0: unchanged
	moved      float64 // the share of the work that has moved
	targetLoad int64
	lastLoop   bool // the target is the engine's last loop
}

// keep reports whether the connections stay on their new loop.
//
// Another loop does not help if the machine has no idle core, or if the loops wait for the same lock.
// A higher rate rules out both. Clients with a fixed rate cannot show one, so it also suffices that
// the target has time left. That does not hold for the last loop, whose core the journal needs too.
func (o spillOutcome) keep() bool {
	if o.gain >= min(minGain, o.moved/2) {
		return true
	}
	return o.gain >= -maxLoss && o.targetLoad < saturatedLoad && !o.lastLoop
}

// workload is one connection's share of a loop's work.
type workload[C any] struct {
	conn  C
	group uint64
	busy  time.Duration
}

// chooseMoves returns connections that cause about the given fraction of the work, and never all of
// it. It keeps groups whole, unless a large group alone causes most of the work.
func chooseMoves[C any](all []workload[C], fraction float64) (chosen []C) {
	type unit struct {
		members []workload[C]
		busy    time.Duration
	}
	var total time.Duration
	var units []unit
	slices.SortStableFunc(all, func(a, b workload[C]) int { return cmp.Compare(a.group, b.group) })
	for i, w := range all {
		if i == 0 || w.group == 0 || w.group != all[i-1].group {
			units = append(units, unit{members: all[i:i]})
		}
		u := &units[len(units)-1]
		u.members = u.members[:len(u.members)+1]
		u.busy += w.busy
		total += w.busy
	}
	heaviestFirst := func(a, b unit) int { return cmp.Compare(b.busy, a.busy) }
	slices.SortStableFunc(units, heaviestFirst)
	if len(units) > 0 && units[0].busy > total*3/4 && countBusy(units[0].members, total) > maxGroup {
		large := units[0].members
		units = units[1:]
		for i, w := range large {
			units = append(units, unit{large[i : i+1], w.busy})
		}
		slices.SortStableFunc(units, heaviestFirst)
	}
	wanted := time.Duration(fraction * float64(total))
	for _, u := range units[min(1, len(units)):] { // the heaviest unit stays
		if u.busy < 2*wanted { // moving it brings the remainder closer to the target
			wanted -= u.busy
			for _, w := range u.members {
				chosen = append(chosen, w.conn)
			}
		}
	}
	return chosen
}

// countBusy counts the connections with at least a tenth of an equal share of the work.
func countBusy[C any](members []workload[C], total time.Duration) (n int) {
	for _, w := range members {
		if w.busy*10*time.Duration(len(members)) >= total {
			n++
		}
	}
	return n
}
