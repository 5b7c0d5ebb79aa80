// Package readahead reads paged messages for callers that must not wait for the disk.
//
// A caller asks its Window for a message. If the message is not in memory, the caller starts a
// fetch and asks again when it is notified. A fetch also reads the messages that follow, normally
// only into the page cache, where they cost the broker no memory. The Window itself holds the first
// message, so a caller makes progress even if the kernel caches nothing.
//
// Results are stored by journal position, and a position is never used twice. A result for a message
// that has been moved or purged meanwhile is therefore never requested, and expires.
package readahead

import (
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker/message"
)

const (
	// maxSteps is the number of windows that read at the same time. It bounds the requests that a
	// commit can find ahead of it, and leaves some of the journal's descriptors to other readers.
	maxSteps = 6
	// maxHeldBytes is the memory of all windows above which a fetch holds only its first message.
	maxHeldBytes = 8 << 20
)

// Source is the journal.
type Source interface {
	// TryLoad returns nil instead of waiting for the disk. now is a monotonic time in ms.
	TryLoad(pos uint64, now int64) *message.Message
	Load(pos uint64) (*message.Message, error)
	// Prefetch starts reading a range. Warm completes that, and reports whether TryLoad will succeed.
	Prefetch(pos uint64, n int64)
	Warm(pos uint64, n int64) bool
	SameSegment(a, b uint64) bool
}

// Reader limits the disk requests and the memory of all windows. It is safe for concurrent use.
type Reader struct {
	source    Source
	steps     chan struct{} // a semaphore, whose waiters are served in order
	express   chan struct{} // one more turn, only for single messages
	quit      chan struct{}
	heldBytes atomic.Int64
	queued    atomic.Int32 // calls of inTurn that wait
	sharing   sharing

	mu      sync.Mutex // taken after Window.mu
	idle    sync.Cond  // fetches has become 0
	fetches int
	active  map[*Window]struct{} // those whose timer is set; nil after Close
}

// New returns a reader, which has goroutines only while it fetches.
func New(source Source) *Reader {
	r := &Reader{
		source:  source,
		steps:   make(chan struct{}, maxSteps),
		express: make(chan struct{}, 1),
		quit:    make(chan struct{}),
		active:  map[*Window]struct{}{},
	}
	r.idle.L = &r.mu
	return r
}

// NewWindow returns a window for one sequence of messages. It need not be closed.
func (r *Reader) NewWindow() *Window { return &Window{r: r} }

// Closing returns a channel that is closed when Close has been called.
func (r *Reader) Closing() <-chan struct{} { return r.quit }

// Wait returns when no fetch and none of their callbacks is running.
func (r *Reader) Wait() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.fetches > 0 {
		r.idle.Wait()
	}
}

// Close refuses further fetches, waits for the running ones and releases all results.
func (r *Reader) Close() {
	r.mu.Lock()
	windows := r.active
	r.active = nil
	r.mu.Unlock()
	close(r.quit)
	r.Wait()
	for w := range windows {
		w.close()
	}
}

// start runs fetch on a new goroutine. It returns false after Close.
func (r *Reader) start(w *Window, fetch func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.active == nil {
		return false
	}
	r.active[w] = struct{}{}
	r.fetches++
	go func() {
		fetch()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.fetches--
		if r.fetches == 0 {
			r.idle.Broadcast()
		}
	}()
	return true
}

func (r *Reader) forget(w *Window) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.active, w)
}

// crowded reports whether a window waits for its turn.
func (r *Reader) crowded() bool { return r.queued.Load() > 0 }

// inTurn calls read when fewer than maxSteps other calls are running. It returns the result, or
// false if the reader closes first. A single message need not wait behind every queue that catches
// up, because a scrape reads the heads of all queues one after the other.
func (r *Reader) inTurn(single bool, read func() bool) bool {
	var express, turn chan struct{}
	if single {
		express = r.express
	}
	r.queued.Add(1)
	select {
	case r.steps <- struct{}{}:
		turn = r.steps
	case express <- struct{}{}:
		turn = express
	case <-r.quit:
	}
	r.queued.Add(-1)
	if turn == nil {
		return false
	}
	defer func() { <-turn }()
	return read()
}
