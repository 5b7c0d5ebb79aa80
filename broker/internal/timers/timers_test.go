package timers

import (
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/seeded"
)

func TestMostOverdueComesFirst(t *testing.T) {
	random := seeded.Rand(t)
	s := New[int](nil)
	now := [...]int64{Monotonic: 1000, Wall: 1_000_000}
	left := map[int]int64{} // the model: the time until each key is due
	for range 10_000 {
		key, delay := random.IntN(20), random.Int64N(100)-70
		clock := Clock(key % 2)
		switch random.IntN(4) {
		case 0:
			s.Set(key, clock, now[clock]+delay)
			left[key] = delay
		case 1:
			s.SetEarlier(key, clock, now[clock]+delay)
			if old, set := left[key]; !set || delay < old {
				left[key] = delay
			}
		case 2:
			s.Cancel(key)
			delete(left, key)
		default:
			first := slices.Min(slices.AppendSeq([]int64{1}, maps.Values(left)))
			got, ok := s.PopDue(now[Wall], now[Monotonic])
			if ok != (first <= 0) || ok && left[got] != first {
				t.Fatalf("PopDue = %d, %t with the deadlines %v", got, ok, left)
			}
			if ok {
				delete(left, got)
			}
		}
		if s.Len() != len(left) {
			t.Fatalf("%d deadlines, want %v", s.Len(), left)
		}
	}
}

func TestWallClockSteps(t *testing.T) {
	const minute, hour = 60_000, 3_600_000
	for step, wallFiresAt := range map[int64]int64{0: minute, -500: minute + 500, hour: pollMillis, -hour: pollMillis} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			var offset atomic.Int64
			clocks := func() (wall, mono int64) {
				return time.Now().UnixMilli() + offset.Load(), time.Since(start).Milliseconds()
			}
			s, fired := New[Clock](clocks), make(chan Clock)
			s.Start(func() {
				key, _ := s.PopDue(clocks())
				fired <- key
			})
			defer s.Stop()
			synctest.Wait() // Set must wake the goroutine
			s.Set(Wall, Wall, start.UnixMilli()+minute)
			s.Set(Monotonic, Monotonic, 2*minute)
			synctest.Wait()
			offset.Store(step)
			want := [...]int64{Wall: wallFiresAt, Monotonic: 2 * minute}
			for range want {
				clock := <-fired
				if _, at := clocks(); at != want[clock] {
					t.Errorf("step of %d ms: clock %d fired at %d, want %d", step, clock, at, want[clock])
				}
			}
		})
	}
}
