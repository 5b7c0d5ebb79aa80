//go:build linux

package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/benchstats"
)

// figure is the index of one of a backlog sample's values.
type figure int

const (
	messageRate figure = iota
	byteRate
	loadP99
	otherP99
	readPerByte
	writtenPerByte
	peakMemory
	fullPercent
	otherPersistentP99
	figures
)

var figureNames = [figures]struct{ column, title string }{
	{"msg/s", "Messages per second"},
	{"MiB/s", "MiB/s"},
	{"p99 ms", "p99, ms"},
	{"other p99", "Other client's p99, ms"},
	{"read/B", "Bytes read per byte"},
	{"written/B", "Bytes written per byte"},
	{"anon MiB", "Peak anonymous memory, MiB"},
	{"full %", "Largest backlog, percent of the disk"},
	{"pers. p99", "Other client's persistent p99, ms"},
}

// minColdRead is the number of bytes read per byte below which a drain was served from memory.
const minColdRead = 0.25

// backlogSample is the result of one case on one broker, in one round.
type backlogSample struct {
	name, broker string
	backlog      int // MiB
	values       [figures]float64
	note         string // printed, but not stored
}

type backlogResults []backlogSample

const (
	backlogFormat = "%-15s %-16s %s\n"
	figureFormat  = "%10s"
	notMeasured   = "-"
)

func backlogHeading() string {
	var columns strings.Builder
	for _, name := range figureNames {
		fmt.Fprintf(&columns, figureFormat, name.column)
	}
	return "Device bytes are per byte of message bodies. A cluster's bytes and memory are the leader's.\n" +
		fmt.Sprintf(backlogFormat, "case", "broker", &columns)
}

func (s backlogSample) notCold(c backlogCase) bool {
	return c.workload == coldDrain && s.values[readPerByte] < minColdRead
}

// cell returns a hyphen for a figure that the case does not measure.
func (s backlogSample) cell(c backlogCase, f figure) string {
	v := s.values[f]
	switch {
	case (f == readPerByte || f == writtenPerByte) && c.workload != fullDisk:
		return fmt.Sprintf("%.2f", v)
	case f == fullPercent && c.workload == fullDisk:
		return fmt.Sprint(v)
	case v == 0:
		return notMeasured
	}
	return number(v, 3)
}

func (s backlogSample) summarize(c backlogCase) string {
	var text strings.Builder
	for f := range figures {
		fmt.Fprintf(&text, figureFormat, s.cell(c, f))
	}
	if s.notCold(c) {
		text.WriteString("  not cold")
	}
	return strings.TrimRight(text.String()+"  "+s.note, " ")
}

// medians returns one sample for each case and broker, in which each figure is the median of the rounds.
func (r backlogResults) medians() (medians backlogResults) {
	for _, first := range r {
		sameCell := func(s backlogSample) bool { return s.name == first.name && s.broker == first.broker }
		if slices.ContainsFunc(medians, sameCell) {
			continue
		}
		median := first
		for f := range figures {
			var values []float64
			for _, s := range r {
				if sameCell(s) {
					values = append(values, s.values[f])
				}
			}
			median.values[f] = benchstats.Median(values)
		}
		medians = append(medians, median)
	}
	return medians
}

// cases returns the names of the measured cases, in the order of the table.
func (r backlogResults) cases() (names []string) {
	for _, c := range backlogCases {
		if slices.ContainsFunc(r, func(s backlogSample) bool { return s.name == c.name }) {
			names = append(names, c.name)
		}
	}
	return names
}

func (r backlogResults) brokers() (names []string) {
	for _, s := range r {
		if !slices.Contains(names, s.broker) {
			names = append(names, s.broker)
		}
	}
	return names
}

// table has a column for each broker, and names a case only in its first row.
func (r backlogResults) table() string {
	r = r.medians()
	titles := map[string]string{"firemq-cluster": "FireMQ, 3 nodes"}
	header := []string{"Case", "Figure"}
	brokers := r.brokers()
	for _, broker := range brokers {
		header = append(header, cmp.Or(titles[broker], brokerTitles[broker], broker))
	}
	rows := [][]string{header}
	for _, c := range backlogCases {
		rows = append(rows, r.rows(c, brokers)...)
	}
	return benchstats.Table(rows)
}

func (r backlogResults) rows(c backlogCase, brokers []string) (rows [][]string) {
	samples := slices.DeleteFunc(slices.Clone(r), func(s backlogSample) bool { return s.name != c.name })
	if len(samples) == 0 {
		return nil
	}
	title := fmt.Sprintf("`%s`: %s", c.name, c.title)
	if size := samples[0].backlog; size > 0 {
		title += " (backlog of " + grouped(size) + " MiB)"
	}
	for _, f := range c.published {
		if !slices.ContainsFunc(samples, func(s backlogSample) bool { return s.cell(c, f) != notMeasured }) {
			continue
		}
		cells := make([]string, len(brokers))
		for _, s := range samples {
			cell := s.cell(c, f)
			if s.notCold(c) {
				cell += " (not cold)"
			}
			cells[slices.Index(brokers, s.broker)] = cell
		}
		rows = append(rows, append([]string{title, figureNames[f].title}, cells...))
		title = ""
	}
	return rows
}
