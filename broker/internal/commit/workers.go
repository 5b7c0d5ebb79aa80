package commit

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/procs"
)

const (
	// minShare is the least work for which a worker is woken. A wake-up takes some 10 µs of CPU time,
	// and several times as long until the worker runs.
	minShare = 100 * time.Microsecond
	// minItems keeps the work for one publisher and its consumer on one core, however long it takes.
	minItems = 3
)

// Workers divides the stages of a pass into shares that run concurrently. The caller runs share 0.
// Calls must not overlap. The zero value is ready to use, and starts goroutines when it needs them.
type Workers struct {
	// Forced, if not 0, is the number of shares whatever the cores and the amount of work. For tests.
	Forced int

	wake    []*procs.Event // by share; the first one tells the caller that the others have ended
	running sync.WaitGroup

	// Run writes these before it wakes a worker.
	stage  *Stage // nil tells the workers to exit
	shares int
	left   atomic.Int64 // shares that have not ended
	busy   atomic.Int64 // the total time of those that have
}

// Stage is one kind of work, with its recent cost.
type Stage struct {
	// Serve does one of a number of shares.
	Serve func(share, shares int)

	perItem time.Duration
}

// observe updates the moving average. A preemption must not look like expensive work, so one sample
// can only double it.
func (s *Stage) observe(items int, busy time.Duration) {
	sample := min(busy/time.Duration(items), 5*s.perItem+time.Microsecond)
	s.perItem += (sample - s.perItem) / 4
}

// Shares returns the number of shares that so many items of a stage are worth, which is at least 1.
func (w *Workers) Shares(s *Stage, items int) int {
	if w.Forced > 0 {
		return w.Forced
	}
	worth := int(s.perItem * time.Duration(items) / minShare)
	if worth < 2 || items < minItems {
		return 1
	}
	return min(worth, items, 1+procs.Workers())
}

// Run serves all shares of a stage, and returns when they have ended.
func (w *Workers) Run(s *Stage, shares, items int) {
	if shares == 1 && items < minItems {
		s.Serve(0, 1) // without the cost of reading the clock
		return
	}
	w.start(shares)
	w.stage, w.shares = s, shares
	w.left.Store(int64(shares))
	w.busy.Store(0)
	last := w.serve(0)
	if !last {
		w.wake[0].Wait()
	}
	s.observe(max(items, 1), time.Duration(w.busy.Load()))
}

// Stop ends the goroutines and waits for them.
func (w *Workers) Stop() {
	w.stage = nil
	for _, wake := range w.wake {
		wake.Signal()
	}
	w.running.Wait()
	w.wake = nil
}

func (w *Workers) start(shares int) {
	for share := len(w.wake); share < shares; share++ {
		wake := procs.NewEvent()
		w.wake = append(w.wake, wake)
		if share > 0 {
			done := w.wake[0]
			w.running.Go(func() { w.work(share, wake, done) })
		}
	}
}

func (w *Workers) work(share int, wake, done *procs.Event) {
	var yielder procs.Yielder
	for {
		wake.Wait()
		if w.stage == nil {
			return
		}
		last := w.serve(share)
		if last {
			done.Signal()
		}
		yielder.Yield(procs.Now())
	}
}

// serve runs one share, and reports whether it was the last to end. Each share first wakes a few
// others, because waking them all would be a serial stage of its own.
func (w *Workers) serve(share int) (last bool) {
	const fanOut = 4
	first := share*fanOut + 1
	for next := first; next < min(first+fanOut, w.shares); next++ {
		w.wake[next].Signal()
	}
	began := procs.Now()
	w.stage.Serve(share, w.shares)
	w.busy.Add(int64(procs.Now() - began))
	return w.left.Add(-1) == 0
}
