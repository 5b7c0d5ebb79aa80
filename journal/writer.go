package journal

import (
	"time"

	"github.com/firemq/firemq/internal/procs"
)

const (
	// After a call of Options.AfterCommit that took slowCallback, the next batch does not wait for
	// the following call. Waiting for a short one is cheaper, and lets the batch grow.
	slowCallback = time.Millisecond
	// maxCallbackWait bounds the wait for a call that is unexpectedly slow, or blocks.
	maxCallbackWait = 10 * time.Millisecond
	// A batch of busyBatch bytes shows that the appenders are busy and do not wait for each commit.
	// From fullBatch bytes on, a larger batch saves nothing, and a later commit leaves the disk idle.
	busyBatch, fullBatch = 16 << 10, 256 << 10
)

// writers is the state of the goroutines that commit. One of them at a time is the writer. The
// second takes that role only while the first is in a slow call of Options.AfterCommit.
// Journal.mu guards the fields.
type writers struct {
	committing bool           // one of them is the writer
	waking     bool           // one was signalled and has not run yet
	idle       []*procs.Event // a stack, so that one thread does all the work while it can

	callbacks int  // calls of AfterCommit that are running
	slow      bool // a batch must not wait for them
	watchdog  *time.Timer
	armed     bool
}

func (j *Journal) startWriters() {
	j.running.Go(j.write)
	if j.o.AfterCommit != nil {
		j.running.Go(j.write)
	}
}

// write commits what was appended while the last commit ran.
func (j *Journal) write() {
	w, wake := &j.writers, procs.NewEvent()
	var yielder procs.Yielder
	fill := false // the next batch should be allowed to grow
	j.mu.Lock()
	for j.becomeWriter(wake) {
		if fill {
			// The kernel lets a woken thread preempt the one that woke it. A busy appender on the
			// same core should finish its turn, or each commit takes only a fraction of its work.
			procs.YieldCore()
		}
		if j.replica != nil {
			procs.YieldToWoken() // the readers of forwarded clients, which then share this commit
		}
		before := j.safe.Load()
		j.step()
		size := j.safe.Load() - before
		fill = busyBatch <= size && size < fullBatch
		j.mu.Lock()
		w.committing = false
		w.callbacks++
		j.unlockAndWake()

		began := procs.Now()
		if j.o.AfterCommit != nil {
			j.o.AfterCommit()
		}
		now := procs.Now()
		yielder.Yield(now)

		j.mu.Lock()
		w.callbacks--
		w.slow = now-began >= slowCallback || w.callbacks > 0
	}
}

// becomeWriter waits until a batch is due, and unlocks mu. It reports false when the journal has ended.
func (j *Journal) becomeWriter(wake *procs.Event) bool {
	w := &j.writers
	for !j.needsWriter() {
		w.idle = append(w.idle, wake)
		j.mu.Unlock()
		wake.Wait()
		j.mu.Lock()
		w.waking = false
	}
	due := len(j.batch) > 0 && j.failed == nil
	w.committing = due
	j.unlockAndWake() // at the end, the other goroutine must exit too
	return due
}

// needsWriter reports whether a goroutine should commit, or exit. mu is held.
func (j *Journal) needsWriter() bool {
	due := len(j.batch) > 0 && (!j.deferral.holding || j.closed)
	return !j.writers.committing && (due || j.ending || j.failed != nil)
}

// unlockAndWake unlocks mu and wakes a goroutine if one is needed. It unlocks first, because the
// woken thread may preempt this one at once.
func (j *Journal) unlockAndWake() {
	writer := j.unlockForWriter()
	if writer != nil {
		writer.Signal()
	}
}

// unlockForWriter unlocks mu, and returns the event that the caller must signal, or nil.
func (j *Journal) unlockForWriter() *procs.Event {
	defer j.mu.Unlock()
	w := &j.writers
	if w.waking || len(w.idle) == 0 || !j.needsWriter() {
		return nil
	}
	if w.callbacks > 0 && !w.slow {
		j.armWatchdog()
		return nil
	}
	wake := w.idle[len(w.idle)-1]
	w.idle, w.waking = w.idle[:len(w.idle)-1], true
	return wake
}

// armWatchdog needs mu. The timer is never stopped, because rearming it would wake another thread.
func (j *Journal) armWatchdog() {
	w := &j.writers
	if w.watchdog == nil {
		w.watchdog = time.AfterFunc(maxCallbackWait, j.checkCallback)
	} else if !w.armed {
		w.watchdog.Reset(maxCallbackWait)
	}
	w.armed = true
}

func (j *Journal) checkCallback() {
	w := &j.writers
	j.mu.Lock()
	w.armed = false
	w.slow = w.slow || w.callbacks > 0
	j.unlockAndWake()
}
