package commit

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/procs"
	"github.com/firemq/firemq/internal/seeded"
)

type flushFunc func()

func (f flushFunc) Flush() { f() }

func startWorkers(t *testing.T, encode func(share, shares int)) *Workers[flushFunc] {
	w := NewWorkers[flushFunc](encode)
	w.Start()
	t.Cleanup(w.Stop)
	return w
}

func forceWorkers(t *testing.T, n int) {
	procs.ForcedWorkers = n
	t.Cleanup(func() { procs.ForcedWorkers = 0 })
}

func TestSharesRunOnceAndConcurrently(t *testing.T) {
	forceWorkers(t, 23)
	test := func(t *testing.T) {
		var started sync.WaitGroup
		var runs []int
		w := startWorkers(t, func(share, _ int) {
			started.Done()
			started.Wait() // blocks forever if two shares have the same goroutine
			runs[share]++
		})
		random := seeded.Rand(t)
		for range 20 {
			shares := 1 + random.IntN(24)
			runs = make([]int, shares)
			started.Add(shares)
			w.Encode(shares, random.IntN(10))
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
		{1, 1000, encodeShareTime, 1},
		{2, 1000, encodeShareTime, 1},
		{4, 1000, encodeShareTime, 3},
		{16, 1000, encodeShareTime, 15},
		{16, 50, encodeShareTime / 10, 5},
		{16, 14, encodeShareTime / 10, 1},
		{16, 4, time.Second, 4},
		{16, 2, time.Second, 1},
		{16, 0, time.Second, 1},
	} {
		runtime.GOMAXPROCS(c.cores)
		w := startWorkers(t, nil)
		for range 100 {
			w.encodeCost.observe(10, 10*c.perItem)
		}
		if got := w.Shares(c.items); got != c.want {
			t.Errorf("%+v: %d shares", c, got)
		}
	}
}

func TestPreemptionDoesNotDivideCheapWork(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(16))
	w := startWorkers(t, nil)
	w.encodeCost.perItem.Store(int64(encodeShareTime / 100))
	w.encodeCost.observe(10, time.Second)
	if got := w.Shares(10); got != 1 {
		t.Errorf("%d shares", got)
	}
}

func TestSlowWritesDoNotDelayThePass(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(6))
	w := startWorkers(t, nil)
	w.flushCost.perItem.Store(int64(flushShareTime))
	var writes atomic.Int64
	proceed := make(chan struct{})
	write := func() {
		<-proceed
		writes.Add(1)
	}
	for range 10 {
		outboxes := slices.Repeat([]flushFunc{write}, 7)
		w.Flush(outboxes)
		clear(outboxes)
	}
	close(proceed)
	w.Stop()
	if n := writes.Load(); n != 70 {
		t.Errorf("%d of 70 outboxes were written before Stop returned", n)
	}
}

func TestDividedPassDoesNotAllocate(t *testing.T) {
	forceWorkers(t, 7) // AllocsPerRun leaves one core
	w := startWorkers(t, func(int, int) {})
	var writes sync.WaitGroup
	outboxes := slices.Repeat([]flushFunc{writes.Done}, 14)
	pass := func() {
		w.Encode(8, 100)
		writes.Add(len(outboxes))
		w.Flush(outboxes)
		writes.Wait()
	}
	if n := testing.AllocsPerRun(100, pass); n != 0 {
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
