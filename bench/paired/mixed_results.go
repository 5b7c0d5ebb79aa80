//go:build linux

package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/bench/plot"
	"github.com/firemq/firemq/internal/benchstats"
)

// gauge is the index of one of a mixed sample's values. mixedHeader gives the units.
type gauge int

const (
	offeredRate gauge = iota
	deliveredRate
	mixedP99
	waiting
	busyCores
	mixedMemory
	diskUse
	diskTraffic
	catchUpTime
	gauges
)

// seriesRow is the name of the samples that are plotted. The other samples each cover a phase.
const seriesRow = "sample"

// mixedSample describes a period of the mixed load.
type mixedSample struct {
	name, broker string
	round        int
	second       int // at which the period ended
	values       [gauges]float64
}

type mixedResults []mixedSample

var mixedTitles = map[string]string{
	"firemq-quorum": "FireMQ", "firemq-cluster": "FireMQ, 3 nodes",
	"rabbitmq-quorum": "RabbitMQ", "rabbitmq-cluster": "RabbitMQ, 3 nodes",
}

func (r mixedResults) brokers() (names []string) {
	for _, s := range r {
		names = append(names, s.broker)
	}
	return slices.Compact(names)
}

// replace substitutes the samples of the brokers in fresh, and keeps the order of the columns.
func (r mixedResults) replace(fresh mixedResults) mixedResults {
	order := append(r.brokers(), fresh.brokers()...)
	r = replaceCases(r, fresh, func(s mixedSample) string { return s.broker })
	slices.SortStableFunc(r, func(a, b mixedSample) int {
		return slices.Index(order, a.broker) - slices.Index(order, b.broker)
	})
	return r
}

func mixedTitle(broker string) string { return cmp.Or(mixedTitles[broker], broker) }

func (r mixedResults) only(broker, name string) mixedResults {
	return slices.DeleteFunc(slices.Clone(r), func(s mixedSample) bool { return s.broker != broker || s.name != name })
}

// rounds splits the samples of one broker, in which those of a round are adjacent.
func (r mixedResults) rounds() (rounds []mixedResults) {
	for i, s := range r {
		if i == 0 || s.round != r[i-1].round {
			rounds = append(rounds, nil)
		}
		last := len(rounds) - 1
		rounds[last] = append(rounds[last], s)
	}
	return rounds
}

// mixedFigure is a number that each round yields from its samples of one name.
type mixedFigure struct {
	samples string
	value   func(mixedResults) float64
}

func peakOf(samples string, g gauge) mixedFigure {
	return mixedFigure{samples, func(r mixedResults) float64 { return r.peak(g) }}
}

// sustainedWithin takes the limit of the p99 in ms.
func sustainedWithin(limit float64) mixedFigure {
	return mixedFigure{stepPhase, func(r mixedResults) float64 { return r.sustained(limit) }}
}

// peakAtFixedRate omits the steps, in which the brokers carry different rates.
func peakAtFixedRate(g gauge) mixedFigure {
	return mixedFigure{seriesRow, func(r mixedResults) float64 {
		end := slices.IndexFunc(r, func(s mixedSample) bool { return s.values[offeredRate] != r[0].values[offeredRate] })
		if end >= 0 {
			r = r[:end]
		}
		return r.peak(g)
	}}
}

// perRound returns the figure of each of a broker's rounds.
func (r mixedResults) perRound(broker string, f mixedFigure) (values []float64) {
	for _, round := range r.only(broker, f.samples).rounds() {
		values = append(values, f.value(round))
	}
	return values
}

// mixedNumber is "none" if no step has met the figure's limit.
func mixedNumber(v float64) string {
	if v > 0 {
		return number(v, 2)
	}
	return "none"
}

// cell formats the median of a broker's rounds.
func (r mixedResults) cell(broker string, f mixedFigure) string {
	return mixedNumber(benchstats.Median(r.perRound(broker, f)))
}

// cellWithRange adds the lowest and the highest round, unless they are equal after rounding.
func (r mixedResults) cellWithRange(broker string, f mixedFigure) string {
	cell, values := r.cell(broker, f), r.perRound(broker, f)
	if len(values) == 0 {
		return cell
	}
	lowest, highest := mixedNumber(slices.Min(values)), mixedNumber(slices.Max(values))
	if lowest == highest {
		return cell
	}
	return fmt.Sprintf("%s (%s to %s)", cell, lowest, highest)
}

