package procs

import (
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// burstCore is 1 plus the number of the core on which the current burst began, or 0.
var burstCore atomic.Uint32

// BeginBurst announces that the calling thread writes to many clients until EndBurst.
//
// The first clients respond while the thread is still writing. If their event loop shares its core,
// the kernel switches to the loop and back for each response. Bursts must not overlap.
func BeginBurst() {
	if Reserved() {
		burstCore.Store(1 + currentCore())
	}
}

// EndBurst ends the burst.
func EndBurst() { burstCore.Store(0) }

// YieldToBurst lets a burst on the caller's core finish. An event loop calls it when it has woken up,
// and then finds the responses together.
func YieldToBurst() {
	if burstIsHere() {
		YieldCore()
	}
}

// burstIsHere is false on other cores, where a yield would only give way to other programs.
func burstIsHere() bool {
	core := burstCore.Load()
	return core != 0 && core == 1+currentCore()
}

func currentCore() (core uint32) {
	unix.RawSyscall(unix.SYS_GETCPU, uintptr(unsafe.Pointer(&core)), 0, 0)
	return core
}
