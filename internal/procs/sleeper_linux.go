package procs

import (
	"syscall"
	_ "unsafe" // for go:linkname
)

// Sleeper makes the system calls in which one goroutine waits for work.
//
// Keeping the P pays only while sleeps are short. During a long one, the runtime's monitor thread
// wakes up about 60 times before it takes the P, which triples the cost of an occasional message.
// After a long sleep, the next few therefore give up the P at once.
type Sleeper struct{ sparse int }

// Sleep makes a system call and returns its result, which is negative after an error. Without spare Ps
// it gives up its P at once. The runtime would take that only during a long call, so frequent short
// ones would leave the sockets of other goroutines unpolled for 10 ms at a time.
//
//go:uintptrescapes
func (s *Sleeper) Sleep(trap, a, b, c, d uintptr) int {
	if !Reserved() {
		return int(sleepWithoutP(trap, a, b, c, d))
	}
	began := Now()
	var result uintptr
	if s.sparse > 0 {
		s.sparse--
		result = sleepWithoutP(trap, a, b, c, d)
	} else {
		result, _, _ = syscall.Syscall6(trap, a, b, c, d, 0, 0)
	}
	if Now()-began >= retakeAfter {
		s.sparse = sparseSleeps
	}
	return int(result)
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
func sleepWithoutP(trap, a, b, c, d uintptr) uintptr {
	entersyscallblock()
	result, _, _ := syscall.RawSyscall6(trap, a, b, c, d, 0, 0)
	exitsyscall()
	return result
}

// The runtime keeps these two stable for outside callers (go.dev/issue/67401).

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()
