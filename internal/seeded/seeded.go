// Package seeded is the source of all random choices in tests. They are the same in every run,
// unless the environment changes them:
//
//	FIREMQ_SEED   the seed, or the first seed of a simulation (default 1)
//	FIREMQ_SEEDS  the number of seeds of a simulation; 0 runs until one fails
//
// A failed test logs the settings that replay it. A seed does not fix the order in which goroutines
// and processes run.
package seeded

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"

	"pgregory.net/rapid"
)

// Seed returns the seed of this run.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := firstSeed(t)
	LogOnFailure(t, seed)
	return seed
}

// Rand returns a new generator with the seed of this run. Several goroutines may use it.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(&lockedSource{source: rand.NewPCG(Seed(t), 0)})
}

// Range returns the seeds of a simulation. Their number is short with go test -short, and otherwise
// full.
func Range(t testing.TB, short, full uint64) (first, count uint64) {
	t.Helper()
	count = full
	if testing.Short() {
		count = short
	}
	count = setting(t, "FIREMQ_SEEDS", count)
	if count == 0 {
		count = math.MaxInt64
	}
	return firstSeed(t), count
}

// Each runs a subtest for each seed of Range, until one fails. It returns the number of seeds.
func Each(t *testing.T, short, full uint64, run func(t *testing.T, seed uint64)) (count uint64) {
	t.Helper()
	first, count := Range(t, short, full)
	for i := range count {
		passed := t.Run(fmt.Sprint("seed", first+i), func(t *testing.T) {
			LogOnFailure(t, first+i)
			run(t, first+i)
		})
		if !passed {
			t.FailNow()
		}
	}
	return count
}

// LogOnFailure logs how to replay a seed if the test fails.
func LogOnFailure(t testing.TB, seed uint64) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("replay with FIREMQ_SEED=%d FIREMQ_SEEDS=1", seed)
		}
	})
}

var seedRapid sync.Once

// Check is rapid.Check with the seed of this run. The flag -rapid.seed takes precedence.
func Check(t *testing.T, property func(*rapid.T)) {
	t.Helper()
	seed := Seed(t)
	seedRapid.Do(func() {
		// The flag is rapid's only setting for a seed, and 0 selects a random one.
		if value := flag.Lookup("rapid.seed").Value; value.String() == "0" {
			value.Set(fmt.Sprint(max(seed, 1)))
		}
	})
	rapid.Check(t, property)
}

func firstSeed(t testing.TB) uint64 { return setting(t, "FIREMQ_SEED", 1) }

func setting(t testing.TB, name string, fallback uint64) uint64 {
	text := os.Getenv(name)
	if text == "" {
		return fallback
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("invalid %s %q: set it to a non-negative integer", name, text)
	}
	return n
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source // guarded by mu
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}
