// Package benchstats has the statistics and the table writer of all benchmarks, so that a figure means
// the same in each of them. No function changes its argument.
package benchstats

import (
	"slices"
	"strings"
	"time"
)

// Sample is the type of a measurement.
type Sample interface{ float64 | time.Duration }

// Median returns the middle value, or the mean of the two middle values. It is 0 without values.
func Median[T Sample](values []T) T {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// P99 returns the 99th percentile, which is one of the values. It is 0 without values.
func P99[T Sample](values []T) T {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return sorted[len(sorted)*99/100]
}

// Milliseconds keeps the fraction that the method of time.Duration drops.
func Milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

// Table returns a Markdown table, as BENCHMARKS.md has them. The first row is the header.
func Table(rows [][]string) string {
	rule := slices.Repeat([]string{"---"}, len(rows[0]))
	var text strings.Builder
	for _, row := range slices.Concat(rows[:1], [][]string{rule}, rows[1:]) {
		text.WriteString("| " + strings.Join(row, " | ") + " |\n")
	}
	return text.String()
}
