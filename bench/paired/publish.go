//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/benchstats"
)

const (
	resultsDir    = "bench/results"
	turnsFile     = "turns.csv"
	latencyFile   = "latency.csv"
	machineSuffix = "-machine.txt" // after the name of a table

	growthFile        = "growth.csv"
	growthMachineFile = "growth-machine.txt"

	backlogFile        = "backlog.csv"
	backlogMachineFile = "backlog-machine.txt"

	mixedFile        = "mixed.csv"
	mixedMachineFile = "mixed-machine.txt"
	mixedPlotFile    = "mixed.svg"

	ratiosFile        = "ratios.csv"
	ratiosMachineFile = "ratios-machine.txt"
)

// comparison is a run of FireMQ, which is the first broker, beside its peers.
type comparison struct {
	table          string // its section in BENCHMARKS.md
	brokers, loads string
	note           string // added to the titles of its loads
}

// published are the runs behind BENCHMARKS.md. Each starts its own brokers, so a table does not
// depend on which others are measured with it.
var published = slices.Concat(costTables, latencyTables)

var costTables = []comparison{
	{"amqp", "firemq rabbitmq rabbitmq-quorum lavinmq", "amqp", ""},
	{"amqp10", "firemq rabbitmq", "amqp10", ""},
	{"mqtt", "firemq rabbitmq mosquitto lavinmq", "mqtt", ""},
	{"stomp", "firemq rabbitmq", "stomp", ""},
	{"streams", "firemq rabbitmq", "streams", ""},
	{"kafka", "firemq kafka kafka-fsync", "kafka", ""},
	{"shovel", "firemq rabbitmq lavinmq", "shovel", ""},
	{"cluster", "firemq-cluster rabbitmq-cluster jetstream-cluster-fsync jetstream-cluster",
		"window-1 window-1000 paced-200 20kb pairs-40 paced-2000", ""},
	{"cluster", "firemq-follower rabbitmq-follower jetstream-follower-fsync jetstream-follower",
		"window-1 window-1000 20kb pairs-40 paced-2000", ", clients on a follower"},
	{"cluster", "firemq-delayed rabbitmq-delayed", "window-1 window-1000", ", 1 ms between nodes"},
}

// maxRounds shortens the tables that have many brokers and loads.
var maxRounds = map[string]int{"cluster": 5, "latency": 8, "cluster-latency": 5}

func publishedTables() (tables []string) {
	for _, c := range published {
		tables = append(tables, c.table)
	}
	return slices.Compact(tables)
}

func comparisonsOf(table string) []comparison {
	return slices.DeleteFunc(slices.Clone(published), func(c comparison) bool { return c.table != table })
}

func (c comparison) findLoads() []load {
	found, err := findLoads(strings.Fields(c.loads))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return found
}

func (c comparison) includes(s sample) bool {
	return slices.Contains(strings.Fields(c.brokers), s.broker) &&
		slices.ContainsFunc(c.findLoads(), func(l load) bool { return l.name == s.load })
}

// publish measures these tables, or all. It saves each at once, so a failure keeps the earlier ones.
func (s *settings) publish(ctx context.Context, tables []string) error {
	known := publishedTables()
	if len(tables) == 0 {
		tables = known
	}
	for _, table := range tables {
		if !slices.Contains(known, table) {
			return fmt.Errorf("unknown table %q: -publish takes %s", table, strings.Join(known, ", "))
		}
	}
	lavinVersion, err := s.lavinVersion(ctx)
	if err != nil {
		return err
	}
	const method = "METHOD"
	machine, err := s.describeMachine(method)
	if err != nil {
		return err
	}
	for _, table := range tables {
		run := *s
		run.rounds = min(s.rounds, cmp.Or(maxRounds[table], s.rounds))
		machine := strings.Replace(machine, method, fmt.Sprintf("in %d rounds of %v", run.rounds, run.turn), 1)
		if err := run.publishTable(ctx, table, machine, lavinVersion); err != nil {
			return err
		}
	}
	return nil
}

