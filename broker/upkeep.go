package broker

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/queue"
)

// upkeep does, on one goroutine and in small pieces, what nobody waits for: it settles and
// releases the backlogs of purged and deleted queues, and settles very many deliveries at a time. It waits
// for the disk, so another goroutine looks for deliveries that wait for too long.
type upkeep struct {
	deadLetters store.Pacer

	b       *Broker
	wake    chan struct{} // holds one token: there is something to do
	quit    chan struct{}
	running sync.WaitGroup

	mu     sync.Mutex // a leaf
	sweeps []sweep    // guarded by mu
	rings  []ring     // guarded by mu
	graves []burial   // dead letters, the oldest first; guarded by mu

	burying atomic.Bool // graves is not empty, or one of them is being served

	working sync.Mutex   // one works at a time; the outermost of all locks
	looking sync.Mutex   // one looks for late deliveries at a time; as outermost
	paged   atomic.Int64 // messages left to the journal
}

// sweep is the backlog of a queue that was purged or deleted. It belongs to upkeep.
type sweep struct {
	q       *Queue
	backlog queue.Backlog
	why     Removal
	label   trash.Label
	last    store.Position // of the settle records so far
}

// newSweep must be followed by upkeep.sweep. q.mu must be held.
func (q *Queue) newSweep(backlog queue.Backlog, why Removal, label trash.Label) sweep {
	if backlog.Len() == 0 {
		label = trash.Label{}
	}
	if label.Reason != notKept {
		q.trash.sweeps++
		q.openBin() // a restore finds the queue, and waits for the sweep
	}
	return sweep{q: q, backlog: backlog, why: why, label: label}
}

// ring is what is left of a settleAll. It belongs to upkeep.
type ring struct {
	ch *Channel
	settleAll
}

const (
	// sweepNow is the longest backlog that who purges or deletes sweeps at once.
	sweepNow = 1024
	// sweepBatch is how many messages are settled with the queue's lock held.
	sweepBatch = 256
	// roomRetry is how often upkeep looks whether the journal has room again.
	roomRetry = 10 * time.Millisecond
	// upkeepTick is the interval between scans for timed-out deliveries.
	upkeepTick = time.Second
)

func newUpkeep(b *Broker) *upkeep {
	return &upkeep{b: b, wake: make(chan struct{}, 1), quit: make(chan struct{})}
}

func (u *upkeep) start() {
	u.running.Go(u.run)
	u.running.Go(u.lookOut)
	u.running.Go(func() { u.b.pager.run(u.quit) })
	u.running.Go(func() { u.b.disk.Run(u.quit) })
	u.running.Go(func() { u.b.accounts.run(u.quit) })
	u.running.Go(func() { u.b.trash.run(u.quit) })
	u.running.Go(func() { u.b.trash.shrinkVHosts(u.quit) })
}

// stop ends the goroutines when no backlog is left and waits for them: what was purged does not come
// back after a clean stop.
func (u *upkeep) stop() {
	close(u.quit)
	u.running.Wait()
	u.b.disk.Close()
	u.buryAll() // the dead letters that have waited behind a write that is now dropped
}

func (u *upkeep) stopping() bool {
	select {
	case <-u.quit:
		return true
	default:
		return false
	}
}

func (u *upkeep) signal() {
	select {
	case u.wake <- struct{}{}:
	default:
	}
}

// lookOut looks for late deliveries until the broker stops.
func (u *upkeep) lookOut() {
	tick := time.NewTicker(upkeepTick)
	defer tick.Stop()
	for {
		select {
		case <-u.quit:
			return
		case <-tick.C:
			u.look()
			tick.Reset(min(upkeepTick, time.Duration(u.b.timeouts.interval())*time.Millisecond))
		}
	}
}

// look is what lookOut does. Tests call it, too.
func (u *upkeep) look() {
	u.looking.Lock()
	defer u.looking.Unlock()
	u.b.lookForLate(u.b.mono())
}

func (u *upkeep) run() {
	for {
		select {
		case <-u.quit:
			u.sweepAll()
			return
		case <-u.wake:
			u.work()
		}
	}
}

// work does all there is to do now. Tests call it, too.
func (u *upkeep) work() {
	u.working.Lock()
	defer u.working.Unlock()
	u.sweepAll()
}

