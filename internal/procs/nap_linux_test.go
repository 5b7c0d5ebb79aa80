package procs

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
)

func TestOnlyFrequentWaitsBeginWithANap(t *testing.T) {
	var c Cadence
	var now time.Duration
	wait := func(d time.Duration) bool {
		now += d
		return c.observe(now)
	}
	for range 100 { // an occasional message, which causes several short waits
		naps := wait(MaxNap)
		for range longWaitCost - 1 {
			naps = wait(time.Millisecond) || naps
		}
		if naps {
			t.Fatal("occasional messages cause naps")
		}
	}
	for range maxCredit {
		wait(time.Millisecond)
	}
	if !wait(MaxNap) {
		t.Error("one slow fsync ends the naps")
	}
	for range maxCredit / longWaitCost {
		wait(time.Second)
	}
	if wait(time.Millisecond) {
		t.Error("an idle goroutine still naps")
	}
}

func TestNapIsSkippedWhenItCannotHelp(t *testing.T) {
	var n Nap
	take := func(ready func() bool) bool {
		n.cadence.credit = maxCredit
		return n.Take(ready)
	}
	never := func() bool { return false }
	if take(never) {
		t.Error("a goroutine naps without spare Ps")
	}
	defer reserve(time.Hour, 0)()
	if take(func() bool { return true }) {
		t.Error("a goroutine naps although its input is there")
	}
	if !take(func() bool { return n.Take(never) }) {
		t.Error("the first goroutine does not nap, or the second does")
	}
	take(func() bool {
		n.Wake()
		if n.asleep.Load() != 0 {
			t.Error("the futex would miss a Wake that follows the check")
		}
		return false
	})
}

func TestWaitersSurviveChangesOfTheSparePs(t *testing.T) {
	runtime.SetDefaultGOMAXPROCS()
	before := runtime.GOMAXPROCS(0)
	defer reserve(time.Hour, 2)()
	ping, pong := NewEvent(), NewEvent()
	var stop atomic.Bool
	go func() {
		for last := false; !last; pong.Signal() {
			ping.Wait()
			last = stop.Load()
		}
	}()
	for round := range 20 {
		spares, want := round%2 == 1, before
		if spares {
			want += Workers() + spare + 2
		}
		Want(spares)
		must.Eventually(t, "the Ps change", func() bool {
			ping.Signal()
			pong.Wait()
			return Reserved() == spares && runtime.GOMAXPROCS(0) == want
		})
	}
	stop.Store(true)
	ping.Signal()
	pong.Wait()
}
