package procs

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

const futexWaitPrivate, futexWakePrivate = 128, 129

// futexWait sleeps while the word is 0. It may return early.
func (s *Sleeper) futexWait(word *atomic.Uint32) {
	s.Sleep(syscall.SYS_FUTEX, uintptr(unsafe.Pointer(word)), futexWaitPrivate, 0, 0)
}

func futexWake(word *atomic.Uint32) {
	syscall.RawSyscall(syscall.SYS_FUTEX, uintptr(unsafe.Pointer(word)), futexWakePrivate, 1)
}
