package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func writeRun(t *testing.T, s settings, rows ...result) {
	t.Helper()
	if err := os.MkdirAll(s.out, 0o755); err != nil {
		t.Fatal(err)
	}
	out, err := newResults(s, processes{s}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer out.close()
	for _, row := range rows {
		if err := out.add(row); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSummaries(t *testing.T) {
	s := settings{out: t.TempDir()}
	row := func(broker string, cpu, rate float64) result {
		return result{Scenario: "sync", Broker: broker, CPU: cpu, Delivered: rate}
	}
	writeRun(t, s, row("firemq", 100, 900), row("firemq", 90, 1000), row("firemq", 120, 1200),
		row("baseline", 163, 1000), row("rabbitmq", 1000, 2000), row("floor", 50, 5000))
	r, err := readReport(s.out)
	if err != nil {
		t.Fatal(err)
	}
	goals, _ := targets(r, s)
	wins, _ := peerWins(r, s)
	for got, want := range map[string]string{
		goals:       "| 1.63 | at least 1.65: **missed** | 100 | 99.0 | 50.0 |",
		wins:        "--- |\n| Messages per second | window 1, prefetch 1 | 1,000 ±20% | 2,000 | rabbitmq |\n\n",
		headline(r): "| 100 µs, 1,000/s | 1,000 µs, 2,000/s | 10.0× |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}

func TestRunReplacesOnlyItsOwnKind(t *testing.T) {
	dir := t.TempDir()
	s := settings{results: dir}
	for _, name := range []string{"cluster", "old", "new"} {
		s.out, s.cluster = filepath.Join(dir, name), name == "cluster"
		writeRun(t, s)
	}
	err := removeEarlierRuns(s)
	if left, _ := os.ReadDir(dir); err != nil || len(left) != 2 || left[0].Name() != "cluster" || left[1].Name() != "new" {
		t.Errorf("left %v, error %v", left, err)
	}
}

func TestParsePerfTest(t *testing.T) {
	const sample = "id: test-1, time 4.001 s, sent: 900 msg/s, confirmed: 890 msg/s, nacked: 0 msg/s, received: 880 msg/s, min/median"
	if elapsed, rate, ok := parsePerfTest(sample); !ok || elapsed != 4.001 || rate != 880 {
		t.Errorf("got %v, %v, %v", elapsed, rate, ok)
	}
	if _, _, ok := parsePerfTest("id: test-1, receiving rate avg: 880 msg/s"); ok {
		t.Error("the summary was taken for a sample")
	}
}
