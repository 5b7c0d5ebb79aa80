package commit

import (
	"math"
	"sync/atomic"
)

// Position is a position in the journal. A record is durable when the committed position exceeds
// it.
type Position = uint64

// Unwritten is the position of a message that waits for disk space. It is never committed, so later
// confirms of its channel wait too.
const Unwritten Position = math.MaxUint64

// uncommitted reports whether the record at pos, which is 0 for none, still awaits its commit.
func uncommitted(pos, committed Position) bool { return pos != 0 && pos >= committed }

// Work tracks background tasks whose journal position is not known when they start, such as the
// purge of a large backlog. Any goroutine may use it.
type Work struct {
	running atomic.Int32
	last    atomic.Uint64 // the position of the tasks' last record
}

// Begin counts a new task.
func (w *Work) Begin() { w.running.Add(1) }

// Appended reports a record of a running task. The caller's lock must serialise the calls.
func (w *Work) Appended(pos Position) { w.last.Store(max(w.last.Load(), pos)) }

// End finishes a task. Call Notifier.Signal afterwards, because no further commit may follow.
func (w *Work) End() { w.running.Add(-1) }

// Running reports whether a task has not ended.
func (w *Work) Running() bool { return w.running.Load() > 0 }

// Pending reports whether a task runs, or its last record is not committed. w may be nil.
func (w *Work) Pending(committed Position) bool {
	return w != nil && (w.Running() || uncommitted(w.last.Load(), committed))
}