func (s *settings) publishTable(ctx context.Context, table, machine, lavinVersion string) error {
	file := filepath.Join(resultsDir, turnsFile)
	if isLatencyTable(table) {
		file = filepath.Join(resultsDir, latencyFile)
	}
	old, err := readOptionalSamples(file)
	if err != nil {
		return err
	}
	var fresh results
	s.delays = nil
	for _, c := range comparisonsOf(table) {
		s.brokers, s.loads = strings.Fields(c.brokers), c.findLoads()
		switch i := slices.Index(s.brokers, "lavinmq"); {
		case i >= 0 && lavinVersion == "":
			fmt.Fprintf(s.out, "LavinMQ was not found, so the table %s omits it; %s.\n", table, lavinHint)
			s.brokers = slices.Delete(s.brokers, i, i+1)
		case i >= 0:
			machine += fmt.Sprintf("LavinMQ's version was %s.\n", lavinVersion)
		}
		samples, err := s.compare(ctx)
		if err != nil {
			return err
		}
		fresh = append(fresh, samples...)
	}
	if len(s.delays) > 0 {
		machine += fmt.Sprintf("The proxy between cluster nodes added a median of %s ms to a round trip.\n", number(benchstats.Median(s.delays), 3))
	}
	return errors.Join(
		writeSamples(file, old.replace(table, fresh)),
		os.WriteFile(filepath.Join(resultsDir, table+machineSuffix), []byte(machine), 0o644),
		rewriteDocuments("."))
}

// replace removes all samples of a table, because ratios are valid only within one run.
func (r results) replace(table string, fresh results) results {
	for _, c := range comparisonsOf(table) {
		r = slices.DeleteFunc(r, c.includes)
	}
	return append(r, fresh...)
}

// replaceCases returns the fresh samples after the old ones of other cases.
func replaceCases[S any](old, fresh []S, caseOf func(S) string) []S {
	measured := map[string]bool{}
	for _, s := range fresh {
		measured[caseOf(s)] = true
	}
	return append(slices.DeleteFunc(old, func(s S) bool { return measured[caseOf(s)] }), fresh...)
}

// withEarlierRuns adds the description of a run of some cases to that of the table's other rows.
func withEarlierRuns(file string, cases []string, machine string) string {
	earlier := readText(filepath.Join(resultsDir, file))
	return fmt.Sprintf("%s\nThe cases `%s` are from a later run.\n%s", earlier, strings.Join(cases, "`, `"), machine)
}

// publishGrowth replaces the rows of the named cases, or the whole table.
func (s *settings) publishGrowth(ctx context.Context, names []string) error {
	all, err := s.measureGrowth(ctx, names)
	if err != nil {
		return err
	}
	machine, err := s.describeMachine(fmt.Sprintf("in up to %d repetitions", s.repeats))
	if err != nil {
		return err
	}
	if len(names) > 0 {
		old, err := readGrowth(filepath.Join(resultsDir, growthFile))
		if err != nil {
			return err
		}
		all = replaceCases(old, all, func(s growthSample) string { return s.operation })
		machine = withEarlierRuns(growthMachineFile, names, machine)
	}
	return errors.Join(
		writeGrowth(filepath.Join(resultsDir, growthFile), all),
		os.WriteFile(filepath.Join(resultsDir, growthMachineFile), []byte(machine), 0o644),
		rewriteDocuments("."))
}

// backlogColumns are the brokers of the published backlog table.
const backlogColumns = "firemq,firemq-cluster,rabbitmq,rabbitmq-quorum"

