//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	resultsDir  = "bench/results"
	turnsFile   = "turns.csv"
	machineFile = "machine.txt"

	growthFile        = "growth.csv"
	growthMachineFile = "growth-machine.txt"

	backlogFile        = "backlog.csv"
	backlogMachineFile = "backlog-machine.txt"

	mixedFile        = "mixed.csv"
	mixedMachineFile = "mixed-machine.txt"
	mixedPlotFile    = "mixed.svg"
)

// published are the runs behind BENCHMARKS.md. RabbitMQ gets plugins only in the second.
var published = []struct{ brokers, loads string }{
	{"firemq rabbitmq rabbitmq-quorum", "amqp"},
	{"firemq rabbitmq mosquitto", "amqp10 mqtt stomp streams shovel"},
	{"firemq kafka kafka-fsync", "kafka"},
	{"firemq-cluster rabbitmq-cluster", "window-1 window-1000 paced-200"},
	{"firemq-delayed rabbitmq-delayed", "window-1 window-1000"},
}

func (s *settings) publish(ctx context.Context) (err error) {
	var all []sample
	for _, run := range published {
		s.brokers = strings.Fields(run.brokers)
		if s.loads, err = findLoads(strings.Fields(run.loads)); err != nil {
			return err
		}
		samples, err := s.compare(ctx)
		if err != nil {
			return err
		}
		all = append(all, samples...)
	}
	machine, err := describeMachine(fmt.Sprintf("in %d rounds of %v", s.rounds, s.turn))
	if err != nil {
		return err
	}
	machine += fmt.Sprintf("The proxy between cluster nodes added a median of %s ms to a round trip.\n", number(median(s.delays), 3))
	return errors.Join(
		writeSamples(filepath.Join(resultsDir, turnsFile), all),
		os.WriteFile(filepath.Join(resultsDir, machineFile), []byte(machine), 0o644),
		rewriteDocuments("."))
}

func (s *settings) publishGrowth(ctx context.Context, names []string) error {
	if len(names) > 0 {
		return errors.New("-publish replaces the whole growth table, so it takes no cases")
	}
	all, err := s.measureGrowth(ctx, nil)
	if err != nil {
		return err
	}
	machine, err := describeMachine(fmt.Sprintf("in up to %d repetitions", s.repeats))
	if err != nil {
		return err
	}
	return errors.Join(
		writeGrowth(filepath.Join(resultsDir, growthFile), all),
		os.WriteFile(filepath.Join(resultsDir, growthMachineFile), []byte(machine), 0o644),
		rewriteDocuments("."))
}

func (s *settings) publishBacklogs(ctx context.Context, names []string) error {
	if s.userDir != "" || len(names) > 0 && !slices.Contains(names, allCases) {
		return errors.New("-publish replaces the whole table for the simulated volume, so it takes no -dir and no case except all")
	}
	all, err := s.measureBacklogs(ctx, names)
	if err != nil {
		return err
	}
	machine, err := describeMachine(fmt.Sprintf("in one run with a quiet period of %g s", s.quiet.Seconds()))
	if err != nil {
		return err
	}
	machine, _, _ = strings.Cut(machine, "\n") // the rest describes the machine's own disk
	return errors.Join(
		writeBacklogs(filepath.Join(resultsDir, backlogFile), all),
		os.WriteFile(filepath.Join(resultsDir, backlogMachineFile), []byte(machine+"\n"), 0o644),
		rewriteDocuments("."))
}

// saveMixed runs the mixed load, and writes its samples and its plot into dir.
func (s *settings) saveMixed(ctx context.Context, dir string) error {
	machine, err := describeMachine("in one run") // first, because the commit can change meanwhile
	if err != nil {
		return err
	}
	machine, _, _ = strings.Cut(machine, "\n") // the rest describes the machine's own disk
	all, err := s.measureMixed(ctx)
	if len(all) == 0 {
		return err
	}
	fmt.Fprintln(s.out, "\nPlot:", filepath.Join(dir, mixedPlotFile))
	return errors.Join(
		err,
		os.MkdirAll(dir, 0o755),
		writeMixed(filepath.Join(dir, mixedFile), all),
		os.WriteFile(filepath.Join(dir, mixedPlotFile), []byte(all.plot()), 0o644),
		os.WriteFile(filepath.Join(dir, mixedMachineFile), []byte(machine+"\n"), 0o644))
}

func (s *settings) publishMixed(ctx context.Context) error {
	if s.userDir != "" || s.scale != 1 {
		return errors.New("-publish describes ten minutes on the simulated volume, so it takes no -dir and no -scale")
	}
	if err := s.saveMixed(ctx, resultsDir); err != nil {
		return err
	}
	return rewriteDocuments(".")
}

func describeMachine(method string) (string, error) {
	flush, err := measureFlush()
	if err != nil {
		return "", err
	}
	output := func(command ...string) string {
		out, _ := exec.Command(command[0], command[1:]...).Output()
		return strings.TrimSpace(string(out))
	}
	_, model, _ := strings.Cut(readText("/proc/cpuinfo"), "model name")
	model, _, _ = strings.Cut(strings.TrimLeft(model, "\t :"), "\n")
	return fmt.Sprintf("Measured on %s at commit %s, %s, with %d cores of an %s, Linux %s and %s.\n"+
		"On the %s file system, overwriting 4 KiB and calling fdatasync took a median of %s ms.\n",
		time.Now().Format(time.DateOnly), output("git", "rev-parse", "--short=7", "HEAD"), method,
		runtime.NumCPU(), model, strings.Split(output("uname", "-r"), "-")[0], runtime.Version(),
		output("findmnt", "--noheadings", "--output", "FSTYPE", "--target", os.TempDir()), number(flush, 2)), nil
}

// measureFlush returns the median time of a small synchronous write, in ms.
func measureFlush() (float64, error) {
	f, err := os.CreateTemp("", "paired-")
	if err != nil {
		return 0, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	var times []float64
	for block := make([]byte, 4096); err == nil && len(times) < 1000; {
		began := time.Now()
		if _, err = f.WriteAt(block, 0); err == nil {
			err = unix.Fdatasync(int(f.Fd()))
		}
		times = append(times, time.Since(began).Seconds()*1e3)
	}
	return median(times), err
}
