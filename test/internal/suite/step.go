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
	"path"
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

	// These are set by run.
	env        []string
	binaryDirs map[string]string // by package
}

// run reports each package on w when it ends.
func (s step) run(root string, tests []test, w io.Writer) *tally {
	// The compiler and the linker otherwise spend much time in GC. runBatch unsets it for the tests.
	s.env = append(os.Environ(), "GOGC=400")
	if s.race {
		s.env = append(s.env, "CGO_ENABLED=1")
	}
	if s.newSeed {
		seed := cmp.Or(os.Getenv("FIREMQ_SEED"), fmt.Sprint(rand.Uint32()))
		s.env = append(s.env, "FIREMQ_SEED="+seed)
		fmt.Fprintln(w, "FIREMQ_SEED="+seed)
	}
	s.binaryDirs = binaryDirs(tests, s.race)
	packages := s.group(tests, w)
	s.compile(root, packages)

	var mu sync.Mutex // guards total and w
	total := newTally()
	var running sync.WaitGroup
	slots := make(chan struct{}, s.packages)
	for _, tests := range s.batch(packages, tests) {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			var report bytes.Buffer
			result := s.runBatch(root, tests, &report)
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

// binaryDirs returns the directory that keeps each package's test binary, relative to the repository.
// Linking takes a third of the first tier's CPU time, and go test skips it for a binary that is up to
// date. It names a binary after the last element of the import path, so packages with the same last
// element get different directories.
func binaryDirs(tests []test, race bool) map[string]string {
	parent := ".cache/test-binaries"
	if race {
		parent += "-race"
	}
	dirs := map[string]string{}
	namesakes := map[string]int{}
	for _, t := range tests {
		if dirs[t.dir] == "" {
			name := path.Base(path.Join(module, t.dir))
			namesakes[name]++
			dirs[t.dir] = fmt.Sprintf("%s/%d", parent, namesakes[name])
		}
	}
	return dirs
}

// batchTests is the most tests that several packages contribute to one go command.
const batchTests = 50

// batch joins small packages of a short step, whose tests take less time than the start of a go
// command. A package that also has other tests stays alone, because a batch shares one -run pattern.
func (s step) batch(packages [][]test, all []test) (batches [][]test) {
	counts := map[string]int{}
	for _, t := range all {
		counts[t.dir]++
	}
	// One go command has one module and one output directory.
	type key struct{ module, binaryDir string }
	open := map[key]int{} // the index of the latest batch that can grow
	for _, tests := range packages {
		first := tests[0]
		if s.short && len(tests) == counts[first.dir] {
			k := key{first.module, s.binaryDirs[first.dir]}
			i, exists := open[k]
			if exists && len(batches[i])+len(tests) <= batchTests {
				batches[i] = slices.Concat(batches[i], tests)
				continue
			}
			open[k] = len(batches)
		}
		batches = append(batches, tests)
	}
	return batches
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

// runBatch runs tests of one module, one package at a time. Each test must report a result.
func (s step) runBatch(root string, tests []test, w io.Writer) *tally {
	var names, dirs []string
	for _, t := range tests {
		names = append(names, t.name)
		dirs = append(dirs, t.inModule())
	}
	dirs = slices.Compact(dirs)
	timeout := "-timeout=20m"
	if s.race && !s.short {
		timeout = "-timeout=40m" // package broker takes 17 minutes on two slow cores
	}
	toRoot, _ := filepath.Rel(tests[0].module, ".") // cannot fail for two relative paths
	binaryDir := filepath.Join(toRoot, s.binaryDirs[tests[0].dir]) + string(filepath.Separator)
	// Go's result cache does not track the broker binary, hence -count=1. "make lint" runs vet.
	flags := []string{
		"-json", "-count=1", "-vet=off", timeout, "-p=1", "-exec=env -u GOGC -u GOWORK",
		"-o=" + binaryDir, "-ldflags=-s -w", // go test omits the debug information only without -o
		fmt.Sprint("-short=", s.short), fmt.Sprint("-parallel=", s.parallel), "-run=^(" + strings.Join(names, "|") + ")$",
	}
	cmd := s.command(root, tests[0].module, "test", append(flags, dirs...)...)
	cmd.Stderr = w
	events, err := cmd.Output()
	result := newTally()
	err = cmp.Or(result.read(bytes.NewReader(events), w), err)
	var missing []string
	for _, t := range tests {
		if !slices.ContainsFunc(result.times, func(ran timing) bool { return ran.pkg == t.dir && ran.test == t.name }) {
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
	cmd := exec.Command("go", append([]string{"-C", dir, verb, fmt.Sprint("-race=", s.race)}, args...)...)
	cmd.Env = s.env
	if dir == filepath.Clean(root) {
		cmd.Env = slices.Concat(s.env, []string{"GOWORK=off"})
	}
	return cmd
}
