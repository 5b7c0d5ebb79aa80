package conformance

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// A load program takes a message count and repeats rounds of that size until it is killed. It
// prints one line per round, with the rate of each phase.
var loadPhases = [...]string{"publish", "consume", "confirm"}

func BenchmarkC(b *testing.B) {
	c := []string{brokertest.Need(b, ".cache", "c-release", "bin", "bench")}
	rust := []string{brokertest.Need(b, ".cache", "cargo", "release", "examples", "baseline")}
	b.Run("rate", func(b *testing.B) { compareLoads(b, c, rust, 200_000, 0.9) })
	b.Run("memory", func(b *testing.B) { checkFlatMemory(b, c) })
}

func BenchmarkRuby(b *testing.B) {
	firemq := rubyCommand(b, "c-release", "sdk/ruby/bench/with_firemq.rb")
	bunny := []string{"ruby", "sdk/ruby/bench/with_bunny.rb"}
	b.Run("rate", func(b *testing.B) { compareLoads(b, firemq, bunny, 20_000, 1) })
	b.Run("memory", func(b *testing.B) { checkFlatMemory(b, firemq) })
}

// runLoad calls observe after each round.
func runLoad(b *testing.B, program []string, messages, rounds int, observe func(round, pid int, rates [3]float64)) {
	broker := brokertest.Shared(b)
	env := []string{"FIREMQ_URL=" + broker.FireURL, "AMQP_URL=" + broker.AMQPURL}
	cmd := bindingCommand(b, env, append(slices.Clone(program), strconv.Itoa(messages))...)
	lines, stop := startForLines(b, cmd)
	defer stop()
	for round := 1; round <= rounds; round++ {
		var rates [3]float64
		lines.Scan()
		if _, err := fmt.Sscan(lines.Text(), &rates[0], &rates[1], &rates[2]); err != nil {
			b.Fatalf("%s printed %q: %v", cmd, lines.Text(), err)
		}
		observe(round, cmd.Process.Pid, rates)
	}
}

// compareLoads reports median ratios of paired runs, in alternating order. The first round of each
// run is a warm-up.
func compareLoads(b *testing.B, subject, baseline []string, messages int, target float64) {
	const pairs = 9
	var rates, ratios [len(loadPhases)][]float64
	for pair := range pairs {
		var got [2][3]float64
		for _, side := range []int{pair % 2, 1 - pair%2} {
			runLoad(b, [][]string{subject, baseline}[side], messages, 2, func(_, _ int, r [3]float64) { got[side] = r })
		}
		for i := range loadPhases {
			rates[i] = append(rates[i], got[0][i])
			ratios[i] = append(ratios[i], got[0][i]/got[1][i])
		}
	}
	for i, phase := range loadPhases {
		median := benchstats.Median(ratios[i])
		b.Logf("%s: %.0f messages/s, ratio %.2f (%.2f to %.2f)", phase,
			benchstats.Median(rates[i]), median, slices.Min(ratios[i]), slices.Max(ratios[i]))
		if median < target {
			b.Errorf("%s misses the target ratio of %.2f", phase, target)
		}
	}
}

// checkFlatMemory compares resident memory after a warm-up and 1,000,000 messages later. The limit
// is less than the smallest allocation per message.
func checkFlatMemory(b *testing.B, program []string) {
	const warmUp, rounds, limitKiB = 20, 100, 4096
	var resident []int
	runLoad(b, program, 10_000, warmUp+rounds, func(round, pid int, _ [3]float64) {
		if round != warmUp && round != warmUp+rounds {
			return
		}
		resident = append(resident, int(brokertest.Usage(b, pid).Resident>>10))
	})
	b.Logf("resident memory: %d KiB before and %d KiB after 1,000,000 messages", resident[0], resident[1])
	if resident[1]-resident[0] > limitKiB {
		b.Errorf("memory grew by more than %d KiB", limitKiB)
	}
}
