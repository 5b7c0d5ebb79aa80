package unacked

import (
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/seeded"
)

// Whatever is pushed, taken, popped and cut off, the outstanding deliveries are those of a plain
// list, and the memory stays in proportion.
func TestUnackedModel(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		q := new(int)
		var u Ring[int, int]
		var want []uint64
		tag := uint64(0)
		taken := func(got Slot[int, int], i int) {
			if got.Queue != q || got.Tag != want[i] || got.Entry.Seq != want[i] {
				t.Fatalf("took tag %d, want %d", got.Tag, want[i])
			}
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch rapid.SampledFrom([]string{"push", "push", "take", "take many", "pop", "cut", "take all"}).Draw(t, "step") {
			case "push":
				for range rapid.IntRange(1, 300).Draw(t, "n") {
					tag += uint64(rapid.SampledFrom([]int{1, 1, 1, 3}).Draw(t, "gap"))
					u.Push(tag, q, nil, &queue.Entry{Seq: tag}, 0)
					want = append(want, tag)
				}
			case "take", "take many":
				for range rapid.IntRange(1, 100).Draw(t, "n") {
					if len(want) == 0 {
						break
					}
					i := rapid.IntRange(0, len(want)-1).Draw(t, "i")
					at := u.Find(want[i])
					if at < 0 {
						t.Fatalf("tag %d is not found", want[i])
					}
					taken(u.Take(at), i)
					if u.Find(want[i]) >= 0 {
						t.Fatalf("tag %d is found twice", want[i])
					}
					want = append(want[:i:i], want[i+1:]...)
				}
			case "pop":
				for range min(len(want), 70) {
					taken(u.Pop(), 0)
					want = want[1:]
				}
			case "cut":
				if u.End() == 0 {
					continue
				}
				n := rapid.IntRange(1, u.End()).Draw(t, "cut")
				first := u.Cut(n)
				for first.Len() > 0 {
					taken(first.Pop(), 0)
					want = want[1:]
				}
			case "take all":
				all := u.TakeAll()
				for all.Len() > 0 {
					taken(all.Pop(), 0)
					want = want[1:]
				}
			}
			if u.Len() != len(want) {
				t.Fatalf("%d outstanding, want %d", u.Len(), len(want))
			}
			for _, tag := range want {
				if u.Find(tag) < 0 {
					t.Fatalf("tag %d is not found", tag)
				}
			}
			if u.Cap() > max(keptBlocks*blockSlots, 2*u.End()+2*blockSlots) {
				t.Fatalf("%d slots for %d in use, %d outstanding", u.Cap(), u.End(), u.Len())
			}
		}
	})
}

// A consumer that acknowledges as it goes costs no allocation.
func TestUnackedSteadyStateDoesNotAllocate(t *testing.T) {
	if raceEnabled {
		t.Skip("sync.Pool drops objects under the race detector")
	}
	q, e := new(int), &queue.Entry{}
	for _, held := range []int{1, 100, 1000, 10_000} {
		var u Ring[int, int]
		tag := uint64(0)
		step := func() {
			for range 500 {
				tag++
				u.Push(tag, q, nil, e, 0)
			}
			for u.Len() > held {
				u.Pop()
			}
		}
		for range 100 + held/500 {
			step()
		}
		if n := testing.AllocsPerRun(100, step); n != 0 {
			t.Errorf("%d outstanding: %v allocations", held, n)
		}
	}
}

func TestOneOldDeliveryDoesNotGrowTheRing(t *testing.T) {
	var r Ring[int, int]
	q, e := new(int), new(queue.Entry)
	r.Push(1, q, nil, e, 0)
	for tag := uint64(2); tag < 10_000; tag++ {
		r.Push(tag, q, nil, e, 0)
		r.Take(r.Find(tag))
	}
	if r.Len() != 1 || r.Find(1) != 0 || r.Cap() != blockSlots {
		t.Errorf("%d deliveries take %d slots", r.Len(), r.Cap())
	}
}

// Cut must keep every slot on its side, wherever the ring starts and whatever is settled.
func TestUnackedCut(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		var u Ring[int, int]
		q := new(int)
		tag, live := uint64(0), map[uint64]bool{}
		for range r.IntN(300) {
			tag++
			u.Push(tag, q, nil, &queue.Entry{Seq: tag}, 0)
			live[tag] = true
			if r.IntN(3) == 0 {
				if i := u.Find(1 + r.Uint64N(tag)); i >= 0 {
					s := u.Take(i)
					delete(live, s.Tag)
				}
			}
		}
		if u.End() == 0 {
			continue
		}
		at := 1 + r.IntN(u.End())
		last := u.At(at - 1).Tag
		first := u.Cut(at)
		for _, side := range []*Ring[int, int]{&first, &u} {
			for side.Len() > 0 {
				s := side.Pop()
				if !live[s.Tag] || s.Entry.Seq != s.Tag || (s.Tag <= last) != (side == &first) {
					t.Fatalf("seed %d: tag %d (cut at %d) on the wrong side or twice", seed, s.Tag, last)
				}
				delete(live, s.Tag)
			}
		}
		if len(live) > 0 {
			t.Fatalf("seed %d: lost %v", seed, live)
		}
	}
}
