package procs

import (
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

const futexWaitPrivate, futexWakePrivate = 128, 129

// futexWait sleeps while the word is 0. It may return early.
func (s *Sleeper) futexWait(word *atomic.Uint32) {
	s.Sleep(syscall.SYS_FUTEX, uintptr(unsafe.Pointer(word)), futexWaitPrivate, 0, 0)
}

// futexWaitFor sleeps for up to limit while the word has the value. It may return early.
func futexWaitFor(word *atomic.Uint32, value uint32, limit time.Duration) {
	timeout := syscall.NsecToTimespec(int64(limit))
	syscall.Syscall6(syscall.SYS_FUTEX, uintptr(unsafe.Pointer(word)), futexWaitPrivate, uintptr(value), uintptr(unsafe.Pointer(&timeout)), 0, 0)
}

func futexWake(word *atomic.Uint32) {
	syscall.RawSyscall(syscall.SYS_FUTEX, uintptr(unsafe.Pointer(word)), futexWakePrivate, 1)
}
