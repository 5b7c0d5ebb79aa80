//go:build linux && !poll_opt

package loop

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/procs"
)

// balancer measures the load of an event loop, and decides when its connections move. It has no
// timer: a loop without events has nothing to move.
type balancer struct {
	// Read by all loops and acceptors.
	load     atomic.Int64
	measured atomic.Int64 // procs.Now of load
	received atomic.Int64 // bytes
	moving   atomic.Bool
	claimed  atomic.Int64 // procs.Now until which it is the target of a spill

	// Owned by the loop.
	began, lastEnd, busy time.Duration
	active               []*gnetTCP // have worked in this window
	mergeable            int        // consecutive windows

	spill              *spill // nil unless the loop is saturated, or reviews a move
	backoff, nextSpill time.Duration
}

// spill follows one attempt to hand connections of a saturated loop to another.
type spill struct {
	to       *eventLoop
	conns    []*gnetTCP // nil until they move
	since    time.Duration
	received int64   // by both loops, at since
	before   float64 // their rate before the move
	moved    float64 // the share of the work that conns had
}

// rate returns the input rate of both loops, and starts the next measurement.
func (s *spill) rate(from *eventLoop, now time.Duration) float64 {
	received := from.balancer.received.Load() + s.to.balancer.received.Load()
	rate := float64(received-s.received) / float64(now-s.since)
	s.since, s.received = now, received
	return rate
}

// currentLoad is 0 for a loop that has had no events lately.
func (b *balancer) currentLoad(now time.Duration) int64 {
	if now-time.Duration(b.measured.Load()) > 3*loadWindow {
		return 0
	}
	return b.load.Load()
}

// charge records that t worked from start to end, on n bytes of input.
func (b *balancer) charge(t *gnetTCP, n int, start, end time.Duration) {
	// The time since the last turn was gnet's poll and read, unless it is long enough to include a sleep.
	const pollCost, shortestSleep, bytesPerNanosecond = 6 * time.Microsecond, 10 * time.Microsecond, 2
	gap := max(0, start-b.lastEnd)
	if read := pollCost + time.Duration(n/bytesPerNanosecond); gap > read+shortestSleep {
		gap = read
	}
	busy := end - start + gap
	b.lastEnd = end
	b.received.Add(int64(n))
	b.busy += busy
	if t.busy == 0 {
		t.activeAt = int32(len(b.active))
		b.active = append(b.active, t)
	}
	t.busy += max(busy, 1)
}

// forget must be called before t leaves the loop.
func (b *balancer) forget(t *gnetTCP) {
	if t.busy == 0 || len(b.active) == 0 { // the engine empties the list when it stops
		return
	}
	t.busy = 0
	last := len(b.active) - 1
	b.active[last].activeAt = t.activeAt
	b.active[t.activeAt] = b.active[last]
	b.active[last] = nil
	b.active = b.active[:last]
}

// rebalance ends the window when it is due.
func (l *eventLoop) rebalance(now time.Duration) {
	b := &l.balancer
	elapsed := now - b.began
	if elapsed < loadWindow {
		return
	}
	load := int64(100 * b.busy / elapsed)
	b.load.Store(load)
	b.measured.Store(int64(now))
	earlier := l.engine.firstWithRoom(load, now)
	b.mergeable += int(elapsed / loadWindow)
	if earlier == nil || earlier.index >= l.index {
		b.mergeable = 0
	}
	switch {
	case b.moving.Load():
		if b.spill != nil {
			b.spill.rate(l, now) // the review starts when the move has ended
		}
	case b.spill != nil && b.spill.conns != nil:
		l.reviewSpill(now)
	case load >= saturatedLoad && now >= b.nextSpill:
		l.considerSpill(load, now)
	case b.mergeable >= mergeWindows:
		l.handOver(slices.Clone(b.active), earlier, now)
	default:
		b.spill = nil
	}
	if b.spill != nil {
		b.spill.to.balancer.claimed.Store(int64(now + claimTime))
	}
	for _, t := range b.active {
		t.busy = 0
	}
	clear(b.active)
	b.began, b.busy, b.active = now, 0, b.active[:0]
}

