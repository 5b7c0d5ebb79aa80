package main

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// The calls that mark a test; see internal/tier.
const (
	systemTier = "tier.System"
	loadTier   = "tier.Load"
)

var interopName = regexp.MustCompile(`^TestInterop[A-Z]`)

// rule gives some tests of a package to a job.
type rule struct {
	job   string
	dir   string
	names string // shell patterns without the prefix "Test", separated by spaces
}

// assign sets the job of every test. It fails if a test has no job or a pattern has no test, so
// neither a new test nor a renamed one can drop out of CI.
func assign(tests []test, rules []rule) error {
	var problems []error
	for _, r := range rules {
		for pattern := range strings.FieldsSeq(r.names) {
			if !r.claim(tests, pattern) {
				problems = append(problems, fmt.Errorf("the pattern %q of job %q matches no test in %s", pattern, r.job, r.dir))
			}
		}
	}
	for i := range tests {
		t := &tests[i]
		if t.job == "" {
			t.job = defaultJob(*t)
		}
		switch {
		case t.job == "":
			problems = append(problems, fmt.Errorf("%s in %s belongs to no job", t.name, t.dir))
		case !t.buildsInCI:
			problems = append(problems, fmt.Errorf("%s in %s has a build constraint that no job satisfies", t.name, t.dir))
		case t.job == "test" && t.tier != "":
			problems = append(problems, fmt.Errorf("%s in %s calls %s, so its job would skip it", t.name, t.dir, t.tier))
		}
	}
	if problems != nil {
		return fmt.Errorf("%w\ncorrect the test, or the rules in test/internal/suite/plan.go", errors.Join(problems...))
	}
	return nil
}

// claim assigns the matching tests that have no job yet, and reports whether there was one.
func (r rule) claim(tests []test, pattern string) (found bool) {
	for i, t := range tests {
		if t.job != "" || t.dir != r.dir {
			continue
		}
		// An invalid pattern matches nothing, which assign reports.
		if matches, _ := path.Match(pattern, strings.TrimPrefix(t.name, "Test")); matches {
			tests[i].job = r.job
			found = true
		}
	}
	return found
}

// defaultJob returns the job of a test that no rule names, or "" if the test needs a rule.
func defaultJob(t test) string {
	switch {
	case interopName.MatchString(t.name), slices.Contains(interopPackages, t.dir):
		return "" // only a rule can tell which job installs what it needs
	case strings.HasSuffix(t.name, "AsRoot"):
		return "root"
	case t.tier == loadTier:
		return "load"
	case t.tier == systemTier, t.module != ".":
		return "system"
	}
	return "test"
}
