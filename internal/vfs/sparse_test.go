package vfs

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestSparseMatchesAPlainSlice(t *testing.T) {
	const span = 3 * len(zeroPage)
	rng := rand.New(rand.NewPCG(1, 2))
	var content sparse
	var size int
	model := make([]byte, 2*span)
	for step := range 5000 {
		off := rng.IntN(span)
		if rng.IntN(4) == 0 {
			content.truncate(int64(off))
			clear(model[off:])
			size = off
		} else {
			p := make([]byte, 1+rng.IntN(span))
			for range rng.IntN(3) {
				p[rng.IntN(len(p))] = byte(step)
			}
			content.writeAt(sparseOf(p), int64(off))
			size = max(size, off+copy(model[off:], p))
		}

		from := rng.IntN(span)
		got := bytes.Repeat([]byte{0xff}, rng.IntN(2*span))
		want := model[min(from, size):min(from+len(got), size)]
		n := content.readAt(got, int64(from))
		if content.size != int64(size) || !bytes.Equal(got[:n], want) {
			t.Fatalf("step %d: the %d bytes at %d differ, or the size %d is not %d", step, n, from, content.size, size)
		}
	}
}

func TestSparseStoresNoTrailingZeros(t *testing.T) {
	var content sparse
	content.writeAt(sparseOf([]byte("start")), 0)
	content.writeAt(sparseOf(make([]byte, 100_000)), 50)
	if string(content.head) != "start" || content.size != 100_050 {
		t.Errorf("%d of %d bytes are stored", len(content.head), content.size)
	}
}
