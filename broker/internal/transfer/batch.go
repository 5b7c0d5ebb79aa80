package transfer

import (
	"cmp"
	"runtime"
	"slices"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// Run executes the transfer. Result is valid even with an error. Errors: those of browse.Select, those
// of Target, and ResourceError (dead letters are late).
func (x *Transfer) Run() *base.Error {
	if e := x.selectWith(&batcher{Transfer: x}); e != nil {
		return e
	}
	e := x.Target.Sync()
	x.countDrops(x.Guard.streamDrops()) // a stream removes segments after the commit
	return e
}

// batcher is the browse.Executor of Run.
type batcher struct {
	*Transfer
	batch []Item
}

// Add implements browse.Executor.
func (x *batcher) Add(m *browse.Browsed) {
	it, origin, e := x.pick(m, x.NeedsBodies(), nil)
	if e != nil {
		x.fail(e)
		return
	}
	if x.Request.Deed != browse.Delete {
		it.Copy = x.Source.Copy(m.Msg, origin)
		x.keepDueTime(&it, browse.PublishersDue(m))
	}
	x.batch = append(x.batch, it)
}

// keepDueTime delays the copy of a scheduled message. A stream has no delays.
func (x *batcher) keepDueTime(it *Item, due int64) {
	if due > x.Now() && !slices.ContainsFunc(it.To, Queue.IsStream) {
		it.Copy.Delay, it.Copy.DueAt = due, true
		it.Copy.StoreDelayed()
	}
}

// Execute implements browse.Executor.
func (x *batcher) Execute() *base.Error {
	runtime.Gosched() // a long transfer must not delay the event loops
	batch := x.batch
	x.batch = batch[:0]
	defer clear(batch)
	if len(batch) == 0 || !x.awaitSpace(batch) {
		return nil
	}
	overflow := x.approveOverflow(batch)
	n, e := x.Target.Begin(batch)
	release(batch[n:])
	for rest := batch[:n]; len(rest) > 0; {
		length := runLength(rest)
		x.execute(rest[:length])
		rest = rest[length:]
	}
	x.countDrops(x.Target.End())
	if e == nil {
		e = x.awaitDeadLetters(overflow)
	}
	if e != nil || x.Target.Behind() {
		return cmp.Or(x.Target.Sync(), e)
	}
	return nil
}

func release(items []Item) {
	for i := range items {
		items[i].Copy.Release()
	}
}

// awaitSpace fails the whole batch if it returns false.
func (x *batcher) awaitSpace(batch []Item) bool {
	e := x.Source.AwaitSpace(batch)
	if e == nil {
		return true
	}
	release(batch)
	for i := range batch {
		x.fail(e)
		for _, q := range batch[i].To {
			x.Guard.stopped[q] = e
		}
	}
	return false
}

// approveOverflow sets Item.mayOverflow. It returns nil if that needed no forecast. A message without
// the approval meets the limits in Guard.admit, under the destination's lock.
func (x *batcher) approveOverflow(batch []Item) *forecast.Forecast {
	forwards := func(q Queue) bool { return forecast.DeadLettersExcess(q) }
	needed := func(it Item) bool { return slices.ContainsFunc(it.To, forwards) }
	if x.Guard.mode != StopAtLoss || !slices.ContainsFunc(batch, needed) {
		return nil
	}
	f := x.newForecast()
	for i := range batch {
		it := &batch[i]
		it.mayOverflow = f.ApproveOverflow(it.Copy, it.Place, x.futuresOf(f, it.To))
	}
	return f
}

// awaitDeadLetters waits for the batch's dead letters that have to be read from disk, if their targets
// have limits. The next forecast would otherwise assign their room again. f may be nil.
func (x *batcher) awaitDeadLetters(f *forecast.Forecast) *base.Error {
	if f == nil {
		return nil
	}
	late := x.Target.AwaitDeadLetters(f.FeedersOfBounded(), f.Deadline)
	if late == nil {
		return nil
	}
	x.Result.More = false // the next request would not know of them
	return base.Errorf(base.ResourceError, "%s has not forwarded its dead letters within %v; repeat the action when it has none in transit",
		nameOf(late), forecast.Timeout)
}

// runLength returns how many items, from the first one on, can be added under one lock of each queue.
func runLength(items []Item) int {
	first, n := &items[0], 1
	if needsSingles(first.To) {
		return n
	}
	for n < len(items) && slices.Equal(first.To, items[n].To) && first.mayOverflow == items[n].mayOverflow {
		n++
	}
	return n
}

// needsSingles reports whether messages for these queues must be added one at a time. That is so for
// admitAll, and for a TTL of 0, whose messages would otherwise take room until the run ends.
func needsSingles(queues []Queue) bool {
	return slices.ContainsFunc(queues, func(q Queue) bool {
		s := q.Settings()
		return forecast.Bounded(q, s) && (len(queues) > 1 || s.Config.MessageTTL == 0)
	})
}

func (x *batcher) execute(run []Item) {
	if x.Request.Deed == browse.Copy {
		x.put(run)
	} else {
		x.Source.Take(run, x.put)
	}
}

// put adds the copies of a run to their destinations, and counts the results.
func (x *batcher) put(run []Item) []Refusal {
	refusals := x.offer(run)
	for _, r := range refusals {
		if r.Err == nil {
			x.Result.Done++
		} else {
			x.fail(cmp.Or(x.Guard.stopped[r.By], r.Err))
		}
	}
	return refusals
}

func (x *batcher) offer(run []Item) []Refusal {
	if len(run) == 0 || x.Request.Deed == browse.Delete {
		return make([]Refusal, len(run))
	}
	if len(run) == 1 {
		if e := x.admitAll(&run[0]); e != nil {
			release(run)
			return []Refusal{{Err: e}}
		}
	}
	mayOverflow := run[0].mayOverflow
	refusals, dropped := x.Target.Put(run, func(q Queue, state *queue.Queue, m *message.Message) bool {
		return x.Guard.admitNow(q, state, m, mayOverflow) == nil
	})
	x.countDrops(dropped)
	return refusals
}

// admitAll asks all destinations of a message first. Otherwise a repeated replay would duplicate the
// message in those that have room.
func (x *batcher) admitAll(it *Item) (e *base.Error) {
	for _, q := range it.To {
		state := q.LockState()
		e = cmp.Or(e, x.Guard.admitNow(q, state, it.Copy, it.mayOverflow))
		q.UnlockState()
	}
	return e
}
