package main

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"
)

const module = "github.com/firemq/firemq"

// event is one line of go test -json: what "go doc test2json" describes.
type event struct {
	Action      string
	Package     string
	ImportPath  string // of a build event
	Test        string
	Output      string
	Elapsed     float64
	FailedBuild string
}

// tally counts the tests that ran. A test with subtests counts beside them, as go test prints it.
type tally struct {
	passed, failed, skipped int
	skips                   map[string]string // test -> why
	output                  map[string]*bytes.Buffer
	times                   map[string]float64 // the seconds of each top-level test
	cached                  int                // packages whose results Go has reused
}

func newTally() *tally {
	return &tally{skips: make(map[string]string), output: make(map[string]*bytes.Buffer), times: make(map[string]float64)}
}

func (t *tally) add(u *tally) {
	t.passed += u.passed
	t.failed += u.failed
	t.skipped += u.skipped
	maps.Copy(t.skips, u.skips)
	maps.Copy(t.times, u.times)
	t.cached += u.cached
}

// forgetSkip removes a test from the skipped ones.
func (t *tally) forgetSkip(skipped test) {
	if _, found := t.skips[skipped.id()]; found {
		delete(t.skips, skipped.id())
		t.skipped--
	}
}

// summarize prints the ten slowest tests, the skipped ones and the totals.
func (t *tally) summarize(w io.Writer) {
	slowest := slices.SortedFunc(maps.Keys(t.times), func(a, b string) int { return cmp.Compare(t.times[b], t.times[a]) })
	fmt.Fprintln(w, "slowest:")
	for _, name := range slowest[:min(10, len(slowest))] {
		fmt.Fprintf(w, "  %6.1fs  %s\n", t.times[name], name)
	}
	if len(t.skips) > 0 {
		fmt.Fprintln(w, "skipped:")
	}
	for _, name := range slices.Sorted(maps.Keys(t.skips)) {
		fmt.Fprintf(w, "  %s: %s\n", name, t.skips[name])
	}
	if t.cached > 0 {
		fmt.Fprintf(w, "%d packages are unchanged since they passed; GOFLAGS=-count=1 tests them again\n", t.cached)
	}
	fmt.Fprintln(w, t)
}

func (t *tally) String() string {
	return fmt.Sprintf("%d passed, %d failed, %d skipped", t.passed, t.failed, t.skipped)
}

// follow runs go test -json, and reports each result as it arrives.
func (t *tally) follow(cmd *exec.Cmd, w io.Writer) error {
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return err
	}
	err = t.read(events, w)
	events.Close() // after an error, the command must not wait for a reader
	return cmp.Or(err, cmd.Wait())
}

func (t *tally) read(r io.Reader, w io.Writer) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			fmt.Fprintln(w, lines.Text()) // not from a test: go itself has something to say
			continue
		}
		t.event(e, w)
	}
	return lines.Err()
}

func (t *tally) event(e event, w io.Writer) {
	pkg := strings.TrimPrefix(e.Package, module+"/")
	if pkg == module {
		pkg = "."
	}
	key := e.Package + " " + e.Test
	switch e.Action {
	case "build-output":
		fmt.Fprint(w, e.Output)
	case "output":
		b := t.output[key]
		if b == nil {
			b = new(bytes.Buffer)
			t.output[key] = b
		}
		b.WriteString(e.Output)
	case "pass", "fail", "skip":
		out := t.output[key]
		delete(t.output, key)
		if e.Test != "" && !strings.Contains(e.Test, "/") {
			t.times[pkg+" "+e.Test] = e.Elapsed
		}
		switch {
		case e.Test == "" && e.Action == "fail":
			fmt.Fprintf(w, "FAIL  %-36s %6.1fs\n", pkg, e.Elapsed)
			for k, b := range t.output { // of tests that a panic or a timeout cut short
				if strings.HasPrefix(k, e.Package+" ") {
					w.Write(b.Bytes())
					delete(t.output, k)
					t.failed++
				}
			}
			if out != nil {
				w.Write(out.Bytes())
			}
			if e.FailedBuild != "" {
				t.failed++
			}
		case e.Test == "" && e.Action == "pass" && strings.Contains(out.String(), "\t(cached)"):
			t.cached++
			fmt.Fprintf(w, "ok    %-36s (cached)\n", pkg)
		case e.Test == "" && e.Action == "pass":
			fmt.Fprintf(w, "ok    %-36s %6.1fs\n", pkg, e.Elapsed)
		case e.Test == "": // no test files
		case e.Action == "pass":
			t.passed++
		case e.Action == "fail":
			t.failed++
			fmt.Fprintf(w, "--- FAIL: %s %s\n", pkg, e.Test)
			if out != nil {
				w.Write(out.Bytes())
			}
		case e.Action == "skip":
			t.skipped++
			t.skips[pkg+" "+e.Test] = reason(out)
		}
	}
}

// reason is what a test said when it was skipped.
func reason(out *bytes.Buffer) string {
	if out == nil {
		return ""
	}
	for line := range strings.Lines(out.String()) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "===") && !strings.HasPrefix(line, "---") {
			return line
		}
	}
	return ""
}
