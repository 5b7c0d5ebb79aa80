//go:build linux

package main

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// These match the parts of describeMachine's text that many tables have in common.
var (
	machineText = regexp.MustCompile(`, with (\d+ cores of .*? and go\d\S*\d)\.`)
	flushText   = regexp.MustCompile(`On the (\S+) file system, .* a median of (\d+(?:\.\d+)?) ms\.\n`)
)

// stateMachineOnce moves the machine of the section "amqp" into the section "machine". A section that
// has a run on another machine or file system keeps its whole description.
func stateMachineOnce(sections map[string]string) {
	machine, flush := machineText.FindStringSubmatch(sections["amqp"]), flushText.FindStringSubmatch(sections["amqp"])
	if machine == nil || flush == nil {
		return
	}
	var times []float64
	for name, text := range maps.Clone(sections) {
		flushes := flushText.FindAllStringSubmatch(text, -1)
		if differs(machineText.FindAllStringSubmatch(text, -1), machine[1]) || differs(flushes, flush[1]) {
			continue
		}
		for _, m := range flushes {
			ms, _ := strconv.ParseFloat(m[2], 64) // flushText admits only a number
			times = append(times, ms)
		}
		sections[name] = flushText.ReplaceAllString(strings.ReplaceAll(text, machine[0], "."), "")
	}
	span := slices.Compact([]string{number(slices.Min(times), 2), number(slices.Max(times), 2)})
	sections["machine"] = fmt.Sprintf("A \"Measured on\" line that names no machine stands for %s.\n"+
		"On the %s file system, overwriting 4 KiB and calling fdatasync took a median of %s ms.\n",
		machine[1], flush[1], strings.Join(span, " to "))
}

// differs reports whether the first group of any match is another text.
func differs(matches [][]string, want string) bool {
	return slices.ContainsFunc(matches, func(m []string) bool { return m[1] != want })
}
