package broker

import (
	"container/heap"
	"sync"
	"time"

	"github.com/firemq/firemq/broker/queue"
)

// timers wakes queues whose head message expires, and deletes queues whose x-expires lease ran
// out. It is one goroutine and one timer for the broker; a queue has at most one
// entry of each kind. Entries of the kind headExpiry have wall-clock times, and all others
// monotonic ones.
type timers struct {
	b    *Broker
	wake chan struct{} // holds one token: the earliest entry changed
	quit chan struct{}
	over chan struct{}

	mu         sync.Mutex // a leaf
	wall, mono timerHeap  // guarded by mu
	items      map[timerKey]*timerItem
	lastLook   int64 // the wall time that untilNext last saw

	vacantExchanges map[vacantExchange]int64 // monotonic deadlines; guarded by Broker.topo
}

type timerKind uint8

const (
	headExpiry timerKind = iota
	idleLease
	readRetry
	deadLetterRetry
	markIdle
	deliveryLogDue
	queueVacancy
	holderCheck
	exchangeVacancy // has no queue
	timerKinds
)

type timerKey struct {
	q    *Queue
	kind timerKind
}

type timerItem struct {
	timerKey
	at int64 // ms
	i  int   // place in the heap
}

func newTimers(b *Broker) *timers {
	return &timers{
		b: b, wake: make(chan struct{}, 1), quit: make(chan struct{}), over: make(chan struct{}),
		items: make(map[timerKey]*timerItem), vacantExchanges: make(map[vacantExchange]int64),
	}
}

func (t *timers) start() { go t.run() }

func (t *timers) stop() {
	close(t.quit)
	<-t.over
}

// expiry asks for q to be looked at when its head expires. q's lock is held.
func (t *timers) expiry(q *Queue, at int64) { t.set(timerKey{q, headExpiry}, at) }

// lease asks for q's idle time to be looked at in ms from now.
func (t *timers) lease(q *Queue, ms int64) { t.set(timerKey{q, idleLease}, t.b.mono()+ms) }

// forget drops what is set for q.
func (t *timers) forget(q *Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for kind := range timerKinds {
		if it := t.items[timerKey{q, kind}]; it != nil {
			heap.Remove(t.heapOf(kind), it.i)
			delete(t.items, it.timerKey)
		}
	}
}

func (t *timers) heapOf(kind timerKind) *timerHeap {
	if kind == headExpiry {
		return &t.wall
	}
	return &t.mono
}

func (t *timers) set(k timerKey, at int64) { t.schedule(k, at, true) }

// setEarlier is set, except that it never postpones the timer.
func (t *timers) setEarlier(k timerKey, at int64) { t.schedule(k, at, false) }

func (t *timers) schedule(k timerKey, at int64, postpone bool) {
	t.mu.Lock()
	it, h := t.items[k], t.heapOf(k.kind)
	switch {
	case it == nil:
		it = &timerItem{timerKey: k, at: at}
		t.items[k] = it
		heap.Push(h, it)
	case at < it.at, at > it.at && postpone:
		it.at = at
		heap.Fix(h, it.i)
	}
	first := (*h)[0] == it
	t.mu.Unlock()
	if first {
		select {
		case t.wake <- struct{}{}:
		default:
		}
	}
}

// timerLook is how often the clock is looked at while something is set: what is due after it was set
// forward comes so much late at most.
const timerLook = 10 * time.Second

// next returns the heap whose first entry is due first, and the ms until then. It returns nil if
// there is no entry. t.mu is held.
func (t *timers) next(now, mono int64) (h *timerHeap, left int64) {
	if len(t.wall) > 0 {
		h, left = &t.wall, t.wall[0].at-now
	}
	if len(t.mono) > 0 && (h == nil || t.mono[0].at-mono < left) {
		h, left = &t.mono, t.mono[0].at-mono
	}
	return h, left
}

