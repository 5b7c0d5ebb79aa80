package main

import (
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// jobs has the steps of each job. make/jobs.mk says what a job installs, and .ci/run whether it runs
// by default.
var jobs = map[string][]step{
	// The three tiers, which need only Go. Process tests mostly wait, so more run at once than there
	// are cores.
	"test": {
		{selects: isPackageTest, together: true, short: true, packages: runtime.NumCPU() + 1, parallel: 4},
		{selects: isQuickProcessTest, short: true, packages: runtime.NumCPU() + 1, parallel: 4},
	},
	"system": {{selects: of("system"), packages: 3, parallel: 6}},
	"load": {
		{selects: of("load"), newSeed: true, packages: 1, parallel: 1},
		{selects: isSeeded, newSeed: true, packages: 1, parallel: 4},
	},

	"oracle":       {{selects: of("oracle"), packages: 2, parallel: 2}},
	"clients":      {{selects: of("clients"), packages: 3, parallel: 2}},
	"sdks":         {{selects: of("sdks"), packages: 2, parallel: 6}},
	"bucket":       {{selects: of("bucket"), packages: 1, parallel: 5}},
	"more-clients": {{selects: of("more-clients"), packages: 3, parallel: 2}},
	"more-sdks":    {{selects: of("more-sdks"), packages: 2, parallel: 4}},
	"peers":        {{selects: of("peers"), packages: 3, parallel: 2}},
	"integrations": {{selects: of("integrations"), packages: 2, parallel: 2}},
	"clock":        {{selects: of("clock"), packages: 1, parallel: 4}},
	"root":         {{selects: of("root"), packages: 1, parallel: 2}},
	"tiered":       {{selects: of("tiered"), packages: 1, parallel: 1}},
	"upgrade":      {{selects: of("upgrade"), packages: 1, parallel: 1}},

	// These repeat tests of other jobs.
	"oracle-next": {{selects: dependsOnSeries, packages: 2, parallel: 2}},
	"race":        {{selects: isCore, together: true, race: true, short: true, packages: 2, parallel: 2}},
	"stress": {
		{selects: isPackageTest, together: true, shuffle: true, short: true, packages: 2 * runtime.NumCPU(), parallel: 4},
		{selects: isQuickProcessTest, shuffle: true, short: true, packages: 2 * runtime.NumCPU(), parallel: 4},
		{selects: isFast, repeat: true, shuffle: true, short: true, packages: 2 * runtime.NumCPU(), parallel: 4},
	},
	"more-race": {
		{selects: raceTestsOf("test", "system", "more-clients"), race: true, packages: 2, parallel: 2},
		{selects: of("oracle"), race: true, packages: 1, parallel: 2}, // its FireMQ is in the test process
		{selects: raceTestsOf("load"), race: true, packages: 1, parallel: 1},
	},
}

// interopPackages need more than Go in almost every test. Elsewhere, the name of such a test starts
// with TestInterop.
var interopPackages = []string{
	"test/compat", "test/compat/rabbitmqadmin", "test/compat/tools",
	"test/oracle", "test/prometheus", "test/ui",
}

// rules has the exceptions from defaultJob. The first match counts.
var rules = []rule{
	// The process tests of the first tier: protocols, a kill and fixtures. It omits the packages with
	// Kafka's client libraries, which take long to compile.
	{"test", "test/compat/go", "PersistentConfirm"},
	{"test", "test/mqttstomp", "PropertiesCrossProtocols *OpensWhole"}, // also AMQP 1.0 and FMQ1
	{"test", "test/stream", "GoClient"},
	{"test", "test/crash", "Kill *OpenWhole* *OpensWhole"},
	{"test", "test/internal/suite", "Every* CIRunsEveryJob Assignment OutputOf* Omitted* Tally"},

	{"load", "test/cluster", "SnapshotNeedsNoRoundTripPerFile"},
	{"load", "test/pressure", "*"},
	{"load", "test/scale", "*"},

	// These take too long or install too much for CI, and skip themselves without their target.
	{"make compat", "test/compat", "Crates"},
	{"make compat", "test/compat/rabbitmqadmin", "RoundV2"},
	{"make compat", "test/oracle", "Rabbitmqctl"},
	{"make cluster-simulate", "internal/cluster", "SimulationDetectsMutations"},
	{"make kafka-flink", "test/kafka", "Flink"},
	{"make kafka-mirror", "test/kafka", "MirrorMaker"},
	{"make qualify", "test/qualify", "CrowdedAsRoot"},
	{"make qualify-mutations", "test/qualify", "CampaignDetectsMutations"},
	{"make test-swift", "test/conformance", "InteropSwift*"},

	// The job "previous" runs these with two binaries.
	{"make test-previous", "test/previous", "Previous*"},
	{"make test-previous", "test/cluster", "Previous*"},
	{"make test-previous", "test/oracle", "Previous*"},

	{"peers", "test/oracle", "RandomCombinations RollingRestart"},
	{"oracle", "test/oracle", "*"},
	{"oracle", "server/internal/rabbitconf", "Interop*"},

	{"clients", "test/compat", "Pika"},
	{"clients", "test/amqp10", "InteropFireMQ"},
	{"clients", "test/mqttstomp", "InteropFireMQ"},
	{"clients", "test/stream", "InteropJavaClient"},
	{"clients", "test/kafka", "InteropClients"},
	{"clients", "test/workqueue", "InteropTutorial"},
	{"clients", "test/quota", "Interop*"},

	{"sdks", "test/compat", "Python* TypeScript* Documents"},
	{"sdks", "test/conformance", "Go InteropPython TypeScript* BrokenDrivers SlowDriver* Usage"},
	{"more-sdks", "test/compat", "Rust* Package* *Example*"},
	{"more-sdks", "test/conformance", "Rust Interop*"},

	{"tiered", "test/bucket", "Tiered* InteropSeaweedFS"},
	{"bucket", "test/bucket", "*"},

	{"clock", "test/clock", "*"},
	{"clock", "test/cluster", "InteropWrongClock*"},
	{"clock", "test/internal/brokertest", "InteropClock"},
	{"clock", "test/kafka", "InteropFormat* InteropClock*"},

	{"integrations", "test/crash", "InteropOptionalSystemCalls"},
	{"root", "test/crash", "*FullDisk* SmallDisk PagingFillsTheDisk ReadOnlyDirectory"},

	{"upgrade", "test/kafka", "RollingUpgrade"},
	{"upgrade", "test/quota", "*Upgrade*"},
	{"upgrade", "test/workqueue", "RollingUpgrade*"},
	{"upgrade", "test/qualify", "QualifyAsRoot"},

	{"peers", "test/amqp10", "InteropRabbitMQ"},
	{"peers", "test/kafka", "InteropApacheKafka*"},
	{"peers", "test/mqttstomp", "InteropRabbitMQ InteropMosquitto*"},
	{"peers", "test/rabbitconf", "Interop*"},
	{"peers", "test/shovel", "Interop*"},
	{"peers", "test/stream", "Interop*RabbitMQ*"},

	{"integrations", "test/backends", "Interop*"},
	{"integrations", "test/prometheus", "*"},
	{"integrations", "test/security", "Interop*"},
	{"integrations", "test/ui", "*"},
	{"integrations", "test/cluster", "InteropLeaderWithASlowDiskHandsOver"},

	{"more-clients", "bench", "RunOverNATS"},
	{"more-clients", "test/amqp10", "Interop*"},
	{"more-clients", "test/cluster", "InteropForwardersReconnect"},
	{"more-clients", "test/compat", "*"},
	{"more-clients", "test/compat/rabbitmqadmin", "*"},
	{"more-clients", "test/compat/tools", "*"},
	{"more-clients", "test/kafka", "Interop*"},
	{"more-clients", "test/mqttstomp", "Interop*"},
	{"more-clients", "test/stream", "Interop*"},
	{"more-clients", "test/workqueue", "Interop*"},
}

// corePackages carry a message from a socket to the disk and back. Each includes those below it.
var corePackages = []string{
	"broker", "journal", "loop", "pool", "route", "session",
	"internal/admission", "internal/cluster", "internal/flow", "internal/forwarded", "internal/offload",
}

func of(job string) func(test) bool {
	return func(t test) bool { return t.job == job }
}

// isPackageTest and isQuickProcessTest select the two parts of the first tier.
func isPackageTest(t test) bool      { return t.job == "test" && t.module == "." }
func isQuickProcessTest(t test) bool { return t.job == "test" && t.module != "." }

// isFast selects the first tier's tests that an earlier step has found cheap to repeat.
func isFast(t test) bool { return t.job == "test" && t.seconds < 0.5 }

// dependsOnSeries selects the tests that are repeated with the next series of RabbitMQ.
func dependsOnSeries(t test) bool {
	return t.job == "oracle" || t.name == "TestInteropMigrateStates" || t.name == "TestRandomCombinations"
}

// isSeeded selects the tests that can have smaller inputs in the first tier, and a fixed seed.
func isSeeded(t test) bool { return t.job == "test" && t.seeded }

// longUnderRace matches the simulations that the race detector slows down most. They run with it
// in the job more-race.
var longUnderRace = regexp.MustCompile(`^Test(Simulation|CrashAtEvery|NoFlippedBit|DiskBudgetHolds)`)

func isCore(t test) bool {
	return t.job == "test" && !longUnderRace.MatchString(t.name) && slices.ContainsFunc(corePackages, func(dir string) bool {
		return strings.HasPrefix(t.dir+"/", dir+"/")
	})
}

// raceTestsOf selects the package tests of some jobs. It omits internal/tidy, which only reads
// source files, and the benchmark drivers, which do their work in other processes.
func raceTestsOf(jobs ...string) func(test) bool {
	return func(t test) bool {
		isDriver := t.module == "bench/paired" && t.job == "load"
		return slices.Contains(jobs, t.job) && t.module != "test" && t.dir != "internal/tidy" && !isDriver
	}
}
