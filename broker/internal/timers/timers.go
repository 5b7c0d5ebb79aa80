// Package timers serves any number of deadlines with one goroutine and one runtime timer.
//
// Deadlines that expire data use the wall clock, and all others the monotonic clock. Each clock has
// its own heap, so a step of the wall clock moves only its own deadlines. All times are in ms.
//
// Invariants:
//   - A key has at most one deadline, which PopDue returns once.
//   - The most overdue deadline of both clocks is returned first.
//   - A step of the wall clock is noticed within ten seconds. A large step back makes all of its
//     deadlines due, so their owners must check the time and set them again.
//   - The lock is a leaf, and is not held during the callback. Callers may hold any other lock.
package timers

import (
	"container/heap"
	"sync"
	"time"
)

// Clock selects the clock of a deadline.
type Clock uint8

const (
	Monotonic Clock = iota
	Wall
)

// pollMillis is the longest sleep while a deadline is set.
const pollMillis = 10_000

// Schedule has a deadline for each of its keys. Any goroutine may use it.
type Schedule[K comparable] struct {
	clocks     func() (wall, mono int64)
	wake       chan struct{} // holds one token: the earliest deadline may have changed
	quit, done chan struct{} // set by Start

	mu       sync.Mutex         // guards the fields below
	heaps    [2]deadlineHeap[K] // by Clock
	byKey    map[K]*deadline[K]
	lastWall int64 // the previous reading of untilNext
}

// New returns an empty schedule. It accepts deadlines before Start.
func New[K comparable](clocks func() (wall, mono int64)) *Schedule[K] {
	return &Schedule[K]{
		clocks: clocks, byKey: make(map[K]*deadline[K]),
		wake: make(chan struct{}, 1),
	}
}

// Start starts a goroutine that calls fire for as long as a deadline is due. fire takes some of the
// due keys with PopDue.
func (s *Schedule[K]) Start(fire func()) {
	s.quit = make(chan struct{})
	s.done = make(chan struct{})
	go s.run(fire)
}

// Stop ends the goroutine and waits for it. The deadlines stay, and Start may follow again.
func (s *Schedule[K]) Stop() {
	close(s.quit)
	<-s.done
}

// Set sets or replaces the deadline of a key. A key must always use the same clock.
func (s *Schedule[K]) Set(key K, clock Clock, at int64) { s.set(key, clock, at, true) }

// SetEarlier is Set, except that it never postpones a deadline.
func (s *Schedule[K]) SetEarlier(key K, clock Clock, at int64) { s.set(key, clock, at, false) }

func (s *Schedule[K]) set(key K, clock Clock, at int64, postpone bool) {
	s.mu.Lock()
	d, h := s.byKey[key], &s.heaps[clock]
	switch {
	case d == nil:
		d = &deadline[K]{key: key, at: at, clock: clock}
		s.byKey[key] = d
		heap.Push(h, d)
	case at < d.at, at > d.at && postpone:
		d.at = at
		heap.Fix(h, int(d.index))
	}
	first := d.index == 0
	s.mu.Unlock()
	if first {
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// Cancel removes the deadlines of the keys that have one.
func (s *Schedule[K]) Cancel(keys ...K) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		if d := s.byKey[key]; d != nil {
			s.remove(d)
		}
	}
}

// PopDue removes and returns the key that is most overdue at the given times.
func (s *Schedule[K]) PopDue(wall, mono int64) (key K, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d, left := s.next(wall, mono)
	if d == nil || left > 0 {
		return key, false
	}
	s.remove(d)
	return d.key, true
}

// Len returns the number of deadlines.
func (s *Schedule[K]) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byKey)
}

func (s *Schedule[K]) run(fire func()) {
	defer close(s.done)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		wait := s.untilNext()
		if wait > 0 {
			timer.Reset(wait)
			select {
			case <-s.quit:
				return
			case <-s.wake:
			case <-timer.C:
			}
			continue
		}
		select {
		case <-s.quit:
			return
		default:
			fire()
		}
	}
}

// untilNext returns how long run may sleep. It also handles a step back of the wall clock.
func (s *Schedule[K]) untilNext() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.byKey) == 0 {
		return time.Hour
	}
	wall, mono := s.clocks()
	if s.lastWall-wall > pollMillis {
		// Overdue work is set for the time at which it was found, which is now in the future. A
		// common upper bound keeps the heap's order.
		for _, d := range s.heaps[Wall] {
			d.at = min(d.at, wall)
		}
	}
	s.lastWall = wall
	_, left := s.next(wall, mono)
	return time.Duration(min(left, pollMillis)) * time.Millisecond
}

// next returns the first deadline and the time until then, or nil. s.mu must be held.
func (s *Schedule[K]) next(wall, mono int64) (d *deadline[K], left int64) {
	if h := s.heaps[Wall]; len(h) > 0 {
		d, left = h[0], h[0].at-wall
	}
	if h := s.heaps[Monotonic]; len(h) > 0 && (d == nil || h[0].at-mono < left) {
		d, left = h[0], h[0].at-mono
	}
	return d, left
}

// remove deletes a deadline. s.mu must be held.
func (s *Schedule[K]) remove(d *deadline[K]) {
	heap.Remove(&s.heaps[d.clock], int(d.index))
	delete(s.byKey, d.key)
}

type deadline[K any] struct {
	key   K
	at    int64
	index int32 // in its heap
	clock Clock
}

// deadlineHeap implements heap.Interface, with the earliest deadline first.
type deadlineHeap[K any] []*deadline[K]

func (h deadlineHeap[K]) Len() int           { return len(h) }
func (h deadlineHeap[K]) Less(i, j int) bool { return h[i].at < h[j].at }

func (h deadlineHeap[K]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = int32(i), int32(j)
}

func (h *deadlineHeap[K]) Push(x any) {
	d := x.(*deadline[K])
	d.index = int32(len(*h))
	*h = append(*h, d)
}

func (h *deadlineHeap[K]) Pop() any {
	last := len(*h) - 1
	d := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return d
}
