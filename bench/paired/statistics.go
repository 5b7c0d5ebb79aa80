//go:build linux

package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/firemq/firemq/internal/benchstats"
)

type metric int

const (
	cpu      metric = iota // µs of the broker per delivered message
	kernel                 // µs of kernel threads per message
	switches               // per message
	rate                   // messages per second
	p50                    // ms from publish to delivery
	p99
	memory     // resident MiB
	confirmP50 // ms from publish to confirm
	confirmP99
	metrics
)

// sample is the result of one turn.
type sample struct {
	load, broker string
	round        int
	values       [metrics]float64
}

// estimate is a geometric mean. err is two standard errors, as a fraction of the value.
type estimate struct{ value, err float64 }

func (e estimate) String() string {
	if e.value == 0 {
		return ""
	}
	return fmt.Sprintf("%s ±%.0f%%", number(e.value, 3), 100*e.err)
}

// geometricMean returns the zero estimate unless there are at least two values, all positive.
func geometricMean(values []float64) estimate {
	if len(values) < 2 || slices.Min(values) <= 0 {
		return estimate{}
	}
	n := float64(len(values))
	var mean, squares float64
	for _, v := range values {
		mean += math.Log(v) / n
	}
	for _, v := range values {
		squares += math.Pow(math.Log(v)-mean, 2)
	}
	return estimate{math.Exp(mean), math.Expm1(2 * math.Sqrt(squares/(n-1)/n))}
}

// values returns one metric of a broker under a load, in the order of the rounds.
func values(samples []sample, load, broker string, m metric) (list []float64) {
	for _, s := range samples {
		if s.load == load && s.broker == broker {
			list = append(list, s.values[m])
		}
	}
	return list
}

// ratio divides the values of broker a by those of broker b, round by round. That removes the
// drift that both share.
func ratio(samples []sample, load, a, b string, m metric) estimate {
	return pairedRatio(values(samples, load, a, m), values(samples, load, b, m))
}

// pairedRatio overwrites above.
func pairedRatio(above, below []float64) estimate {
	if len(above) != len(below) || slices.Contains(below, 0) {
		return estimate{}
	}
	for i := range above {
		above[i] /= below[i]
	}
	return geometricMean(above)
}

// number rounds to significant digits and groups the thousands.
func number(v float64, digits int) string {
	if v == 0 {
		return "0"
	}
	v, _ = strconv.ParseFloat(strconv.FormatFloat(v, 'e', digits-1, 64), 64)
	decimals := max(0, digits-1-int(math.Floor(math.Log10(v))))
	text := strconv.FormatFloat(v, 'f', decimals, 64)
	for i := len(text) - 3; decimals == 0 && i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// grouped groups the thousands of a positive count.
func grouped(n int) string { return number(float64(n), len(strconv.Itoa(n))) }

const lineFormat = "%-18s %-32s %13s %11s %9s %9s %10s %11s %8s %11s %8s %11s %5s"

var heading = fmt.Sprintf(lineFormat, "load", "broker", "CPU µs/msg", "ratio", "kernel µs", "switches", "msg/s", "ratio",
	"p50 ms", "ratio", "p99 ms", "ratio", "MiB")

// summarize returns a broker's line, with its ratios to the reference broker.
func summarize(samples []sample, load, broker, reference string) string {
	middle := func(m metric) string { return number(benchstats.Median(values(samples, load, broker, m)), 3) }
	relative := func(m metric) string {
		if broker == reference {
			return ""
		}
		return ratio(samples, load, broker, reference, m).String()
	}
	return fmt.Sprintf(lineFormat, load, broker, geometricMean(values(samples, load, broker, cpu)), relative(cpu),
		middle(kernel), middle(switches), middle(rate), relative(rate), middle(p50), relative(p50), middle(p99), relative(p99), middle(memory))
}