func (l *eventLoop) considerSpill(load int64, now time.Duration) {
	b := &l.balancer
	if b.spill == nil {
		to := l.engine.claimTarget(now)
		if to == nil {
			return
		}
		b.spill = &spill{to: to}
		b.spill.rate(l, now)
	}
	s := b.spill
	if now-s.since < (spillWindows-1)*loadWindow {
		return
	}
	if other := s.to.balancer.currentLoad(now); other <= roomyLoad {
		work := make([]workload[*gnetTCP], len(b.active))
		for i, t := range b.active {
			work[i] = workload[*gnetTCP]{t, t.group, t.busy}
		}
		s.before = s.rate(l, now)
		s.conns = l.handOver(chooseMoves(work, float64(load-other)/float64(2*load)), s.to, now)
		s.moved = float64(totalBusy(s.conns)) / float64(b.busy)
	}
	if s.conns == nil {
		b.spill = nil
	}
}

func (l *eventLoop) reviewSpill(now time.Duration) {
	b := &l.balancer
	s := b.spill
	if now-s.since < reviewWindows*loadWindow {
		return
	}
	b.spill = nil
	outcome := spillOutcome{
		gain:       s.rate(l, now)/s.before - 1,
		moved:      s.moved,
		targetLoad: s.to.balancer.currentLoad(now),
		lastLoop:   s.to.index == len(l.engine.loops)-1,
	}
	// Tasks alone can saturate a loop, which then has no input rate to compare.
	if s.before == 0 || outcome.keep() {
		b.backoff = 0
		return
	}
	b.backoff = min(max(2*b.backoff, time.Second), maxSpillBackoff)
	b.nextSpill = now + b.backoff
	l.startMoves(s.conns, s.to, l)
}

// handOver starts to move connections that were active in this window, and returns those it moves.
func (l *eventLoop) handOver(conns []*gnetTCP, to *eventLoop, now time.Duration) []*gnetTCP {
	if len(conns) == 0 {
		return nil
	}
	conns = conns[:min(len(conns), maxMoves)]
	busy := totalBusy(conns)
	// Other loops must not count on the same room before the target has measured its new load.
	target := &to.balancer
	target.load.Store(target.currentLoad(now) + int64(100*busy/(now-l.balancer.began)))
	target.measured.Store(int64(now))
	l.startMoves(conns, l, to)
	return conns
}

func totalBusy(conns []*gnetTCP) (busy time.Duration) {
	for _, t := range conns {
		busy += t.busy
	}
	return busy
}

func (l *eventLoop) startMoves(conns []*gnetTCP, from, to *eventLoop) {
	l.balancer.moving.Store(true)
	l.engine.movers.Go(func() {
		defer l.balancer.moving.Store(false)
		// Each batch waits for a poll of a saturated loop, and needs a descriptor per connection.
		const maxBatch = 32
		extra, release := l.engine.srv.borrowSockets(min(len(conns), maxBatch) - 1)
		defer release()
		for batch := range slices.Chunk(conns, 1+extra) {
			move(from, to, batch...)
		}
	})
}

// firstWithRoom returns the first loop that can take more load, or nil.
func (e *gnetEngine) firstWithRoom(more int64, now time.Duration) *eventLoop {
	for _, l := range e.loops {
		if l.balancer.currentLoad(now)+more <= roomyLoad {
			return l
		}
	}
	return nil
}

// claimTime is how long a claim lasts. Its owner renews it in each window, and an idle loop has none.
const claimTime = 2 * loadWindow

// claimTarget returns the least loaded loop that has room and is not the target of another spill, or nil.
// Loops that are saturated at the same time thus choose different targets, and review only their own move.
func (e *gnetEngine) claimTarget(now time.Duration) (target *eventLoop) {
	e.claiming.Lock()
	defer e.claiming.Unlock()
	least := int64(roomyLoad + 1)
	for _, l := range e.loops {
		if load := l.balancer.currentLoad(now); load < least && l.balancer.claimed.Load() <= int64(now) {
			target, least = l, load
		}
	}
	if target != nil {
		target.balancer.claimed.Store(int64(now + claimTime))
	}
	return target
}

func (e *gnetEngine) leastLoaded(now time.Duration) *eventLoop {
	return slices.MinFunc(e.loops, func(a, b *eventLoop) int {
		return cmp.Compare(a.balancer.currentLoad(now), b.balancer.currentLoad(now))
	})
}

// place returns the event loop for a new connection.
func (e *gnetEngine) place() *eventLoop {
	now := procs.Now()
	if l := e.firstWithRoom(0, now); l != nil {
		return l
	}
	return e.leastLoaded(now)
}
