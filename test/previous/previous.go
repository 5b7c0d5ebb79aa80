// Package previous compares the behaviour of a new binary with that of earlier releases.
// "make test-previous" runs these tests for each release. They are otherwise skipped:
//
//	TestPreviousOwnTests  the release's own process tests, on the new binary
//	TestPreviousPrograms  random programs of clients and operators, on both binaries
//	TestPreviousScripts   the random AMQP scripts of test/oracle, on both binaries
//	TestPreviousRollback  the manual's methods of going back to the release
//
// Every difference fails unless an [Entry] accepts it, and so does an entry that is not needed.
package previous

import (
	"iter"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// Difference is an unequal result of the two binaries.
type Difference struct {
	Text   string        // the step and its results: "- " from the previous binary, "+ " from the new
	Kind   string        // shrinking is slow, so only the first difference of each kind is shrunk
	Shrink func() string // returns a shorter program and its difference

	seed uint64
}

// Sides has the options of the previous binary and of the new one, without data directories.
type Sides [2]brokertest.Options

// Player runs the program of a seed on both binaries. It returns nil if they agree.
type Player func(seed uint64) *Difference

// trial yields the differences, by seed, that occur when the new binary has these variables.
type trial func(env []string) iter.Seq2[uint64, *Difference]

// Compare runs count seeds, and checks their differences against the list's entries for a place.
// It calls start once for each combination of settings.
func Compare(t *testing.T, place string, count uint64, start func(Sides) Player) {
	r, entries := selected(t)
	binary := r.binary(t)
	first, seeds := seeded.Range(t, count, count)
	// Other seeds need not reach the listed differences, and can be endless.
	defaultSeeds := first == 1 && seeds == count
	run := func(env []string) iter.Seq2[uint64, *Difference] {
		return func(yield func(uint64, *Difference) bool) {
			env := slices.Concat(r.env, env)
			t.Logf("running up to %d %s with the settings %v", seeds, place, env)
			flags := []string{"--fsync=false"}
			play := start(Sides{{Binary: binary, Flags: flags}, {Binary: brokertest.Binary(t), Flags: flags, Env: env}})
			for i := uint64(0); i < seeds && (defaultSeeds || !t.Failed()); i++ {
				d := play(first + i)
				if d == nil {
					continue
				}
				d.seed = first + i
				if !yield(d.seed, d) {
					return
				}
			}
		}
	}
	shrunk := map[string]bool{}
	stale := entries.in(place).check(run, defaultSeeds, func(d *Difference) {
		t.Errorf("unlisted difference (-previous +new); replay with FIREMQ_SEED=%d FIREMQ_SEEDS=1\n%s", d.seed, d.Text)
		if !shrunk[d.Kind] {
			shrunk[d.Kind] = true
			t.Logf("seed %d, shrunk:\n%s", d.seed, d.Shrink())
		}
	})
	reportStale(t, place, stale)
}

func reportStale(t *testing.T, place string, stale list) {
	for _, e := range stale {
		t.Errorf("the difference %q does not occur in %s; remove it from test/previous/testdata", e.Title, place)
	}
}
