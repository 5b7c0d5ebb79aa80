package commit

import (
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/procs"
)

const (
	// The usual work for which a worker is woken. A wake-up takes 5 to 10 µs of CPU time. Encoding is
	// divided sooner, because all writes and the next pass wait for it.
	encodeShareTime = 50 * time.Microsecond
	flushShareTime  = 100 * time.Microsecond
	// minItems keeps the work for one publisher and its consumer on one core, however long it takes.
	minItems = 3
)

// cost is the moving average of the time per item of one kind of work. Any goroutine may use it, and
// concurrent samples can replace each other.
type cost struct{ perItem atomic.Int64 }

// observe adds a sample. A preemption must not look like expensive work, so one sample can only
// double the average.
func (c *cost) observe(items int, busy time.Duration) {
	average := time.Duration(c.perItem.Load())
	sample := min(busy/time.Duration(max(items, 1)), 5*average+time.Microsecond)
	c.perItem.Store(int64(average + (sample-average)/4))
}

// shares returns the number of shares that the items are worth, which can be 0.
func (c *cost) shares(items int, shareTime time.Duration) int {
	if procs.ForcedWorkers > 0 {
		return items
	}
	if items < minItems {
		return 0
	}
	work := time.Duration(c.perItem.Load()) * time.Duration(items)
	return min(items, int(work.Round(shareTime)/shareTime))
}
