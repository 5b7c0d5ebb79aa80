package readahead

import (
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/message"
)

const (
	// Each fetch reads twice as far as the previous one, so the read-ahead follows the demand.
	minFetchBytes = 32 << 10
	maxFetchBytes = 4 << 20
	// messageOverhead is about what a message takes beside its content, in memory and on disk.
	messageOverhead = 256
	// sweepInterval is the least time for which an unused result is kept.
	sweepInterval = time.Second
)

// Ref locates a message. Size is that of its body.
type Ref struct {
	Pos  uint64
	Size uint32
}

type result struct {
	msg   *message.Message // nil if err is set
	err   error
	sweep int // Window.sweeps when it was read
}

func (r result) bytes() int64 {
	if r.msg == nil {
		return 0
	}
	return int64(len(r.msg.Bytes())) + messageOverhead
}

// Window runs one fetch at a time and holds its results. No method waits for the disk, and all may
// be called with locks held.
type Window struct {
	r *Reader
	// heldBelow is above the position of every result. Take needs no lock for later messages, even
	// while the result of one that has been delivered from the page cache waits for the sweep.
	heldBelow atomic.Uint64
	region    uint64 // for sharing.visit; owned by the fetch

	mu       sync.Mutex
	results  map[uint64]result
	fetching bool
	size     int64  // of the last fetch, in bytes
	wanted   uint64 // the position that the last waiter needs
	waiters  []func()
	timer    *time.Timer // nil while the window is unused
	sweeps   int
	lastUse  int // sweeps at the last fetch
}

// Take returns a message, whose reference passes to the caller, or the error of a fetch. It returns
// neither if the caller has to Fetch the message. now is a monotonic time in ms.
func (w *Window) Take(pos uint64, now int64) (*message.Message, error) {
	if pos < w.heldBelow.Load() {
		w.mu.Lock()
		r := w.remove(pos)
		w.mu.Unlock()
		if r.msg != nil || r.err != nil {
			return r.msg, r.err
		}
	}
	return w.r.source.TryLoad(pos, now), nil
}

// Fetch reads the message at pos, and some of the upcoming ones, which may be nil. It calls ready
// once, on another goroutine and without a lock, when Take is worth another attempt. It does nothing
// and returns false if the reader is closed.
func (w *Window) Fetch(pos uint64, upcoming iter.Seq[Ref], ready func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.fetching {
		w.size = min(max(2*w.size, minFetchBytes), maxFetchBytes)
		refs := collect(upcoming, pos, w.size)
		if !w.r.start(w, func() { w.fetch(pos, refs) }) {
			return false
		}
		w.fetching = true
	}
	if w.timer == nil {
		w.timer = time.AfterFunc(sweepInterval, w.sweep)
	}
	w.lastUse = w.sweeps
	w.wanted = pos
	w.waiters = append(w.waiters, ready)
	return true
}

func collect(upcoming iter.Seq[Ref], except uint64, bytes int64) (refs []Ref) {
	if upcoming == nil {
		return nil
	}
	for ref := range upcoming {
		bytes -= int64(ref.Size) + messageOverhead
		if bytes < 0 {
			break
		}
		if ref.Pos != except {
			refs = append(refs, ref)
		}
	}
	return refs
}

func (w *Window) fetch(first uint64, refs []Ref) {
	r := w.r
	p := planner{window: w}
	ok := r.inTurn(len(refs) == 0, func() bool {
		m, err := r.source.Load(first)
		if err == nil {
			// The other messages probably have similar properties.
			p.overhead = uint64(len(m.Bytes())-len(m.Body())) + messageOverhead
		}
		w.hold(first, result{msg: m, err: err})
		return err == nil && w.readSteps(p, &refs)
	})
	for ok && len(refs) > 0 {
		w.notify(false)
		ok = r.inTurn(false, func() bool {
			refs = w.stillWanted(refs)
			return w.readSteps(p, &refs)
		})
	}
	w.notify(true)
}

// readSteps reads and removes the first refs, and reports whether the fetch may continue. It ends
// its turn when another window waits for one. It leaves no request behind, because the requests of
// hundreds of waiting windows would all be ahead of the next commit.
func (w *Window) readSteps(p planner, refs *[]Ref) bool {
	wanted := true
	for current := p.begin(*refs); len(current.refs) > 0; {
		w.notify(false)
		wanted = len(w.stillWanted(*refs)) > 0
		*refs = (*refs)[len(current.refs):]
		var next step
		if wanted && !w.r.crowded() {
			next = p.begin(*refs) // the disk works on it while the current messages are delivered
		}
		if !w.complete(current) {
			return false
		}
		current = next
	}
	return wanted
}

// complete reads the messages of a step, and reports whether the fetch may continue. An error is not
// stored, because the disk may have recovered by the time that its message is due.
func (w *Window) complete(s step) bool {
	source := w.r.source
	cached := true
	for _, x := range s.extents {
		cached = cached && source.Warm(x.from, int64(x.to-x.from))
	}
	if cached {
		return true
	}
	for _, ref := range s.refs {
		if w.r.heldBytes.Load()+int64(ref.Size) > maxHeldBytes {
			return false
		}
		m, err := source.Load(ref.Pos)
		if err != nil {
			return false
		}
		w.hold(ref.Pos, result{msg: m})
	}
	return true
}

// stillWanted drops the refs before the message that a waiter needs, which were delivered from the
// page cache meanwhile. It drops all if that message is not among them.
func (w *Window) stillWanted(refs []Ref) []Ref {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.waiters) > 0 && len(refs) > 0 && refs[0].Pos != w.wanted {
		refs = refs[1:]
	}
	return refs
}

func (w *Window) notify(finished bool) {
	w.mu.Lock()
	waiters := w.waiters
	w.waiters = nil
	w.fetching = !finished
	w.mu.Unlock()
	for _, ready := range waiters {
		ready()
	}
}

func (w *Window) hold(pos uint64, r result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.discard(pos)
	if w.results == nil {
		w.results = map[uint64]result{}
	}
	r.sweep = w.sweeps
	w.results[pos] = r
	w.heldBelow.Store(max(w.heldBelow.Load(), pos+1))
	w.r.heldBytes.Add(r.bytes())
}

// remove returns the zero value if there is no result. w.mu is held, as for discard.
func (w *Window) remove(pos uint64) result {
	r, found := w.results[pos]
	if found {
		delete(w.results, pos)
		w.r.heldBytes.Add(-r.bytes())
	}
	if len(w.results) == 0 {
		w.heldBelow.Store(0)
	}
	return r
}

func (w *Window) discard(pos uint64) {
	r := w.remove(pos)
	if r.msg != nil {
		r.msg.Release()
	}
}

// sweep releases the results that were already there at the previous call.
func (w *Window) sweep() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return
	}
	for pos, r := range w.results {
		if r.sweep < w.sweeps {
			w.discard(pos)
		}
	}
	if w.fetching || len(w.results) > 0 || w.lastUse == w.sweeps {
		w.sweeps++
		w.timer.Reset(sweepInterval)
		return
	}
	w.timer, w.results, w.size = nil, nil, 0
	w.r.forget(w)
}

func (w *Window) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for pos := range w.results {
		w.discard(pos)
	}
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
}
