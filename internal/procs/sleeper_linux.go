package procs

import (
	"syscall"
	"time"
	"unsafe"
)

const (
	// retakeAfter is the time after which the runtime takes the P from a thread in a system call.
	retakeAfter = 10 * time.Millisecond
	// sparseSleeps is how many sleeps give up their P after a long one. One message causes several.
	sparseSleeps = 8
)

// Sleeper makes the system calls in which one goroutine waits for work.
//
// Keeping the P pays only while sleeps are short. During a long one, the runtime's monitor thread
// wakes up about 60 times before it takes the P, which triples the cost of an occasional message.
// After a long sleep, the next few therefore give up the P at once.
type Sleeper struct{ sparse int }

// Sleep makes a system call that takes a pointer and two numbers, and discards its result.
func (s *Sleeper) Sleep(trap uintptr, p unsafe.Pointer, a, b uintptr) {
	began := Now()
	if s.sparse > 0 {
		s.sparse--
		sleepWithoutP(trap, p, a, b)
	} else {
		syscall.Syscall6(trap, uintptr(p), a, b, 0, 0, 0)
	}
	if Now()-began >= retakeAfter {
		s.sparse = sparseSleeps
	}
}

// YieldCore lets the threads that are waiting for this core run first. It returns at once if there
// are none. Without spare Ps it does nothing, because those threads may be waiting for the P.
func YieldCore() {
	if Reserved() {
		syscall.RawSyscall(syscall.SYS_SCHED_YIELD, 0, 0, 0)
	}
}

// The stack must not grow between the two calls into the runtime.
//
//go:nosplit
//go:norace
func sleepWithoutP(trap uintptr, p unsafe.Pointer, a, b uintptr) {
	entersyscallblock()
	syscall.RawSyscall6(trap, uintptr(p), a, b, 0, 0, 0)
	exitsyscall()
}

// The runtime keeps these two stable for outside callers (go.dev/issue/67401).

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()
