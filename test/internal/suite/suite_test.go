package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
)

const repository = "../../.."

func TestEveryTestRunsInAJob(t *testing.T) {
	tests := must.Get(discover(repository, "linux"))(t)
	must.Succeed(t, assign(tests, rules))
	var makefiles []byte
	for _, pattern := range []string{"make/*.mk", "*/*/*.mk"} {
		for _, name := range must.Get(filepath.Glob(filepath.Join(repository, pattern)))(t) {
			makefiles = append(makefiles, must.Get(os.ReadFile(name))(t)...)
		}
	}
	for _, test := range tests {
		if target, manual := strings.CutPrefix(test.job, "make "); manual {
			if !strings.Contains(string(makefiles), "\n"+target+":") {
				t.Errorf("%s needs the unknown make target %s", test.name, target)
			}
		} else if !slices.ContainsFunc(jobs[test.job], func(s step) bool { return s.selects(test) && (!s.race || test.buildsRace) }) {
			t.Errorf("no step of job %q runs %s in %s", test.job, test.name, test.dir)
		}
	}
}

func TestCIRunsEveryJob(t *testing.T) {
	script := must.Get(os.ReadFile(repository + "/.ci/run"))(t)
	var listed []string
	for _, m := range regexp.MustCompile(`(?m)^\w+_jobs=\((.*)\)$`).FindAllSubmatch(script, -1) {
		listed = append(listed, strings.Fields(string(m[1]))...)
	}
	for name := range jobs {
		if !slices.Contains(listed, name) {
			t.Errorf(".ci/run lacks the job %s", name)
		}
	}
}

// tree writes a repository with one test file.
func tree(t *testing.T, path, source string) string {
	root := t.TempDir()
	must.Succeed(t, os.CopyFS(root, fstest.MapFS{
		"go.mod":      {Data: []byte("module " + module + "\n")},
		"test/go.mod": {Data: []byte("module " + module + "/test\n")},
		path:          {Data: []byte(source)},
	}))
	return root
}

func TestAssignment(t *testing.T) {
	const file, header = "p/a_test.go", "package p\n"
	for _, c := range []struct {
		path, source string
		rules        []rule
		want         string
	}{
		{file, header + "func TestA() {}; func TestMain() {}; func Testify() {}", nil, "[test]"},
		{file, header + "func FuzzA() {}; func ExampleA() {}; func ExampleB() {\n// Output: b\n}", nil, "[test test]"},
		{file, header + "func TestA() { tier.System(t) }; func TestB() { tier.Load(t) }; func TestC() {}", nil, "[system load test]"},
		{"test/" + file, header + "func TestA() {}; func TestBAsRoot() {}", nil, "[system root]"},
		{file, header + "func TestInteropA() {}; func TestB() {}", []rule{{"first", "p", "Interop*"}, {"second", "p", "*"}}, "[first second]"},
		{file, header + "func TestInteropA() {}", nil, "belongs to no job"},
		{file, "//go:build slow\n\n" + header + "func TestA() {}", nil, "no job satisfies"},
		{file, header + "func TestA() {}", []rule{{"load", "p", "A Renamed"}}, `"Renamed" of job "load" matches no test`},
		{file, header + "func TestA() { tier.Load(t) }", []rule{{"test", "p", "A"}}, "would skip it"},
		{file, header + "func helper() { tier.Load(t) }", nil, "must be the first statement"},
	} {
		tests, err := discover(tree(t, c.path, c.source), "linux")
		if err == nil {
			err = assign(tests, c.rules)
		}
		var assigned []string
		for _, test := range tests {
			assigned = append(assigned, test.job)
		}
		got := fmt.Sprint(assigned)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s\ngot %s, want %s", c.source, got, c.want)
		}
	}
}

func everyTest(test) bool { return true }