// sweep settles and releases the messages of a backlog: a short one now, as part of t, a long one
// in the background. No lock is held.
func (u *upkeep) sweep(t *turn, s sweep) {
	if s.backlog.Len() <= sweepNow {
		s.step(t)
		return
	}
	u.mu.Lock()
	u.sweeps = append(u.sweeps, s)
	u.mu.Unlock()
	u.signal()
}

// settle goes on with a settleAll. No lock is held.
func (u *upkeep) settle(ch *Channel, s settleAll) {
	u.mu.Lock()
	u.rings = append(u.rings, ring{ch, s})
	u.mu.Unlock()
	u.signal()
}

func (u *upkeep) sweepAll() {
	for {
		u.buryAll()
		u.mu.Lock()
		sweeps, rings := u.sweeps, u.rings
		u.sweeps, u.rings = nil, nil
		u.mu.Unlock()
		if len(sweeps) == 0 && len(rings) == 0 && !u.burying.Load() {
			return
		}
		// Those first: somebody may wait for the messages.
		for i := range rings {
			for r := &rings[i]; r.left.Len() > 0; u.awaitRoom(u.quit) {
				t := u.b.newTurn()
				r.ch.settleSome(t, &r.settleAll, sweepNow)
				t.free()
			}
			rings[i] = ring{}
		}
		for i := range sweeps {
			for s := &sweeps[i]; s.backlog.Len() > 0; u.awaitRoom(u.quit) {
				t := u.b.newTurn()
				s.step(t)
				t.free()
			}
			sweeps[i] = sweep{}
		}
	}
}

// buryLater goes on with dead letters. Any goroutine.
func (u *upkeep) buryLater(g burial) {
	u.mu.Lock()
	u.graves = append(u.graves, g)
	u.burying.Store(true)
	u.mu.Unlock()
	u.signal()
}

// buryAll publishes the dead letters that turns have left behind so far, a bounded number at a time.
// When the broker stops, their queues retain the rest for the next start.
func (u *upkeep) buryAll() {
	u.mu.Lock()
	pending := len(u.graves)
	u.mu.Unlock()
	for range pending + 1 {
		u.mu.Lock()
		if len(u.graves) == 0 {
			u.burying.Store(false)
			u.mu.Unlock()
			return
		}
		g := u.graves[0]
		u.graves[0] = burial{}
		u.graves = u.graves[1:]
		u.mu.Unlock()
		for !g.done() {
			u.deadLetters.Wait(u.b.store)
			t := u.b.newTurn()
			select {
			case <-u.quit:
				for !g.done() {
					t.advance(&g, byStop)
				}
			default:
				t.burySome(&g, sweepNow)
			}
			t.free()
			u.awaitRoom(u.quit)
		}
	}
}

// step removes the first sweepNow messages of the backlog.
func (s *sweep) step(t *turn) {
	q, backlog := s.q, &s.backlog
	batch := make([]queue.Entry, 0, min(sweepBatch, backlog.Len())) // most deleted queues are empty
	for n := 0; n < sweepNow && backlog.Len() > 0; n += sweepBatch {
		left := batch[:0]
		backlog.Take(sweepBatch, &left)
		q.mu.Lock()
		q.trash.bin.Batch(func() {
			for i := range left {
				// Those whose record is not appended yet are let go after it was committed (see Queue.await).
				q.removeAs(t, &left[i], s.why, &s.label)
			}
		})
		if backlog.Len() == 0 && s.label.Reason != notKept {
			q.trash.sweeps--
			q.closeEmptyBin()
		}
		q.mu.Unlock()
	}
	if s.why == RemovedPurged {
		if s.last = max(s.last, t.record()); backlog.Len() == 0 {
			q.finishPurge(s.last)
		}
	}
}

// awaitRoom waits while too much waits for the disk, until quit is closed.
func (u *upkeep) awaitRoom(quit <-chan struct{}) {
	j := u.b.store
	if j.Pending() < store.HighWater && !u.b.pager.behind(false) {
		return
	}
	retry := time.NewTicker(roomRetry)
	defer retry.Stop()
	for j.Pending() >= store.HighWater/2 || u.b.pager.behind(false) {
		select {
		case <-quit:
			return
		case <-retry.C:
		}
	}
}
