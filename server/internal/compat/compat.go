// Package compat lists the settings that restore the behaviour of an earlier release. The
// compatibility level and the tables of docs/upgrading.md both come from that list.
//
// A level never widens access or endangers stored data, so it skips the changes that have an
// Exclusion. New behaviour is opt-in, and only the repair of a break adds a change.
package compat

import (
	"fmt"
	"slices"
	"strings"
)

// Latest is the level that restores nothing.
const Latest = "latest"

// Levels are the releases that a level can name, oldest first.
var Levels = []string{"0.3.0", "0.4.0"}

// Change is a difference from an earlier release, with the setting that reverses it.
type Change struct {
	// Last is the last release with the earlier behaviour. First is the first one, or "" if all
	// older levels have it too.
	First, Last string
	// Flag and Earlier are the setting and its value. Earlier is "true" for a switch.
	Flag, Earlier string

	// These are Markdown for docs/upgrading.md.
	Affects, Effect string
	Alternative     string // a remedy that needs no setting; optional
	Exclusion       string // why no level applies the setting; optional
}

// Restored returns the changes that a level reverses.
func Restored(level string) ([]Change, error) {
	if level == Latest {
		return nil, nil
	}
	at := slices.Index(Levels, level)
	if at < 0 {
		return nil, fmt.Errorf("expected %s or %s; docs/upgrading-older.md has the settings for older releases", strings.Join(Levels, ", "), Latest)
	}
	return slices.DeleteFunc(slices.Clone(Changes), func(c Change) bool {
		return c.Exclusion != "" || at < slices.Index(Levels, c.First) || at > slices.Index(Levels, c.Last)
	}), nil
}
