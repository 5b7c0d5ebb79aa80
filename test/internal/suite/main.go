// Suite runs the tests of "make test", or with -interop those of "make test-interop", and prints the
// totals. Only failed tests print their output. plan.go assigns tests to the two commands.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

const module = "github.com/firemq/firemq"

func main() {
	interop := flag.Bool("interop", false, "run the tests that need more than Go")
	flag.Parse()
	packages, err := list()
	if err != nil {
		fmt.Fprintln(os.Stderr, "list the packages:", err)
		os.Exit(1)
	}
	total := newTally() // guarded by mu
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, lane := range plan(packages, *interop) {
		wg.Go(func() {
			for _, s := range lane {
				start, t := time.Now(), newTally()
				if err := run(s, t, os.Stdout); err != nil {
					fmt.Printf("%s: %v\n", s.name, err)
					t.failed = max(t.failed, 1)
				}
				fmt.Printf("== %s: %s in %s\n", s.name, t, time.Since(start).Round(time.Second))
				mu.Lock()
				total.add(t)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if len(total.skips) > 0 {
		fmt.Println("skipped:")
		for _, name := range slices.Sorted(maps.Keys(total.skips)) {
			fmt.Printf("  %s: %s\n", name, total.skips[name])
		}
	}
	fmt.Println(total)
	if total.failed > 0 || total.passed == 0 {
		os.Exit(1)
	}
}

// list returns the module's packages relative to its root.
func list() ([]string, error) {
	out, err := exec.Command("go", "list", "./...").Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("%w\n%s", err, exit.Stderr)
	}
	return strings.Fields(strings.NewReplacer(module+"/", "", module, ".").Replace(string(out))), err
}

// run runs go test and reports each package on w as it ends.
func run(s step, t *tally, w io.Writer) error {
	args := append([]string{"test", "-json", "-vet=off", "-timeout=20m"}, s.flags...) // make lint runs vet
	for _, p := range s.packages {
		args = append(args, "./"+p)
	}
	cmd := exec.Command("go", args...)
	if slices.Contains(s.flags, "-race") {
		cmd.Env = append(os.Environ(), "CGO_ENABLED=1")
	}
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	if err := t.read(out, w); err != nil {
		io.Copy(io.Discard, out)
		return errors.Join(err, cmd.Wait())
	}
	return cmd.Wait()
}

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
}

func newTally() *tally {
	return &tally{skips: make(map[string]string), output: make(map[string]*bytes.Buffer)}
}

func (t *tally) add(u *tally) {
	t.passed += u.passed
	t.failed += u.failed
	t.skipped += u.skipped
	maps.Copy(t.skips, u.skips)
}

func (t *tally) String() string {
	return fmt.Sprintf("%d passed, %d failed, %d skipped", t.passed, t.failed, t.skipped)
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
		switch {
		case e.Test == "" && e.Action == "fail":
			fmt.Fprintf(w, "FAIL  %-28s %6.1fs\n", pkg, e.Elapsed)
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
		case e.Test == "" && e.Action == "pass":
			fmt.Fprintf(w, "ok    %-28s %6.1fs\n", pkg, e.Elapsed)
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
