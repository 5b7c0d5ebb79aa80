//go:build linux

package main

import (
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/tier"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

// A drift that both brokers share leaves no error in their ratio.
func TestRatioIsFormedWithinRounds(t *testing.T) {
	var samples []sample
	for round, drift := range []float64{1, 4, 2, 8} {
		samples = append(samples,
			sample{"load", "a", round, [metrics]float64{cpu: 3 * drift}},
			sample{"load", "b", round, [metrics]float64{cpu: drift}})
	}
	if r := ratio(samples, "load", "a", "b", cpu); math.Abs(r.value-3) > 1e-9 || r.err > 1e-9 {
		t.Errorf("ratio %v", r)
	}
	// The logarithms have a standard error of ln(2) * sqrt(5/12).
	if got := geometricMean(values(samples, "load", "b", cpu)).String(); got != "2.83 ±145%" {
		t.Errorf("mean %s", got)
	}
	for limit, fails := range map[float64]bool{0: false, 2.9: true, 3.1: false} {
		s := settings{brokers: []string{"a", "b"}, loads: []load{{name: "load"}}, limit: limit}
		if err := s.checkLimit(samples); (err != nil) != fails {
			t.Errorf("limit %v: %v", limit, err)
		}
	}
}

func TestNumber(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 0.01234: "0.012", 0.996: "1.0", 46.9: "47", 1461: "1,500", 1265300: "1,300,000"} {
		if got := number(v, 2); got != want {
			t.Errorf("%v is %q, want %q", v, got, want)
		}
	}
}

const sampleLine = "id: test-1, time 4.001 s, sent: 9 msg/s, confirmed: 9 msg/s, nacked: 0 msg/s, received: 37330 msg/s, " +
	"min/median/75th/95th/99th consumer latency: 10/2000/3000/4000/5000 µs, confirm latency: 1/2/3/4/5 µs"

func FuzzPerfTestLine(f *testing.F) {
	if s, _ := parsePerfTest(sampleLine); s != (perfTestSample{4.001, 37330, 2 * time.Millisecond, 5 * time.Millisecond}) {
		f.Errorf("parsed %+v", s)
	}
	f.Add(sampleLine)
	f.Fuzz(func(t *testing.T, line string) {
		if s, ok := parsePerfTest(line); ok && (s.rate < 0 || s.elapsed < 0) {
			t.Errorf("parsed %+v", s)
		}
	})
}

// "bench/run.sh tables" updates the documents.
func TestDocumentsMatchTheResults(t *testing.T) {
	dir, names := t.TempDir(), []string{"BENCHMARKS.md", "README.md"}
	if err := os.CopyFS(filepath.Join(dir, resultsDir), os.DirFS("../../"+resultsDir)); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		os.WriteFile(filepath.Join(dir, name), []byte(readText("../../"+name)), 0o644)
	}
	if err := rewriteDocuments(dir); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if got := readText(filepath.Join(dir, name)); got == "" || got != readText("../../"+name) {
			t.Errorf("%s does not match %s", name, resultsDir)
		}
	}
}

// The command runs in a process of its own, because it pins itself and Paho leaves goroutines.
func buildPaired(t *testing.T) func(args ...string) (string, error) {
	dir := t.TempDir()
	for _, source := range []string{".", "../../cmd/firemq"} {
		build := exec.Command("go", "build", "-C", source, "-o", dir, ".")
		build.Env = append(os.Environ(), "CGO_ENABLED=0") // the race detector's setting would miss the build cache
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	return func(args ...string) (string, error) {
		common := []string{"-build", "firemq=" + dir + "/firemq", "-rounds", "2", "-broker-cores", allCores, "-client-cores", allCores}
		out, err := exec.Command(dir+"/paired", append(common, args...)...).CombinedOutput()
		return string(out), err
	}
}

func TestEveryClientRuns(t *testing.T) {
	tier.Load(t)
	paired := buildPaired(t)
	names := []string{"kafka-replay-small", "tls", "amqp091-go", "go-amqp", "paho-qos1", "stomp", "stream-replay", "shovel", "rpc-beside-paced"}
	out, err := paired(append([]string{"-brokers", "firemq-scraped"}, names...)...)
	if err != nil || strings.Count(out, "±") != len(names) {
		t.Errorf("%v: %s", err, out)
	}
	if out, err := paired("-brokers", "firemq,base"); err == nil || !strings.Contains(out, "set BASE") {
		t.Errorf("an unknown broker: %v: %s", err, out)
	}
}
