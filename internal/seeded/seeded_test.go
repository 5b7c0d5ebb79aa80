package seeded

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestSeedFixesTheChoices(t *testing.T) {
	draw := func(seed string) uint64 {
		t.Setenv("FIREMQ_SEED", seed)
		return Rand(t).Uint64()
	}
	if draw("") != draw("1") || draw("") == draw("2") {
		t.Error("the choices do not follow FIREMQ_SEED with a default of 1")
	}
}

func TestEnvironmentSelectsTheSeeds(t *testing.T) {
	t.Setenv("FIREMQ_SEED", "7")
	t.Setenv("FIREMQ_SEEDS", "3")
	var got []uint64
	Each(t, 1, 100, func(_ *testing.T, seed uint64) { got = append(got, seed) })
	if !slices.Equal(got, []uint64{7, 8, 9}) {
		t.Errorf("ran the seeds %v", got)
	}
}

func TestCheckRepeatsItsInputs(t *testing.T) {
	var runs [2][]int
	for i := range runs {
		Check(t, func(t *rapid.T) { runs[i] = append(runs[i], rapid.Int().Draw(t, "n")) })
	}
	if len(runs[0]) == 0 || !slices.Equal(runs[0], runs[1]) {
		t.Errorf("the inputs differ: %v", runs)
	}
}
