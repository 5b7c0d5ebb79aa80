package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
)

// step runs a set of tests with the same flags. The steps of a job run in order.
type step struct {
	selects  func(test) bool
	packages int  // how many run at once
	parallel int  // how many parallel tests run at once in each package
	short    bool // go test -short
	race     bool // go test -race
	newSeed  bool // choose FIREMQ_SEED at random, unless it is set

	// together runs all packages in one go command, as "go test -short ./..." does. Go may then reuse
	// earlier results, so the tests must be in the root module and must not run the broker binary.
	together bool
	shuffle  bool // go test -shuffle
	repeat   bool // run each test FIREMQ_STRESS_COUNT times

	env []string // set by run
}

// run reports each package on w when it ends.
func (s step) run(root string, tests []test, w io.Writer) *tally {
	s.env = os.Environ()
	if s.race {
		s.env = append(s.env, "CGO_ENABLED=1")
	}
	if s.newSeed {
		seed := cmp.Or(os.Getenv("FIREMQ_SEED"), fmt.Sprint(rand.Uint32()))
		s.env = append(s.env, "FIREMQ_SEED="+seed)
		fmt.Fprintln(w, "FIREMQ_SEED="+seed)
	}
	packages := s.group(tests, w)
	if s.together && len(packages) > 0 {
		return s.runTogether(root, slices.Concat(packages...), tests, w)
	}
	s.compile(root, packages)

	var mu sync.Mutex // guards total and w
	total := newTally()
	var running sync.WaitGroup
	slots := make(chan struct{}, s.packages)
	for _, tests := range packages {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			var report bytes.Buffer
			result := s.runPackage(root, tests, &report)
			mu.Lock()
			defer mu.Unlock()
			total.add(result)
			report.WriteTo(w)
		})
	}
	running.Wait()
	return total
}

// group returns the step's tests by package, and reports those that this platform lacks.
func (s step) group(tests []test, w io.Writer) [][]test {
	byDir := map[string][]test{}
	omitted := map[string]int{}
	for _, t := range tests {
		switch {
		case !s.selects(t):
		case !t.builds:
			omitted[t.dir]++
		case !s.race || t.buildsRace:
			byDir[t.dir] = append(byDir[t.dir], t)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(omitted)) {
		fmt.Fprintf(w, "omitted on %s: %d tests of %s\n", runtime.GOOS, omitted[dir], dir)
	}
	// Large packages start first, so that none runs alone at the end.
	return slices.SortedFunc(maps.Values(byDir), func(a, b []test) int {
		return cmp.Or(len(b)-len(a), strings.Compare(a[0].dir, b[0].dir))
	})
}

// inModule returns the test's package as an argument of a go command in its module.
func (t test) inModule() string { return "./" + strings.TrimPrefix(t.dir, t.module) }

// compile fills the build cache. Otherwise, concurrent go commands would each compile the same
// dependencies, and would do so beside running tests.
func (s step) compile(root string, packages [][]test) {
	byModule := map[string][]string{}
	for _, tests := range packages {
		t := tests[0]
		byModule[t.module] = append(byModule[t.module], t.inModule())
	}
	for module, dirs := range byModule {
		cmd := s.command(root, module, "list", append([]string{"-e", "-export", "-test"}, dirs...)...)
		cmd.Run() // go test reports any error, for each package that it affects
	}
}

// runTogether names the tests to skip, because a list of those to run would invalidate the cached
// results of all packages with each new test.
func (s step) runTogether(root string, selected, all []test, w io.Writer) *tally {
	var skipped []test
	for _, t := range all {
		samePackage := func(other test) bool { return other.dir == t.dir }
		if !s.selects(t) && t.tier == "" && slices.ContainsFunc(selected, samePackage) {
			skipped = append(skipped, t)
		}
	}
	result := s.goTest(root, selected, w, fmt.Sprint("-p=", s.packages), "-skip="+anyOf(skipped))
	for _, t := range all {
		if t.tier != "" { // it has skipped itself, and runs in another job
			result.forgetSkip(t)
		}
	}
	return result
}

// runPackage always sets -count, because Go's result cache does not track the broker binary.
func (s step) runPackage(root string, tests []test, w io.Writer) *tally {
	count := "1"
	if s.repeat {
		count = cmp.Or(os.Getenv("FIREMQ_STRESS_COUNT"), "12")
	}
	return s.goTest(root, tests, w, "-count="+count, "-exec=env -u GOWORK", "-run="+anyOf(tests))
}

// anyOf returns a regular expression for the names of the tests.
func anyOf(tests []test) string {
	var names []string
	for _, t := range tests {
		names = append(names, t.name)
	}
	return "^(" + strings.Join(names, "|") + ")$"
}

// goTest runs tests of one module, which the flags select. Each test must report a result.
func (s step) goTest(root string, tests []test, w io.Writer, flags ...string) *tally {
	var dirs []string
	for _, t := range tests {
		dirs = append(dirs, t.inModule())
	}
	dirs = slices.Compact(dirs)
	timeout := "-timeout=20m"
	if s.race && !s.short || s.repeat {
		timeout = "-timeout=100m" // with the race detector, package broker takes about an hour on two slow cores
	}
	// "make lint" runs vet.
	flags = append(flags, "-json", "-vet=off", timeout, fmt.Sprint("-short=", s.short), fmt.Sprint("-parallel=", s.parallel))
	if s.shuffle {
		flags = append(flags, "-shuffle=on")
	}
	result := newTally()
	err := result.follow(s.command(root, tests[0].module, "test", append(flags, dirs...)...), w)
	var missing []string
	for _, t := range tests {
		if _, ran := result.times[t.id()]; !ran {
			missing = append(missing, t.name)
		}
	}
	if err == nil && len(missing) > 0 {
		err = fmt.Errorf("no result for %s", strings.Join(missing, ", "))
	}
	if err != nil && result.failed == 0 {
		fmt.Fprintf(w, "FAIL  %s: %v\n", strings.Join(dirs, " "), err)
		result.failed++
	}
	return result
}

// command returns a go command for a module. The other modules use the Makefile's workspace, without
// which each would compile the broker again. The root module keeps the dependencies of a release.
func (s step) command(root, module, verb string, args ...string) *exec.Cmd {
	dir := filepath.Join(root, module)
	// The compiler and the linker otherwise spend much time in GC. The tests keep the default.
	const lessGC = "-toolexec=env GOGC=400"
	cmd := exec.Command("go", append([]string{"-C", dir, verb, lessGC, fmt.Sprint("-race=", s.race)}, args...)...)
	cmd.Env = s.env
	if dir == filepath.Clean(root) {
		cmd.Env = slices.Concat(s.env, []string{"GOWORK=off"})
	}
	return cmd
}
