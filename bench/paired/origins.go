//go:build linux

package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

// origins describes the run behind each part of a table whose parts can be measured separately.
// Its file has a line "name: description" for each part.
type origins map[string]string

func readOrigins(file string) origins {
	o := origins{}
	for line := range strings.Lines(readText(file)) {
		if name, description, ok := strings.Cut(strings.TrimSpace(line), ": "); ok {
			o[name] = description
		}
	}
	return o
}

// updateOrigins sets the description of the named parts, and keeps the others.
func updateOrigins(file string, names []string, description string) error {
	o := readOrigins(file)
	for _, name := range names {
		o[name] = description
	}
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(o)) {
		text = fmt.Appendf(text, "%s: %s\n", name, o[name])
	}
	return os.WriteFile(file, text, 0o644)
}

// describe returns the description that all named parts share, or else a list of their runs.
func (o origins) describe(names []string, title func(name string) string) string {
	var runs []string
	titles := map[string][]string{}
	for _, name := range names {
		run := o[name]
		if titles[run] == nil {
			runs = append(runs, run)
		}
		titles[run] = append(titles[run], title(name))
	}
	if len(runs) == 1 {
		return runs[0] + "\n"
	}
	var text strings.Builder
	for _, run := range runs {
		fmt.Fprintf(&text, "- %s: %s\n", enumerate(titles[run]), run)
	}
	return text.String()
}

// enumerate joins names as "a, b and c".
func enumerate(names []string) string {
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}
