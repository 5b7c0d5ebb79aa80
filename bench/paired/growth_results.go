//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/benchstats"
)

// growthSample is the cost of one operation at one size.
type growthSample struct {
	operation, broker string
	size              int
	cost
}

// growthResults have the usual size of an operation before its large size.
type growthResults []growthSample

// sizes returns the samples of an operation, if it has succeeded at both sizes.
func (r growthResults) sizes(operation, broker string) (usual, large growthSample, ok bool) {
	list := slices.DeleteFunc(slices.Clone(r), func(s growthSample) bool {
		return s.operation != operation || s.broker != broker
	})
	if len(list) != 2 {
		return usual, large, false
	}
	return list[0], list[1], true
}

func both(usual, large float64) string { return number(usual, 2) + " / " + number(large, 2) }

func quotient(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

const growthFormat = "%-22s %-7s %19s %15s %15s %15s %11s %11s %13s\n"

var growthHeading = "Cells list the usual and the large size. Idle cases have CPU ms per second.\n" +
	strings.TrimSuffix(fmt.Sprintf(growthFormat, "case", "broker", "size", "CPU ms", "CPU/last broker",
		"stall ms", "large/usual", "floor ms", "MiB"), "\n")

// summarize returns a line for each broker, with its CPU time relative to the last broker.
func (r growthResults) summarize(operation string, brokers []string) string {
	var text strings.Builder
	reference := brokers[len(brokers)-1]
	baseUsual, baseLarge, compared := r.sizes(operation, reference)
	for _, b := range brokers {
		usual, large, ok := r.sizes(operation, b)
		if !ok {
			fmt.Fprintf(&text, "%-22s %-7s failed\n", operation, b)
			continue
		}
		relative := ""
		if compared && b != reference {
			relative = both(quotient(usual.cpu, baseUsual.cpu), quotient(large.cpu, baseLarge.cpu))
		}
		fmt.Fprintf(&text, growthFormat, operation, b, grouped(usual.size)+" / "+grouped(large.size),
			both(usual.cpu, large.cpu), relative, both(usual.stall, large.stall),
			number(quotient(large.stall, usual.stall), 2), both(usual.floor, large.floor), both(usual.memory, large.memory))
	}
	return text.String()
}

// table names the objects of a fixture only in its first row.
func (r growthResults) table(broker string) string {
	rows := [][]string{{"Objects", "Operation", "CPU, ms", "Stall, ms", "Stall ratio", "Noise floor, ms", "Memory, MiB"}}
	for _, f := range fixtures {
		for i, o := range f.operations {
			usual, large, ok := r.sizes(o.name, broker)
			if !ok {
				continue
			}
			objects := ""
			if i == 0 {
				objects = grouped(usual.size) + " / " + grouped(large.size) + " " + f.objects
			}
			rows = append(rows, []string{objects, o.title, both(usual.cpu, large.cpu), both(usual.stall, large.stall),
				number(quotient(large.stall, usual.stall), 2), both(usual.floor, large.floor), both(usual.memory, large.memory)})
		}
	}
	return benchstats.Table(rows)
}
