package main

import (
	"slices"
	"strings"
)

// interopPackages need more than Go in almost every test.
var interopPackages = []string{
	"test/compat", "test/compat/rabbitmqadmin", "test/compat/tools",
	"test/oracle", "test/prometheus", "test/ui",
}

// interopTests matches the tests in other packages under test/ that need another language or
// root. A new test opts in with a name that starts with TestInterop or ends with AsRoot.
const interopTests = `^Test(Interop.*|.*AsRoot|Rust|TypeScript.*|` +
	`FullDisk|FullDiskInAnAlarm|SmallDisk|StopOnAFullDisk|ReadOnlyDirectory)$`

// longPackages take the most time, in ascending order.
var longPackages = []string{"test/conformance", "test/shovel", "test/pressure", "test/qualify", "test/cluster"}

// parallel exceeds Go's default of one test per core, because tests of processes mostly wait.
const parallel = "-parallel=5"

// step is one invocation of go test.
type step struct {
	name     string
	flags    []string
	packages []string // relative to the module root
}

// plan returns the steps of "make test" or "make test-interop" as lanes. Lanes run concurrently,
// and the steps of a lane run in order.
func plan(packages []string, interop bool) [][]step {
	var unit, system, clients []string
	for _, p := range packages {
		switch {
		case p == "test/oracle": // has its own step
		case slices.Contains(interopPackages, p):
			clients = append(clients, p)
		case strings.HasPrefix(p, "test/"):
			system = append(system, p)
		default:
			unit = append(unit, p)
		}
	}
	// Go starts packages in the order given, so the longest must not come last.
	rank := func(p string) int { return -slices.Index(longPackages, p) }
	slices.SortStableFunc(system, func(a, b string) int { return rank(a) - rank(b) })
	// Go's test cache does not track the broker binary, hence -count=1 wherever tests start it.
	if !interop {
		return [][]step{
			{{"packages", nil, unit}},
			{{"broker process", []string{"-count=1", "-p=3", parallel, "-skip=" + interopTests}, system}},
		}
	}
	// internal/tidy only reads source files, which "make test" has checked already.
	raced := slices.DeleteFunc(unit, func(p string) bool { return p == "internal/tidy" })
	return [][]step{{
		{"packages, race detector", []string{"-race"}, raced},
		{"RabbitMQ oracle, race detector", []string{"-race", "-count=1"}, []string{"test/oracle"}},
	}, {
		{"clients, browser and Prometheus", []string{"-count=1"}, clients},
		{"SDK conformance and disk faults", []string{"-count=1", "-run=" + interopTests}, system},
	}}
}