func (r mixedResults) peak(g gauge) (v float64) {
	for _, s := range r {
		v = max(v, s.values[g])
	}
	return v
}

// minDelivered is the share of the offered rate that a sustained step delivers. It allows for the
// random send times.
const minDelivered = 0.95

// sustained returns the highest rate of a step with a p99 of at most limit ms, or 0.
func (r mixedResults) sustained(limit float64) float64 {
	return slices.DeleteFunc(slices.Clone(r), func(s mixedSample) bool {
		return s.values[mixedP99] > limit || s.values[deliveredRate] < minDelivered*s.values[offeredRate]
	}).peak(offeredRate)
}

// phases lists all figures of each phase, for the terminal.
func (r mixedResults) phases() string {
	var text strings.Builder
	line := func(name, broker string, cells []string) {
		fmt.Fprintf(&text, "%-9s %-17s", name, broker)
		for _, cell := range cells {
			fmt.Fprintf(&text, "%12s", cell)
		}
		text.WriteByte('\n')
	}
	line(mixedHeader[0], mixedHeader[1], mixedHeader[csvLabels:][:gauges])
	for _, s := range r {
		if s.name == seriesRow {
			continue
		}
		var cells []string
		for _, v := range s.values {
			cells = append(cells, number(v, 3))
		}
		line(s.name, s.broker, cells)
	}
	return text.String()
}

func (r mixedResults) table() string {
	rows := [][]string{{"Figure"}}
	for _, b := range r.brokers() {
		rows[0] = append(rows[0], mixedTitle(b))
	}
	for _, f := range []struct {
		title  string
		figure mixedFigure
	}{
		{"Fixed rate, messages per second", peakOf(steadyPhase, offeredRate)},
		{"Busy cores before the outage", peakOf(steadyPhase, busyCores)},
		{"p99 before the outage, ms", peakOf(steadyPhase, mixedP99)},
		{"p99 during the outage, ms", peakOf(outagePhase, mixedP99)},
		{"p99 after the outage, ms", peakOf(catchUpPhase, mixedP99)},
		{"Time to catch up, s", peakOf(catchUpPhase, catchUpTime)},
		{"Highest step with a p99 within 20 ms", sustainedWithin(20)},
		{"Highest step with a p99 within 100 ms", sustainedWithin(100)},
		{"Highest step with a p99 within 1 s", sustainedWithin(1000)},
		{"Highest delivery rate in a step", peakOf(stepPhase, deliveredRate)},
		{"Highest disk traffic in a step, MiB/s", peakOf(stepPhase, diskTraffic)},
		{"Peak anonymous memory at the fixed rate, MiB", peakAtFixedRate(mixedMemory)},
		{"Peak anonymous memory, including overload, MiB", peakOf(seriesRow, mixedMemory)},
		{"Peak disk use at the fixed rate, MiB", peakAtFixedRate(diskUse)},
		{"Peak disk use, including overload, MiB", peakOf(seriesRow, diskUse)},
	} {
		row := []string{f.title}
		for _, b := range r.brokers() {
			row = append(row, r.cellWithRange(b, f.figure))
		}
		rows = append(rows, row)
	}
	return benchstats.Table(rows)
}

// plot returns an SVG image with a chart for each of four gauges. It shows the first round, because
// medians would hide the stalls.
func (r mixedResults) plot() string {
	chart := func(title, unit string, g gauge) plot.Lines {
		c := plot.Lines{Title: title, X: "minutes", Y: unit}
		for _, b := range r.brokers() {
			line := plot.Line{Name: mixedTitle(b)}
			for _, s := range r.only(b, seriesRow).rounds()[0] {
				line.X = append(line.X, float64(s.second)/60)
				line.Y = append(line.Y, s.values[g])
			}
			c.Series = append(c.Series, line)
		}
		return c
	}
	return plot.Stack(
		chart("Delivery rate", "messages per second", deliveredRate).SVG(),
		chart("p99 from the scheduled publish to the delivery", "ms (logarithmic)", mixedP99).LogSVG(),
		chart("Anonymous memory", "MiB", mixedMemory).SVG(),
		chart("Disk use", "MiB", diskUse).SVG())
}
