package procs

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"
)

func TestSleeperGivesUpItsPOnlyAfterALongSleep(t *testing.T) {
	defer reserve(time.Hour, 0)()
	var s Sleeper
	var word atomic.Uint32
	for range 2 { // first with the P, then without
		word.Store(0)
		time.AfterFunc(10*retakeAfter, func() {
			runtime.GC() // must not wait for the sleeper
			word.Store(1)
			futexWake(&word)
		})
		for word.Load() == 0 {
			s.futexWait(&word)
		}
		if s.sparse == 0 {
			t.Fatal("the next sleep would keep its P")
		}
	}
	// The word is set, so these return at once, unless the machine stalls.
	for i := 0; s.sparse > 0; i++ {
		if i == 100*sparseSleeps {
			t.Fatal("short sleeps still give up their P")
		}
		s.futexWait(&word)
	}
}
