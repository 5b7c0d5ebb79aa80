package journal

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/pool"
)

// The writer takes batches while appenders fill them, across segments and in recycled chunks.
func TestConcurrentFillsAreCommittedWhole(t *testing.T) {
	disk := vfs.NewMem()
	j, _ := mustOpen(t, Options{FS: disk, SegmentBytes: 1 << 20})
	random := seeded.Rand(t)
	var want []entry // guarded by the journal's lock
	var appenders sync.WaitGroup
	for queue := range uint64(4) {
		appenders.Go(func() {
			var fill Fill
			for seq := range uint64(50) {
				var bodies []*pool.Buf
				j.Lock()
				for range random.IntN(5) {
					text := strings.Repeat(string(rune('a'+random.IntN(26))), random.IntN(1<<random.IntN(20)))
					body := pool.Get(len(text), pool.Sending)
					copy(body.B, text)
					bodies = append(bodies, body)
					targets := []Target{{queue, seq, 0}}
					pos := j.Reserve(&fill, targets, 1, []byte("head"), body)
					want = append(want, entry{pos: pos, kind: kindPublish, targets: targets, payload: "head" + text})
				}
				j.UnlockAndFill(&fill)
				for _, body := range bodies {
					body.Release()
				}
			}
		})
	}
	appenders.Wait()
	if !slices.IsSortedFunc(want, func(a, b entry) int { return cmp.Compare(a.pos, b.pos) }) {
		t.Fatal("positions do not ascend")
	}
	if err := j.Sync(want[len(want)-1].pos); err != nil {
		t.Fatal(err)
	}
	_, r := mustOpen(t, Options{FS: disk.Synced()})
	r.expect(t, want)
}
