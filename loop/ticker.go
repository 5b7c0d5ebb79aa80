package loop

import (
	"container/heap"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/monotonic"
)

// tickSchedule orders the open connections by the time of their next tick. A connection that skips
// its ticks costs nothing until then.
type tickSchedule struct {
	mu      sync.Mutex // a leaf
	pending tickHeap
	round   int64 // the time of the current or last round of ticks
}

// tickState is a connection's part of the tickSchedule.
type tickState struct {
	requested atomic.Bool // it is scheduled for the next round
	skipUntil int64       // see SkipTicks; owned by the ticker

	// Guarded by tickSchedule.mu.
	open      bool
	scheduled bool
	position  int32 // in the heap
}

// SkipTicks omits the session's OnTick calls before the given time, which may be math.MaxInt64.
// The next tick comes anyway if the connection reads, writes, runs a task, pauses or resumes, or
// after RequestTick. Only OnTick may call it, and it applies until the next OnTick.
func (c *Conn) SkipTicks(until int64) { c.ticks.skipUntil = until }

// RequestTick cancels SkipTicks. Any goroutine may call it, with any lock held.
func (c *Conn) RequestTick() {
	if !c.ticks.requested.Load() {
		c.srv.schedule.add(c, 0)
	}
}

// open starts the ticks of c.
func (s *tickSchedule) open(c *Conn) {
	s.mu.Lock()
	c.ticks.open = true
	s.mu.Unlock()
	s.add(c, 0)
}

// close ends the ticks of c.
func (s *tickSchedule) close(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.ticks.open = false
	if c.ticks.scheduled {
		heap.Remove(&s.pending, int(c.ticks.position))
	}
}

// add schedules a tick for the given time or the next round, unless an earlier one is scheduled.
func (s *tickSchedule) add(c *Conn, at int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &c.ticks
	if !t.open || at == math.MaxInt64 {
		return
	}
	if at <= s.round {
		at = s.round + 1
		t.requested.Store(true)
	}
	if !t.scheduled {
		heap.Push(&s.pending, c)
	}
	entry := &s.pending[t.position]
	if at < entry.at {
		entry.at = at
		heap.Fix(&s.pending, int(t.position))
	}
}

// takeDue returns a connection whose tick is due, or nil.
func (s *tickSchedule) takeDue(now int64) *Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.round = now
	if len(s.pending) == 0 || s.pending[0].at > now {
		return nil
	}
	c := heap.Pop(&s.pending).(*Conn)
	// Cleared before the tick reads any state, so that a later change requests another one.
	c.ticks.requested.Store(false)
	return c
}

// run makes one round of ticks.
func (s *tickSchedule) run(now int64) {
	for c := s.takeDue(now); c != nil; c = s.takeDue(now) {
		c.ticks.skipUntil = 0
		c.tick(now)
		s.add(c, c.ticks.skipUntil)
	}
}

func (s *Server) tick() {
	t := time.NewTicker(s.opt.Tick)
	defer t.Stop()
	for {
		select {
		case <-s.stopTick:
			return
		case <-t.C:
			// On a busy machine the ticker's own time can be long ago.
			s.schedule.run(monotonic.Nanos())
		}
	}
}

type scheduledTick struct {
	at   int64 // monotonic.Nanos
	conn *Conn
}

// tickHeap implements heap.Interface.
type tickHeap []scheduledTick

func (h tickHeap) Len() int           { return len(h) }
func (h tickHeap) Less(i, j int) bool { return h[i].at < h[j].at }

func (h tickHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].conn.ticks.position = int32(i)
	h[j].conn.ticks.position = int32(j)
}

// Push adds a connection with the latest possible time. Push and Pop pass the connection alone,
// because boxing an entry would allocate.
func (h *tickHeap) Push(x any) {
	c := x.(*Conn)
	c.ticks.scheduled = true
	c.ticks.position = int32(len(*h))
	*h = append(*h, scheduledTick{math.MaxInt64, c})
}

func (h *tickHeap) Pop() any {
	last := len(*h) - 1
	c := (*h)[last].conn
	c.ticks.scheduled = false
	(*h)[last] = scheduledTick{}
	*h = (*h)[:last]
	return c
}
