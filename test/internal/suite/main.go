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
	"maps"
	"os"
	"runtime"
	"slices"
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

	total := newTally()
	for _, s := range jobs[args[0]] {
		total.add(s.run(".", tests, os.Stdout))
	}
	total.summarize(os.Stdout)
	if total.failed > 0 {
		return errors.New("tests failed")
	}
	if total.passed == 0 {
		return errors.New("no test of this job can run here")
	}
	return nil
}