func TestOmittedTestsAreReported(t *testing.T) {
	root := tree(t, "p/a_linux_test.go", "package p; func TestA() {}; func TestB() {}")
	var report strings.Builder
	packages := step{selects: everyTest}.group(must.Get(discover(root, "darwin"))(t), &report)
	if len(packages) != 0 || !strings.Contains(report.String(), "2 tests of p") {
		t.Errorf("would run %v, and reports %q", packages, &report)
	}
}

func TestOutputOfAFailedRunIsKept(t *testing.T) {
	dir := t.TempDir()
	run := func(output string, result error) error {
		return keepOutputOfFailure(dir, "test", io.Discard, func(w io.Writer) error {
			fmt.Fprint(w, output)
			return result
		})
	}
	failure := run("the cause", errors.New("tests failed"))
	must.Succeed(t, run("a later run", nil))
	logs := must.Get(filepath.Glob(dir + "/*"))(t)
	if len(logs) != 1 || !strings.Contains(fmt.Sprint(failure), logs[0]) {
		t.Fatalf("the error is %v, and the logs are %v", failure, logs)
	}
	if got := string(must.Get(os.ReadFile(logs[0]))(t)); got != "the cause" {
		t.Errorf("the log has %q", got)
	}
}

func TestStepReportsEveryKindOfFailure(t *testing.T) {
	tier.System(t)
	for source, want := range map[string]string{
		"func TestB(t *testing.T) {}":                         "2 passed, 0 failed",
		"func TestB(t *testing.T) { t.Fail() }":               "1 passed, 1 failed",
		"func TestB(t *testing.T) { undefined() }":            "0 passed, 1 failed",
		"func TestMain(m *testing.M) {}":                      "0 passed, 1 failed",
		"func TestMain(m *testing.M) { m.Run(); panic(`x`) }": "1 passed, 1 failed",
	} {
		root := tree(t, "p/a_test.go", `package p; import "testing"; func TestA(*testing.T) {}; `+source)
		tests := must.Get(discover(root, runtime.GOOS))(t)
		for _, together := range []bool{false, true} {
			var report strings.Builder
			got := step{selects: everyTest, together: together, packages: 1, parallel: 1}.run(root, tests, &report)
			if !strings.HasPrefix(got.String(), want) {
				t.Errorf("%s: %s, want %s\n%s", source, got, want, &report)
			}
		}
	}
}

// runJob returns the output of a job in a tree.
func runJob(t *testing.T, root, job string) string {
	tests := must.Get(discover(root, runtime.GOOS))(t)
	must.Succeed(t, assign(tests, nil))
	var report strings.Builder
	runSteps(root, jobs[job], tests, &report) // the report has the result
	return report.String()
}

func TestFirstTierUsesTheResultCache(t *testing.T) {
	tier.System(t)
	flags := strings.ReplaceAll(os.Getenv("GOFLAGS"), "-count=1", "")
	t.Setenv("GOFLAGS", flags)
	root := tree(t, "p/a_test.go", `package p; import "testing"
		func TestA(*testing.T) {}
		func TestOfAnotherJobAsRoot(t *testing.T) { t.Fail() }`)
	runJob(t, root, "test")
	if got := runJob(t, root, "test"); !strings.Contains(got, "(cached)") || !strings.Contains(got, "1 passed, 0 failed") {
		t.Errorf("the second run:\n%s", got)
	}
	t.Setenv("GOFLAGS", flags+" -count=1")
	if got := runJob(t, root, "test"); strings.Contains(got, "(cached)") {
		t.Errorf("with -count=1:\n%s", got)
	}
}

func TestStressRepeatsAndShuffles(t *testing.T) {
	tier.System(t)
	t.Setenv("FIREMQ_STRESS_COUNT", "3")
	root := tree(t, "p/a_test.go", `package p; import "testing"; var runs int
		func TestA(t *testing.T) { runs++; if runs == 3 { t.Fail() } }`)
	if got := runJob(t, root, "stress"); !strings.Contains(got, "3 passed, 1 failed") || !strings.Contains(got, "-test.shuffle ") {
		t.Error(got)
	}
}
