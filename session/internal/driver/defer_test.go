package driver

import "testing"

// deferReads defers reads of the given size in frames of 100 bytes, and counts the allocations.
func deferReads(w *deferral, reads, size int) (allocations int) {
	for range reads {
		for rest := make([]byte, size); len(rest) > 0; rest = rest[100:] {
			before := cap(w.frames)
			w.reserve(cap(rest))
			w.frames = append(w.frames, rest[:100]...)
			if cap(w.frames) != before {
				allocations++
			}
		}
	}
	return allocations
}

func TestDeferredInputGrowsInFewSteps(t *testing.T) {
	for name, c := range map[string]struct{ reads, size, allocations, capacity int }{
		"one small message": {1, 300, 1, 320},
		"busy publisher":    {3, 4000, 2, 13 << 10},
		"one large read":    {1, 128_000, 1, 128 << 10},
	} {
		w := deferral{onPublish: true}
		if n := deferReads(&w, c.reads, c.size); n != c.allocations || cap(w.frames) > c.capacity {
			t.Errorf("%s: %d allocations and a capacity of %d, want %d and at most %d", name, n, cap(w.frames), c.allocations, c.capacity)
		}
	}
}
