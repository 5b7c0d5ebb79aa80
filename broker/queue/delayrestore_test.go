package queue

import (
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/seeded"
)

func TestRestoredBatchesAreMergedByDueTime(t *testing.T) {
	rng := seeded.Rand(t)
	for _, spread := range []int64{1, 100, 1e6} {
		var d delays
		var want, got []Entry
		for seq := uint64(1); seq <= 5000; seq++ {
			e := Entry{Seq: seq, Pos: 8 * seq, Due: int64(seq) + rng.Int64N(spread), Journaled: true}
			want = append(want, e)
			d.restore(&e)
			if rng.IntN(300) == 0 {
				d.packIncoming()
			}
		}
		d.restored()
		for _, b := range d.blocks {
			got = b.unpack(got)
		}
		slices.SortFunc(want, compareDue)
		if err := d.check(5001); err != nil || !slices.Equal(got, want) {
			t.Errorf("with due times that vary by %d: %d entries, not those restored in their order: %v", spread, len(got), err)
		}
	}
}

// Each packed block allocates, so the allocations count how often an entry is packed again.
func TestRestoredBatchDoesNotRepackEarlierOnes(t *testing.T) {
	rng := seeded.Rand(t)
	var d delays
	var seq uint64
	second := testing.AllocsPerRun(1, func() {
		for range restoreBatch {
			seq++
			d.restore(&Entry{Seq: seq, Pos: 8 * seq, Due: 1 + rng.Int64N(1e9), Journaled: true})
		}
	})
	if perBlock := second / (restoreBatch / dueEntries); perBlock > 3.5 {
		t.Errorf("the second batch made %.1f allocations for each of its blocks", perBlock)
	}
}
