package commit

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/procs"
	"github.com/firemq/firemq/internal/seeded"
)

func TestSharesRunOnceAndConcurrently(t *testing.T) {
	test := func(t *testing.T) {
		var w Workers
		defer w.Stop()
		var started sync.WaitGroup
		var runs []int
		stage := &Stage{Serve: func(share, _ int) {
			started.Done()
			started.Wait() // blocks forever if two shares have the same goroutine
			runs[share]++
		}}
		random := seeded.Rand(t)
		for range 20 {
			shares := 1 + random.IntN(24)
			runs = make([]int, shares)
			started.Add(shares)
			w.Run(stage, shares, random.IntN(10))
			if slices.Min(runs) != 1 || slices.Max(runs) != 1 {
				t.Fatalf("runs by share: %v", runs)
			}
		}
	}
	t.Run("scheduler", test)
	t.Setenv("GOMAXPROCS", "")
	defer procs.Reserve()()
	t.Run("spare Ps", test)
}

func TestSharesFollowCoresAndCost(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, c := range []struct {
		cores, items int
		perItem      time.Duration
		want         int
	}{
		{1, 1000, minShare, 1},
		{2, 1000, minShare, 1},
		{4, 1000, minShare, 3},
		{16, 1000, minShare, 15},
		{16, 55, minShare / 10, 5},
		{16, 15, minShare / 10, 1},
		{16, 4, time.Second, 4},
		{16, 2, time.Second, 1},
		{16, 0, time.Second, 1},
	} {
		runtime.GOMAXPROCS(c.cores)
		var stage Stage
		for range 100 {
			stage.observe(10, 10*c.perItem)
		}
		if got := new(Workers).Shares(&stage, c.items); got != c.want {
			t.Errorf("%+v: %d shares", c, got)
		}
	}
}

func TestPreemptionDoesNotDivideCheapWork(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(16))
	stage := Stage{perItem: minShare / 100}
	stage.observe(10, time.Second)
	if got := new(Workers).Shares(&stage, 10); got != 1 {
		t.Errorf("%d shares", got)
	}
}

func TestDividedStageDoesNotAllocate(t *testing.T) {
	var w Workers
	defer w.Stop()
	stage := &Stage{Serve: func(int, int) {}}
	if n := testing.AllocsPerRun(100, func() { w.Run(stage, 8, 100) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestPartitionerIsStableAndEven(t *testing.T) {
	random := seeded.Rand(t)
	var p Partitioner
	for range 100 {
		keys := make([]int, 1+random.IntN(16)) // by share
		p.Reset(len(keys))
		seen := map[uint32]int{}
		for range random.IntN(200) {
			key := 16 * random.Uint32N(60) // a plain modulus would leave shares empty
			share := p.Share(key)
			if before, known := seen[key]; !known {
				seen[key] = share
				keys[share]++
			} else if before != share {
				t.Fatalf("key %d moved from share %d to %d", key, before, share)
			}
		}
		if slices.Max(keys)-slices.Min(keys) > 1 || slices.Index(append(keys, 0), 0) != p.Used() {
			t.Fatalf("keys by share: %v, with %d shares used", keys, p.Used())
		}
	}
}
