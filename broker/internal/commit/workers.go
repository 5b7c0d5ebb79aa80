package commit

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/procs"
)

// burstOutboxes is the number of writes from which they are a burst; see procs.BeginBurst. Fewer end
// before the first response arrives.
const burstOutboxes = 8

// Outbox is a connection with output to write.
type Outbox interface{ Flush() }

// Workers spreads the two stages of a pass over as many cores as their size justifies. Encode waits
// for its shares, so that passes stay in order. Flush does not, because an outbox keeps its own order.
// The next commit therefore overlaps the writes, and a slow write does not delay it.
//
// Calls must not overlap.
type Workers[O Outbox] struct {
	encode func(share, shares int) // immutable

	encodeCost, flushCost cost

	workers  []*worker[O] // worker i encodes share i+1
	next     int          // the worker that got the last outboxes
	running  sync.WaitGroup
	stopping atomic.Bool

	// The state of the current Encode.
	shares  int
	left    atomic.Int64 // shares that have not ended
	busy    atomic.Int64 // the total time of those that have
	encoded *procs.Event // a worker has ended the last share
}

type worker[O Outbox] struct {
	share    int // immutable, as is wake
	wake     *procs.Event
	assigned atomic.Bool // its share of the current Encode has not begun

	mu sync.Mutex // a leaf
	// outboxes is guarded by mu. It stays short, because a pass lists only outboxes that were empty.
	outboxes []O
}

// NewWorkers returns workers that call encode for each share of a pass.
func NewWorkers[O Outbox](encode func(share, shares int)) *Workers[O] {
	return &Workers[O]{encode: encode, encoded: procs.NewEvent()}
}

// Start begins the goroutines. Without it, the caller does all work.
func (w *Workers[O]) Start() {
	for i := range procs.Workers() {
		k := &worker[O]{share: i + 1, wake: procs.NewEvent()}
		w.workers = append(w.workers, k)
		w.running.Go(func() { w.work(k) })
	}
}

// Shares returns the number of shares in which the items should be encoded, which is at least 1.
func (w *Workers[O]) Shares(items int) int {
	worth := w.encodeCost.shares(items, encodeShareTime)
	if worth < 2 {
		return 1
	}
	return min(worth, 1+w.usable())
}

// Encode runs all shares and waits for them. The caller runs share 0.
func (w *Workers[O]) Encode(shares, items int) {
	if shares == 1 && items < minItems {
		w.encode(0, 1) // without the cost of reading the clock
		return
	}
	w.shares = shares
	w.left.Store(int64(shares))
	w.busy.Store(0)
	last := w.encodeShare(0)
	if !last {
		w.encoded.Wait()
	}
	w.encodeCost.observe(items, time.Duration(w.busy.Load()))
}

// Flush writes the outboxes, or leaves them to workers. The caller may reuse the list.
func (w *Workers[O]) Flush(outboxes []O) {
	shares, workers := w.flushCost.shares(len(outboxes), flushShareTime), 0
	if shares > 0 {
		workers = w.usable()
	}
	if workers == 0 {
		w.flushHere(outboxes)
		return
	}
	shares = min(shares, workers)
	for share := range shares {
		// The workers of the previous pass may still be busy, so they come last.
		w.next = (w.next + 1) % workers
		k := w.workers[w.next]
		k.mu.Lock()
		// Each takes every nth outbox, because the large ones of consumers are neighbours.
		for i := share; i < len(outboxes); i += shares {
			k.outboxes = append(k.outboxes, outboxes[i])
		}
		k.mu.Unlock()
		k.wake.Signal()
	}
}

// Stop waits for the outstanding writes, and ends the goroutines.
func (w *Workers[O]) Stop() {
	w.stopping.Store(true)
	for _, k := range w.workers {
		k.wake.Signal()
	}
	w.running.Wait()
}

// usable returns the number of workers that have a core. The process's CPU limit can fall.
func (w *Workers[O]) usable() int { return min(len(w.workers), procs.Workers()) }

func (w *Workers[O]) flushHere(outboxes []O) {
	if len(outboxes) >= burstOutboxes {
		procs.BeginBurst()
		defer procs.EndBurst()
	}
	if len(outboxes) >= minItems {
		began := procs.Now()
		defer func() { w.flushCost.observe(len(outboxes), procs.Now()-began) }()
	}
	for _, o := range outboxes {
		o.Flush()
	}
}

func (w *Workers[O]) work(k *worker[O]) {
	var yielder procs.Yielder
	var outboxes []O
	for stopping := false; !stopping; {
		k.wake.Wait()
		stopping = w.stopping.Load() // before the swap, so that no outbox is left
		w.encodeIfAssigned(k)
		k.mu.Lock()
		outboxes, k.outboxes = k.outboxes, outboxes[:0]
		k.mu.Unlock()
		began := procs.Now()
		for _, o := range outboxes {
			o.Flush()
			w.encodeIfAssigned(k) // the next pass waits for it
		}
		now := procs.Now()
		if len(outboxes) > 0 {
			w.flushCost.observe(len(outboxes), now-began)
		}
		clear(outboxes)
		yielder.Yield(now)
	}
}

func (w *Workers[O]) encodeIfAssigned(k *worker[O]) {
	if !k.assigned.Load() {
		return
	}
	k.assigned.Store(false)
	last := w.encodeShare(k.share)
	if last {
		w.encoded.Signal()
	}
}

// encodeShare reports whether the share was the last to end. Each share first wakes a few others,
// because waking them all would be a serial stage of its own.
func (w *Workers[O]) encodeShare(share int) (last bool) {
	const fanOut = 4
	for i := share * fanOut; i < min((share+1)*fanOut, w.shares-1); i++ {
		w.workers[i].assigned.Store(true)
		w.workers[i].wake.Signal()
	}
	began := procs.Now()
	w.encode(share, w.shares)
	w.busy.Add(int64(procs.Now() - began))
	return w.left.Add(-1) == 0
}
