package previous

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Entry accepts one difference from a release. The entries are in testdata/COMMIT.txt:
//
//	== Moves stop at a full queue
//	in: programs
//	setting: FIREMQ_NAME=value
//
//	== A purge counts every message
//	in: crash.TestPurge
//	corrects: The count omitted delayed messages.
//	match: purged 3, want 2
//
// An entry has either a wrong result and a match, or one of the few settings that releases.go allows.
// Comment lines start with #.
type Entry struct {
	Title    string
	In       []string       // "programs", "scripts" or PACKAGE.TEST, separated by spaces
	Settings []string       // variables that restore the old behaviour; the key can be repeated
	Endless  string         // why a test never ends without the setting; it then runs only with it
	Corrects string         // the wrong result of the previous release
	Match    *regexp.Regexp // for the text of a difference, or the output of a failed test
}

type list []*Entry

var (
	validPlace   = regexp.MustCompile(`^(programs|scripts|[\w/]+\.(Test|Fuzz|Example)\w*)$`)
	validSetting = regexp.MustCompile(`^FIREMQ_[A-Z0-9_]+=[^']*$`)
)

func parseList(text string) (entries list, err error) {
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		title, isTitle := strings.CutPrefix(line, "== ")
		switch {
		case line == "" || line[0] == '#':
		case isTitle:
			entries = append(entries, &Entry{Title: title})
		case entries == nil:
			err = errors.New(`an entry must start with "== TITLE"`)
		default:
			err = entries[len(entries)-1].set(line)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	for _, e := range entries {
		restores := e.Settings != nil && e.Corrects == "" && e.Match == nil
		corrects := e.Settings == nil && e.Endless == "" && e.Corrects != "" && e.Match != nil
		if e.In == nil || !restores && !corrects {
			return nil, fmt.Errorf(`entry %q needs "in", and either "setting" or both "corrects" and "match"`, e.Title)
		}
	}
	return entries, nil
}

func (e *Entry) set(line string) (err error) {
	key, value, _ := strings.Cut(line, ": ")
	switch {
	case key == "in":
		for place := range strings.FieldsSeq(value) {
			if !validPlace.MatchString(place) {
				return fmt.Errorf("invalid place %q; use programs, scripts or PACKAGE.TEST", place)
			}
			e.In = append(e.In, place)
		}
	case key == "setting":
		if !validSetting.MatchString(value) {
			return fmt.Errorf("invalid setting %q; use FIREMQ_NAME=value without quotes", value)
		}
		e.Settings = append(e.Settings, value)
	case key == "endless" && e.Endless == "":
		e.Endless = value
	case key == "corrects" && e.Corrects == "":
		e.Corrects = value
	case key == "match" && e.Match == nil:
		e.Match, err = regexp.Compile(value)
		if err == nil && e.Match.MatchString("") {
			return fmt.Errorf("the match %q is too wide, because it accepts an empty text", value)
		}
	default:
		return fmt.Errorf("unknown or duplicate key %q", key)
	}
	return err
}

func (l list) in(place string) list {
	return slices.DeleteFunc(slices.Clone(l), func(e *Entry) bool { return !slices.Contains(e.In, place) })
}

// settings returns the variables of all entries but one, which can be nil.
func (l list) settings(except *Entry) (env []string) {
	for _, e := range l {
		if e != except {
			env = append(env, e.Settings...)
		}
	}
	return env
}

// check runs a trial with all listed settings. It reports each difference that is not a listed
// correction. With findStale, it also returns the entries that are not needed: corrections that
// match nothing, and settings whose removal adds no difference.
func (l list) check(run trial, findStale bool, report func(*Difference)) (stale list) {
	needed := map[*Entry]bool{}
	seen := map[uint64]string{}
	for seed, d := range run(l.settings(nil)) {
		seen[seed] = d.Text
		i := slices.IndexFunc(l, func(e *Entry) bool { return e.Match != nil && e.Match.MatchString(d.Text) })
		if i < 0 {
			report(d)
		} else {
			needed[l[i]] = true
		}
	}
	if !findStale {
		return nil
	}
	for _, e := range l {
		if e.Endless != "" {
			continue
		}
		if e.Settings != nil {
			for seed, d := range run(l.settings(e)) {
				if d.Text != seen[seed] {
					needed[e] = true
					break
				}
			}
		}
		if !needed[e] {
			stale = append(stale, e)
		}
	}
	return stale
}