// untilNext returns how long run may sleep.
func (t *timers) untilNext() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.items) == 0 {
		return time.Hour
	}
	now, mono := t.b.clocks()
	if t.lastLook-now > timerLook.Milliseconds() {
		// Overdue work is set for the time at which it was found. After a step back, each queue
		// therefore sets its timer again. A common upper bound keeps the heap's order.
		for _, it := range t.wall {
			it.at = min(it.at, now)
		}
	}
	t.lastLook = now
	_, left := t.next(now, mono)
	return time.Duration(min(left, timerLook.Milliseconds())) * time.Millisecond
}

func (t *timers) run() {
	defer close(t.over)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		if wait := t.untilNext(); wait > 0 {
			timer.Reset(wait)
			select {
			case <-t.quit:
				return
			case <-t.wake:
			case <-timer.C:
			}
			continue
		}
		select {
		case <-t.quit:
			return
		default:
			t.fire()
		}
	}
}

// fireBatch is how many queues one turn of the timers serves.
const fireBatch = 64

// fire serves what is due. What expires at the same time does so in all queues before dead letters of one
// reach another, as in RabbitMQ.
func (t *timers) fire() {
	turn := t.b.newTurn()
	defer turn.free()
	for n := 0; n < fireBatch && len(turn.dead) < deadBatch; n++ {
		t.mu.Lock()
		h, left := t.next(turn.now, turn.mono)
		if h == nil || left > 0 {
			t.mu.Unlock()
			return
		}
		it := heap.Pop(h).(*timerItem)
		delete(t.items, it.timerKey)
		t.mu.Unlock()
		switch it.kind {
		case headExpiry:
			it.q.expire(turn)
		case idleLease:
			t.idle(it.q, turn)
		case readRetry:
			it.q.locked(turn, (*Queue).retryRead)
		case deadLetterRetry:
			it.q.locked(turn, (*Queue).retryDeadLetters)
		case markIdle:
			it.q.locked(turn, (*Queue).checkMark)
		case deliveryLogDue:
			it.q.locked(turn, (*Queue).flushDeliveryLog)
		case queueVacancy:
			it.q.endVacancy(turn)
		case holderCheck:
			it.q.checkHolder(turn)
		case exchangeVacancy:
			t.b.endExchangeVacancies(turn.mono)
		}
	}
}

// locked calls f with q.mu held, unless q is deleted.
func (q *Queue) locked(t *turn, f func(*Queue, *turn)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.deleted {
		f(q, t)
	}
}

// expire removes what has expired at q's head.
func (q *Queue) expire(t *turn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.deleted {
		return
	}
	if len(q.unreadDead()) > 0 {
		return // nextUnread sets the timer again
	}
	if q.limbo > 0 {
		// Another turn has its dead still at hand. They go first, so that dead letters keep their order.
		wait := int64(1)
		if q.b.upkeep.burying.Load() { // as long as the disk has no room, perhaps
			wait = roomRetry.Milliseconds()
		}
		q.b.timers.expiry(q, t.now+wait)
		return
	}
	q.sm.Expire(t.now, &t.fx)
	q.apply(t)
	q.dispatch(t)
}

// idle deletes q when nobody used it for its x-expires, else looks again when that could be.
func (t *timers) idle(q *Queue, turn *turn) {
	ms := q.settings.Load().Config.Expires
	if ms == queue.None { // a policy went
		return
	}
	q.mu.Lock()
	if q.consumers.Len() > 0 {
		q.used.Store(turn.mono)
	}
	left := q.used.Load() + ms - turn.mono
	deleted := q.deleted
	q.mu.Unlock()
	if deleted {
		return
	}
	if left > 0 {
		t.lease(q, left)
		return
	}
	t.b.deleteQueue(q, turn, func() bool { return q.consumers.Len() == 0 && q.used.Load()+ms <= turn.mono })
}

// timerHeap orders entries by time (container/heap).
type timerHeap []*timerItem

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].at < h[j].at }
func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].i, h[j].i = i, j
}
func (h *timerHeap) Push(x any) {
	it := x.(*timerItem)
	it.i = len(*h)
	*h = append(*h, it)
}
func (h *timerHeap) Pop() any {
	old := *h
	it := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return it
}
