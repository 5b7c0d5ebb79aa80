package main

import (
	"fmt"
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

func TestBatches(t *testing.T) {
	all := []test{
		{module: ".", dir: "a", job: "test"},
		{module: ".", dir: "mixed", job: "test"},
		{module: ".", dir: "mixed", job: "load"},
		{module: "test", dir: "test/b", job: "test"},
		{module: ".", dir: "z", job: "test"},
		{module: ".", dir: "z/a", job: "test"}, // its binary has the same name as that of a
	}
	packages := [][]test{all[0:1], all[1:2], all[3:4], all[4:5], all[5:6]}
	want := [][]test{{all[0], all[4]}, {all[1]}, {all[3]}, {all[5]}}
	got := step{short: true, binaryDirs: binaryDirs(all, false)}.batch(packages, all)
	if !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got %v, want %v", got, want)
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
		var report strings.Builder
		got := step{selects: everyTest, packages: 1, parallel: 1}.run(root, tests, &report)
		if !strings.HasPrefix(got.String(), want) {
			t.Errorf("%s: %s, want %s\n%s", source, got, want, &report)
		}
	}
}

func TestStepLinksAgainOnlyAfterAChange(t *testing.T) {
	tier.System(t)
	const file, header = "test/p/a_test.go", `package p; import "testing"; `
	root := tree(t, file, header+"func TestA(*testing.T) {}")
	run := func(want string) os.FileInfo {
		t.Helper()
		var report strings.Builder
		tests := must.Get(discover(root, runtime.GOOS))(t)
		got := step{selects: everyTest, packages: 1, parallel: 1}.run(root, tests, &report)
		if !strings.HasPrefix(got.String(), want) {
			t.Fatalf("%s, want %s\n%s", got, want, &report)
		}
		return must.Get(os.Stat(filepath.Join(root, ".cache/test-binaries/1/p.test")))(t)
	}
	first := run("1 passed, 0 failed")
	second := run("1 passed, 0 failed")
	if !os.SameFile(first, second) {
		t.Error("the unchanged package was linked again")
	}
	must.Succeed(t, os.WriteFile(filepath.Join(root, file), []byte(header+"func TestA(t *testing.T) { t.Fail() }"), 0o644))
	run("0 passed, 1 failed")
}
