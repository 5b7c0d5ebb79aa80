// Package compact removes the messages of a stream that later ones with the same key have superseded.
// Package stream decides when a stream is due and replaces its files, and package transcode reads
// the keys.
//
// A pass reads the keys after the stream's clean offset into a table of bounded size. If the table
// fills up, the pass ends at that offset and the next one continues there. The pass then rewrites
// the segments that change, oldest first, and merges small ones.
//
// Invariants:
//   - A message is removed only if a later committed message has its key, if its transaction was
//     aborted, if it precedes the start offset, or if its mark has expired.
//   - A tombstone is marked only when no earlier message with its key can exist, and a transaction
//     marker only when no record of its transaction can. Segments are replaced oldest first, so
//     this holds after a crash too.
//   - The last message before the stable offset is kept, so that every consumer reaches that offset.
//   - A damaged segment is never replaced, and nothing after it is marked.
package compact

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/procs"
)

// workSlice is how long a pass works before it pauses for the same time. It thereby takes at most
// half of one core and of the disk's time, whatever their speed.
const workSlice = 2 * time.Millisecond

// Options configure a Compactor.
type Options struct {
	Streams *stream.Set
	Codecs  *[256]message.Codec
	// Addresses returns the routing keys that are not keys in a stream.
	Addresses func(vhost, stream string) *transcode.Addresses
	Now       func() int64 // Unix ms
	Log       *slog.Logger

	TableBytes func() int64           // the memory for the keys of one pass
	Spend      func(bytes int64) bool // takes disk space for a write, if there is enough
}

// Stats are the totals of all streams since the start.
type Stats struct {
	Passes, Failures        uint64
	Removed                 uint64 // messages
	BytesRead, BytesWritten uint64
}

// Compactor compacts one stream at a time. Its methods are safe for concurrent use.
type Compactor struct {
	o       Options
	quit    chan struct{}
	stop    func()
	running sync.WaitGroup
	working sync.Mutex // held during a pass

	passes, failures, removed, read, written atomic.Uint64
}

// New returns a Compactor that does nothing before Start.
func New(o Options) *Compactor {
	c := &Compactor{o: o, quit: make(chan struct{})}
	c.stop = sync.OnceFunc(func() { close(c.quit) })
	return c
}

// Start begins compacting in the background.
func (c *Compactor) Start() {
	c.running.Go(func() {
		for {
			select {
			case <-c.quit:
				return
			case <-c.o.Streams.CompactionWake():
				for c.step(true) {
				}
			}
		}
	})
}

// Stop abandons the current pass and waits for it.
func (c *Compactor) Stop() {
	c.stop()
	c.running.Wait()
}

// RunDue compacts without pauses until no stream is due.
func (c *Compactor) RunDue() {
	for more := true; more; {
		c.working.Lock() // a pass in the background may leave its stream due
		c.o.Streams.Sweep()
		more = c.runNext(false)
		c.working.Unlock()
	}
}

// Stats returns the current totals.
func (c *Compactor) Stats() Stats {
	return Stats{
		Passes: c.passes.Load(), Failures: c.failures.Load(), Removed: c.removed.Load(),
		BytesRead: c.read.Load(), BytesWritten: c.written.Load(),
	}
}

func (c *Compactor) step(throttled bool) bool {
	c.working.Lock()
	defer c.working.Unlock()
	return c.runNext(throttled)
}

// runNext runs a pass, and reports whether there may be another. c.working is held.
func (c *Compactor) runNext(throttled bool) bool {
	plan := c.o.Streams.NextCompaction()
	if plan == nil {
		return false
	}
	before := plan.Log.CompactionStats()
	outcome := newPass(c, plan, throttled).run()
	plan.Finish(outcome)
	if errors.Is(outcome.Failure, errStopped) {
		return false
	}
	log := c.o.Log.With("queue", plan.Name, "vhost", plan.VHost)
	repeated := before != nil && before.Problem != nil
	if outcome.Failure != nil {
		c.failures.Add(1)
		if !repeated {
			log.Error("cannot compact stream; retrying", "error", outcome.Failure)
		}
		return true
	}
	c.passes.Add(1)
	if outcome.Damage != nil && !repeated {
		log.Error("compaction leaves out a damaged stream segment and keeps later tombstones; run firemq doctor",
			"error", outcome.Damage)
	}
	return true
}

var errStopped = errors.New("the broker is stopping")

// throttle paces one pass.
type throttle struct {
	quit    <-chan struct{}
	enabled bool
	resumed time.Time
	steps   int
}

// stepsPerYield is about 50 µs of work.
const stepsPerYield = 128

// step is called for each message. The kernel can let a woken thread wait for the rest of this
// thread's time slice, which is several times as long as a commit.
func (t *throttle) step() {
	t.steps++
	if t.steps%stepsPerYield == 0 {
		procs.YieldCore()
	}
}

// pause is called between chunks.
func (t *throttle) pause() error {
	var over <-chan time.Time
	if worked := time.Since(t.resumed); t.enabled && worked >= workSlice {
		over = time.After(min(worked, time.Second)) // a stalled disk has already imposed a pause
	}
	select {
	case <-t.quit:
		return errStopped
	default:
	}
	if over == nil {
		return nil
	}
	select {
	case <-t.quit:
		return errStopped
	case <-over:
		t.resumed = time.Now()
		return nil
	}
}
