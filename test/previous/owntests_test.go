package previous

import (
	"bytes"
	"encoding/json"
	"iter"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestPreviousOwnTests has a subtest for each package, such as crash or compat-go.
func TestPreviousOwnTests(t *testing.T) {
	r, entries := selected(t)
	source := filepath.Join(brokertest.Root(), ".cache", "previous", r.commit)
	packages := processTests(t, source)
	for _, e := range entries {
		for _, place := range e.In {
			dir, name, isTest := strings.Cut(place, ".")
			if isTest && !slices.Contains(packages[dir], name) {
				reportStale(t, place, list{e})
			}
		}
	}
	var passed atomic.Int64
	t.Cleanup(func() {
		if passed.Load() == 0 {
			t.Error("no test passed with the new binary")
		}
	})
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		t.Run(strings.ReplaceAll(dir, "/", "-"), func(t *testing.T) {
			p := &oldPackage{t: t, source: source, dir: dir, env: r.env, passed: map[string]bool{}}
			// Compiling first keeps the compiler from slowing down the tests of other packages.
			p.goCommand("list", "-export", "-test").Run() // go test reports any error
			t.Parallel()
			passed.Add(p.check(packages[dir], entries))
		})
	}
}

// processTests returns the tests in module test that need only Go, by directory in that module.
func processTests(t *testing.T, source string) map[string][]string {
	packages := map[string][]string{}
	for line := range strings.Lines(string(must.Get(os.ReadFile(filepath.Join(source, "tests.txt")))(t))) {
		job, rest, _ := strings.Cut(strings.TrimSpace(line), "\ttest/")
		dir, name, _ := strings.Cut(rest, "\t")
		isTool := strings.HasPrefix(dir, "internal/") || dir == "previous"
		if (job == "test" || job == "system") && !isTool {
			packages[dir] = append(packages[dir], name)
		}
	}
	return packages
}

// oldPackage is a test package of the previous release.
type oldPackage struct {
	t           *testing.T
	source, dir string
	env         []string // of every run

	starts int // of the new binary
	passed map[string]bool
}

// check returns the number of tests that passed with the new binary. Each listed test runs alone,
// so that all others get the default settings.
func (p *oldPackage) check(names []string, entries list) int64 {
	t := p.t
	report := func(d *Difference) { t.Errorf("%s.%s fails with the new binary:\n%s", p.dir, d.Kind, d.Text) }
	var unlisted []string
	for _, name := range names {
		place := p.dir + "." + name
		if listed := entries.in(place); len(listed) > 0 {
			reportStale(t, place, listed.check(p.trial(name), true, report))
		} else {
			unlisted = append(unlisted, name)
		}
	}
	list{}.check(p.trial(unlisted...), false, report)
	if p.starts == 0 {
		t.Skip("not counted: these tests never start the binary")
	}
	t.Logf("%d of %d tests passed, with %d starts of the new binary", len(p.passed), len(names), p.starts)
	return int64(len(p.passed))
}

// trial yields a difference for each failed test.
func (p *oldPackage) trial(names ...string) trial {
	return func(env []string) iter.Seq2[uint64, *Difference] {
		return func(yield func(uint64, *Difference) bool) {
			for i, d := range p.run(names, env) {
				if !yield(uint64(i), d) {
					return
				}
			}
		}
	}
}

func (p *oldPackage) run(names, env []string) (failures []*Difference) {
	t := p.t
	binary, starts := wrapBinary(t, slices.Concat(p.env, env))
	cmd := p.goCommand("test", "-json", "-count=1", "-vet=off", "-timeout=30m", "-parallel=6", "-run=^("+strings.Join(names, "|")+")$")
	cmd.Env = append(cmd.Env, "FIREMQ_BIN="+binary)
	events, err := cmd.CombinedOutput()
	p.starts += len(must.Get(os.ReadFile(starts))(t))
	results, output := readEvents(events)
	for _, name := range names {
		switch results[name] {
		case "pass":
			p.passed[name] = true
		case "skip":
			t.Logf("skipped:\n%s", output[name])
		case "fail":
			for _, part := range failedParts(results, name) {
				failures = append(failures, &Difference{Kind: name, Text: output[part]})
			}
		default:
			t.Errorf("%s reported no result\n%s", name, output[name])
		}
	}
	if err != nil && failures == nil {
		t.Errorf("go test: %v\n%s", err, output[""])
	}
	return failures
}

// goCommand omits this job's variables, because the old tests read some of them too.
func (p *oldPackage) goCommand(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(p.t.Context(), "go", append(args, "./test/"+p.dir)...)
	cmd.Dir = p.source
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "FIREMQ_") || strings.HasPrefix(v, "AMQP_")
	})
	cmd.Env = append(cmd.Env, "GOWORK="+filepath.Join(p.source, "go.work"))
	return cmd
}

// wrapBinary returns a program that runs the new binary, and a file that grows by one byte at each
// start. The program sets the variables, because the tests remove them from a broker's environment.
func wrapBinary(t *testing.T, env []string) (wrapper, starts string) {
	wrapper = filepath.Join(t.TempDir(), "firemq")
	out, err := exec.CommandContext(t.Context(), "go", "build", "-o", wrapper, "./wrapper").CombinedOutput()
	if err != nil {
		t.Fatalf("build the wrapper: %v\n%s", err, out)
	}
	conf := append([]string{brokertest.Binary(t)}, env...)
	must.Succeed(t, os.WriteFile(wrapper+".conf", []byte(strings.Join(conf, "\n")), 0o600))
	starts = wrapper + ".starts"
	must.Succeed(t, os.WriteFile(starts, nil, 0o600))
	return wrapper, starts
}

// failedParts returns the innermost failed subtests of a test, or else the test. An entry that matches one
// of them thus does not excuse the others.
func failedParts(results map[string]string, test string) (parts []string) {
	var failed []string
	for name, result := range results {
		if result == "fail" && strings.HasPrefix(name+"/", test+"/") {
			failed = append(failed, name)
		}
	}
	slices.Sort(failed)
	for _, name := range failed {
		if !slices.ContainsFunc(failed, func(other string) bool { return strings.HasPrefix(other, name+"/") }) {
			parts = append(parts, name)
		}
	}
	return parts
}

func TestFailedParts(t *testing.T) {
	results := map[string]string{
		"TestA": "fail", "TestA/x": "fail", "TestA/x/deep": "fail", "TestA/xy": "fail", "TestA/z": "pass",
		"TestAB": "fail", "TestC": "pass",
	}
	for test, want := range map[string][]string{"TestA": {"TestA/x/deep", "TestA/xy"}, "TestAB": {"TestAB"}, "TestC": nil} {
		if got := failedParts(results, test); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", test, got, want)
		}
	}
}

// readEvents returns the last action and the output of each test and subtest. The output of a top-level
// test includes that of its subtests, and the key "" has the rest.
func readEvents(events []byte) (results, output map[string]string) {
	results = map[string]string{}
	output = map[string]string{}
	for line := range bytes.Lines(events) {
		var e struct{ Action, Test, Output string }
		err := json.Unmarshal(line, &e)
		if err != nil {
			e.Output = string(line)
		}
		name, _, isSubtest := strings.Cut(e.Test, "/")
		output[name] += e.Output
		if isSubtest {
			output[e.Test] += e.Output
		}
		if e.Output == "" {
			results[e.Test] = e.Action
		}
	}
	return results, output
}
