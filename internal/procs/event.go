package procs

import "sync/atomic"

// Event wakes one goroutine. With spare Ps the goroutine sleeps in the kernel and keeps its thread.
// Waking it through the scheduler would start two threads: one for it, and one that looks for work.
type Event struct {
	futex    atomic.Uint32 // 1 after Signal
	inKernel atomic.Bool   // the goroutine waits on futex, and otherwise on tokens
	tokens   chan struct{}
	sleeper  Sleeper
}

// NewEvent returns an event that has not been signalled.
func NewEvent() *Event { return &Event{tokens: make(chan struct{}, 1)} }

// Wait returns once Signal has been called since the previous Wait.
func (e *Event) Wait() {
	for {
		// This precedes the check, which therefore sees a Signal that has used the other way.
		inKernel := Reserved()
		e.inKernel.Store(inKernel)
		if e.futex.Swap(0) != 0 {
			return
		}
		if inKernel {
			e.sleeper.futexWait(&e.futex)
		} else {
			<-e.tokens
		}
	}
}

// Signal never blocks.
func (e *Event) Signal() {
	e.futex.Store(1)
	if e.inKernel.Load() {
		futexWake(&e.futex)
		return
	}
	select {
	case e.tokens <- struct{}{}:
	default:
	}
}

// Wakeup is a Signal that its owner sends later. The zero value has nothing to send.
type Wakeup struct{ Event *Event }

// Owed reports whether a goroutine sleeps until Send is called.
func (w Wakeup) Owed() bool { return w.Event != nil }

// Send must be called exactly once if the wakeup is Owed.
func (w Wakeup) Send() {
	if w.Event != nil {
		w.Event.Signal()
	}
}
