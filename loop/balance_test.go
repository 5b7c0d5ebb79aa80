package loop

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestChooseMoves(t *testing.T) {
	for name, c := range map[string]struct {
		groups []uint64
		busy   []time.Duration
		want   []int
	}{
		"one connection":          {[]uint64{0}, []time.Duration{100}, nil},
		"one pair":                {[]uint64{1, 1}, []time.Duration{60, 40}, nil},
		"two pairs":               {[]uint64{1, 2, 1, 2}, []time.Duration{30, 25, 25, 20}, []int{1, 3}},
		"a pair and a bystander":  {[]uint64{1, 1, 2}, []time.Duration{60, 39, 1}, []int{2}},
		"a pair and idle members": {[]uint64{1, 1, 1, 1, 1, 1}, []time.Duration{600, 400, 1, 1, 1, 1}, nil},
		"one large group":         {[]uint64{1, 1, 1, 1, 1, 1}, []time.Duration{9, 9, 9, 9, 9, 9}, []int{1, 2, 3}},
		"no groups":               {[]uint64{0, 0}, []time.Duration{50, 50}, []int{1}},
	} {
		var work []workload[int]
		for i := range c.groups {
			work = append(work, workload[int]{i, c.groups[i], c.busy[i]})
		}
		if got := chooseMoves(work, 0.5); !slices.Equal(got, c.want) {
			t.Errorf("%s: moves %v, want %v", name, got, c.want)
		}
	}
}

func TestChooseMovesBalancesManyGroups(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 3))
		var work []workload[int]
		var total, moved time.Duration
		for i := range 2 * (20 + random.IntN(200)) {
			work = append(work, workload[int]{i, uint64(1 + i/2), time.Duration(1 + random.IntN(1000))})
			total += work[i].busy
		}
		chosen := chooseMoves(slices.Clone(work), 0.5)
		for _, i := range chosen {
			moved += work[i].busy
			if !slices.Contains(chosen, i^1) {
				t.Fatalf("seed %d: connection %d moves without its group", seed, i)
			}
		}
		if moved < total*45/100 || moved > total*55/100 {
			t.Errorf("seed %d: %d of %d moves", seed, moved, total)
		}
	}
}

func TestSpillReview(t *testing.T) {
	for name, c := range map[string]struct {
		spillOutcome
		want bool
	}{
		"higher rate":              {spillOutcome{gain: 0.8, moved: 0.5, targetLoad: 100, lastLoop: true}, true},
		"few of many connections":  {spillOutcome{gain: 0.02, moved: 0.02, targetLoad: 2, lastLoop: true}, true},
		"fixed rate":               {spillOutcome{moved: 0.5, targetLoad: 50}, true},
		"fixed rate, no idle core": {spillOutcome{moved: 0.5, targetLoad: 50, lastLoop: true}, false},
		"shared lock":              {spillOutcome{moved: 0.5, targetLoad: 95}, false},
		"lower rate":               {spillOutcome{gain: -0.2, moved: 0.5, targetLoad: 50}, false},
	} {
		if got := c.keep(); got != c.want {
			t.Errorf("%s: keep is %t", name, got)
		}
	}
}