// publishBacklogs replaces the rows of the cases that it completes.
func (s *settings) publishBacklogs(ctx context.Context, names []string) error {
	if s.userDir != "" || s.scale != 1 {
		return errors.New("-publish measures the usual sizes on the simulated volume, so it takes no -dir and no -scale")
	}
	if strings.Join(s.brokers, ",") != backlogColumns {
		return fmt.Errorf("-publish replaces whole rows, so it needs exactly the brokers %s: omit -brokers and BASE", backlogColumns)
	}
	file := filepath.Join(resultsDir, backlogFile)
	old, err := readBacklogs(file)
	if err != nil {
		return err
	}
	machine, err := s.describeMachine(fmt.Sprintf("%s with a quiet period of %g s", s.describeRounds(), s.quiet.Seconds()))
	if err != nil {
		return err
	}
	machine, _, _ = strings.Cut(machine, "\n") // the rest describes the machine's own disk
	fresh, err := s.measureBacklogs(ctx, names)
	if len(fresh) == 0 {
		return err
	}
	return errors.Join(
		err,
		writeBacklogs(file, replaceCases(old, fresh, func(s backlogSample) string { return s.name })),
		updateOrigins(filepath.Join(resultsDir, backlogMachineFile), fresh.cases(), machine),
		rewriteDocuments("."))
}

// saveMixed runs the mixed load, and writes its samples and its plot into dir. It also writes the
// old samples of the brokers that it does not measure, or that fail.
func (s *settings) saveMixed(ctx context.Context, dir string, old mixedResults) error {
	machine, err := s.describeMachine(s.describeRounds())
	if err != nil {
		return err
	}
	machine, _, _ = strings.Cut(machine, "\n") // the rest describes the machine's own disk
	fresh, err := s.measureMixed(ctx)
	if len(fresh) == 0 {
		return err
	}
	all := old.replace(fresh)
	fmt.Fprintln(s.out, "\nPlot:", filepath.Join(dir, mixedPlotFile))
	return errors.Join(
		err,
		os.MkdirAll(dir, 0o755),
		writeMixed(filepath.Join(dir, mixedFile), all),
		os.WriteFile(filepath.Join(dir, mixedPlotFile), []byte(all.plot()), 0o644),
		updateOrigins(filepath.Join(dir, mixedMachineFile), fresh.brokers(), machine))
}

func (s *settings) publishMixed(ctx context.Context) error {
	if s.userDir != "" || s.scale != 1 {
		return errors.New("-publish describes ten minutes on the simulated volume, so it takes no -dir and no -scale")
	}
	old, err := readMixed(filepath.Join(resultsDir, mixedFile))
	if err != nil {
		return err
	}
	return errors.Join(s.saveMixed(ctx, resultsDir, old), rewriteDocuments("."))
}

// release returns the version that a build reports.
func (s *settings) release(build string) string {
	return version.FindString(commandOutput(s.builds[build][0], "version"))
}

var version = regexp.MustCompile(`\d+\.\d+\.\d+`)

// commandOutput returns "" for a command that fails.
func commandOutput(command ...string) string {
	out, _ := exec.Command(command[0], command[1:]...).Output()
	return strings.TrimSpace(string(out))
}

func (s *settings) describeMachine(method string) (string, error) {
	if s.builds["firemq"] == nil {
		return "", errors.New("the build firemq is missing: start the benchmark with bench/run.sh")
	}
	flush, err := measureFlush()
	if err != nil {
		return "", err
	}
	_, model, _ := strings.Cut(readText("/proc/cpuinfo"), "model name")
	model, _, _ = strings.Cut(strings.TrimLeft(model, "\t :"), "\n")
	return fmt.Sprintf("Measured on %s for release %s, %s, with %d cores of an %s, Linux %s and %s.\n"+
		"On the %s file system, overwriting 4 KiB and calling fdatasync took a median of %s ms.\n",
		time.Now().Format(time.DateOnly), s.release("firemq"), method,
		runtime.NumCPU(), model, strings.Split(commandOutput("uname", "-r"), "-")[0], runtime.Version(),
		commandOutput("findmnt", "--noheadings", "--output", "FSTYPE", "--target", os.TempDir()), number(flush, 2)), nil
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
	return benchstats.Median(times), err
}
