package procs

import (
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestOnlyTheCoreOfABurstYieldsToIt(t *testing.T) {
	defer reserve(time.Hour, 0)()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		t.Fatal(err)
	}
	defer unix.SchedSetaffinity(0, &allowed)
	var cores []int
	for core := 0; len(cores) < allowed.Count(); core++ {
		if allowed.IsSet(core) {
			cores = append(cores, core)
		}
	}
	moveTo := func(core int) {
		var set unix.CPUSet
		set.Set(core)
		if err := unix.SchedSetaffinity(0, &set); err != nil {
			t.Fatal(err)
		}
	}

	moveTo(cores[0])
	BeginBurst()
	for _, core := range cores {
		moveTo(core)
		if got := burstIsHere(); got != (core == cores[0]) {
			t.Errorf("burst on core %d: core %d yields: %v", cores[0], core, got)
		}
	}
	EndBurst()
	moveTo(cores[0])
	if burstIsHere() {
		t.Error("the core yields after the burst has ended")
	}
}
