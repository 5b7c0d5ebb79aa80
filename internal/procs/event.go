package procs

import "sync/atomic"

// Event wakes one goroutine. With spare Ps the goroutine sleeps in the kernel and keeps its thread.
// Waking it through the scheduler would start two threads: one for it, and one that looks for work.
type Event struct {
	tokens  chan struct{} // nil if the futex is used
	futex   atomic.Uint32 // 1 after Signal
	sleeper Sleeper
}

// NewEvent returns an event that has not been signalled.
func NewEvent() *Event {
	if Reserved() {
		return new(Event)
	}
	return &Event{tokens: make(chan struct{}, 1)}
}

// Wait returns once Signal has been called since the previous Wait.
func (e *Event) Wait() {
	if e.tokens != nil {
		<-e.tokens
		return
	}
	for e.futex.Swap(0) == 0 {
		e.sleeper.futexWait(&e.futex)
	}
}

// Signal never blocks.
func (e *Event) Signal() {
	if e.tokens == nil {
		e.futex.Store(1)
		futexWake(&e.futex)
		return
	}
	select {
	case e.tokens <- struct{}{}:
	default:
	}
}
