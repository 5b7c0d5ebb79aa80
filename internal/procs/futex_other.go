//go:build !linux

package procs

import (
	"sync/atomic"
	"time"
)

// Reserve does nothing on this platform, so no Event or Nap uses a futex.

func (*Sleeper) futexWait(*atomic.Uint32) { panic("BUG: procs: no futex on this platform") }

func futexWaitFor(*atomic.Uint32, uint32, time.Duration) {
	panic("BUG: procs: no futex on this platform")
}

func futexWake(*atomic.Uint32) { panic("BUG: procs: no futex on this platform") }

// Sleeper has state only on Linux.
type Sleeper struct{}

// YieldCore does nothing on this platform.
func YieldCore() {}

// BeginBurst does nothing on this platform.
func BeginBurst() {}

// EndBurst does nothing on this platform.
func EndBurst() {}
