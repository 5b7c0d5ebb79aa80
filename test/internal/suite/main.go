// Suite runs the Go tests of one CI job, in all modules of the repository:
//
//	suite JOB     run the job; only failed tests print their output
//	suite -list   print every test with its job
//
// plan.go assigns the tests to jobs. Use "make test" or "make test-JOB", which also build the broker
// and install what the job needs.
package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"runtime"
	"slices"
	"time"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run must be called in the repository's top directory.
func run(args []string) error {
	if len(args) != 1 || args[0] != "-list" && jobs[args[0]] == nil {
		return fmt.Errorf("usage: suite -list | JOB\njobs: %s", slices.Sorted(maps.Keys(jobs)))
	}
	tests, err := discover(".", runtime.GOOS)
	if err != nil {
		return fmt.Errorf("find the tests: %w", err)
	}
	if err := assign(tests, rules); err != nil {
		return err
	}
	if args[0] == "-list" {
		for _, t := range tests {
			fmt.Printf("%s\t%s\t%s\n", t.job, t.dir, t.name)
		}
		return nil
	}

	return keepOutputOfFailure(".cache/failures", args[0], os.Stdout, func(w io.Writer) error {
		return runSteps(".", jobs[args[0]], tests, w)
	})
}

// keepOutputOfFailure copies a job's output to a new file in dir, and removes that if the job passes.
// An interrupted job thus keeps its output too.
func keepOutputOfFailure(dir, job string, w io.Writer, run func(io.Writer) error) error {
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return err
	}
	log, err := os.CreateTemp(dir, job+time.Now().Format("-20060102-150405-*.log"))
	if err != nil {
		return err
	}
	err = errors.Join(run(io.MultiWriter(log, w)), log.Close())
	if err != nil {
		return fmt.Errorf("%w; the output is in %s", err, log.Name())
	}
	return os.Remove(log.Name())
}

func runSteps(root string, steps []step, tests []test, w io.Writer) error {
	total := newTally()
	for _, s := range steps {
		total.add(s.run(root, tests, w))
		for i, t := range tests {
			tests[i].seconds = total.times[t.id()]
		}
	}
	total.summarize(w)
	if total.failed > 0 {
		return errors.New("tests failed")
	}
	if total.passed == 0 {
		return errors.New("no test of this job can run here")
	}
	return nil
}
