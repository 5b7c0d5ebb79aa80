//go:build linux

package main

import (
	"slices"

	"github.com/firemq/firemq/internal/benchstats"
)

// ratioResults are samples that have the name of their case in place of that of the load.
type ratioResults []sample

func (r ratioResults) has(c ratioCase) bool {
	return slices.ContainsFunc(r, func(s sample) bool { return s.load == c.name })
}

func (r ratioResults) cases() (names []string) {
	for _, c := range ratioCases {
		if r.has(c) {
			names = append(names, c.name)
		}
	}
	return names
}

// table has three columns for each build.
func (r ratioResults) table(builds []string) string {
	header := []string{"Case", "Figure", "First", "Second", "First / second"}
	for _, build := range builds[1:] {
		header = append(header, "First of "+build, "Second of "+build, "Ratio of "+build)
	}
	rows := [][]string{header}
	for _, c := range ratioCases {
		if !r.has(c) {
			continue
		}
		title := codeSpan(c.name) + ": " + c.title
		for _, m := range c.figures {
			row := []string{title, metricTitles[m]}
			for _, build := range builds {
				row = append(row, r.cells(c, build, m)...)
			}
			rows = append(rows, row)
			title = ""
		}
	}
	return benchstats.Table(rows)
}

// cells returns both medians of one figure, and their ratio.
func (r ratioResults) cells(c ratioCase, build string, m metric) []string {
	if !c.covers(build) {
		return []string{"", "", ""}
	}
	a, b := c.pair(build)
	above, below := values(r, c.name, a, m), values(r, c.name, b, c.divisor(m))
	medians := []string{number(benchstats.Median(above), 2), number(benchstats.Median(below), 2)}
	return append(medians, pairedRatio(above, below).String())
}

// section is empty if no case has been published.
func (r ratioResults) section(o origins) string {
	if len(r) == 0 {
		return ""
	}
	return o.describe(r.cases(), codeSpan) + "\n" + r.table(ratioBuilds[:1])
}

func codeSpan(text string) string { return "`" + text + "`" }
