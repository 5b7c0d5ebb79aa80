//go:build linux

package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/tier"
)

func TestMixedScheduleIsAsDocumented(t *testing.T) {
	s := mixedSchedule(100, 1)
	last := s[len(s)-1]
	if last.end != 10*time.Minute || s.outage() != (phase{outagePhase, time.Minute, 3 * time.Minute, 100}) {
		t.Errorf("schedule: %v", s)
	}
	bytes := 0
	for n := range 1000 {
		bytes += messageSize(n)
	}
	if offered := last.rate * float64(bytes) / 1000; offered < diskBytesPerSecond {
		t.Errorf("the last step offers %.0f bytes per second, which is within the volume's limit", offered)
	}
}

func TestSustainedStepDeliversItsRateInTime(t *testing.T) {
	var steps mixedResults
	for _, v := range [][gauges]float64{
		{offeredRate: 1000, deliveredRate: 990, mixedP99: 8},
		{offeredRate: 2000, deliveredRate: 2000, mixedP99: 90},
		{offeredRate: 4000, deliveredRate: 3000, mixedP99: 95},
	} {
		steps = append(steps, mixedSample{values: v})
	}
	for limit, want := range map[float64]float64{5: 0, 20: 1000, 100: 2000} {
		if got := steps.sustained(limit); got != want {
			t.Errorf("within %v ms: got %v, want %v", limit, got, want)
		}
	}
}

// The peak of all rounds together would publish each broker's best rate and worst memory.
func TestMixedFiguresAreMediansOfTheRounds(t *testing.T) {
	var written mixedResults
	for round, c := range []struct{ rate, memory float64 }{{4000, 90}, {1000, 700}, {2000, 80}} {
		add := func(name string, values [gauges]float64) {
			written = append(written, mixedSample{name: name, broker: "firemq-quorum", round: round + 1, values: values})
		}
		add(stepPhase, [gauges]float64{offeredRate: 500, deliveredRate: 500, mixedP99: 50})
		add(stepPhase, [gauges]float64{offeredRate: c.rate, deliveredRate: c.rate, mixedP99: 50})
		add(seriesRow, [gauges]float64{offeredRate: 500, mixedMemory: 10})
		add(seriesRow, [gauges]float64{offeredRate: c.rate, mixedMemory: c.memory})
	}
	file := filepath.Join(t.TempDir(), mixedFile)
	if err := writeMixed(file, written); err != nil {
		t.Fatal(err)
	}
	samples, err := readMixed(file)
	if err != nil || !slices.Equal(samples, written) {
		t.Fatalf("read %v: %v", samples, err)
	}
	table, headline := samples.table(), volumeHeadline(samples, nil)
	for want, text := range map[string]string{
		"within 100 ms | 2,000 |":                            headline,
		"memory, including overload, MiB | 90 |":             headline,
		"within 100 ms | 2,000 (1,000 to 4,000) |":           table,
		"within 20 ms | none |":                              table,
		"memory at the fixed rate, MiB | 10 |":               table,
		"memory, including overload, MiB | 90 (80 to 700) |": table,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in:\n%s", want, text)
		}
	}
	if samples.plot() != samples.rounds()[0].plot() {
		t.Error("the plot is not that of the first round")
	}
}

func TestAppDetectsWrongDeliveries(t *testing.T) {
	body := func(sequence uint32) []byte {
		b := make([]byte, 100)
		stamp{sequence: sequence, size: 100}.put(b)
		return b
	}
	for name, c := range map[string]struct {
		second  []byte
		fails   bool
		waiting int
	}{
		"next":        {second: body(1)},
		"redelivered": {second: body(0), waiting: 1},
		"unpublished": {second: body(2), fails: true, waiting: 1},
		"truncated":   {second: body(1)[:99], fails: true, waiting: 1},
		"empty":       {fails: true, waiting: 1},
	} {
		var failure error
		r := &mixedRun{schedule: mixedSchedule(1, 1), began: time.Now(), fail: func(err error) { failure = err }}
		r.meter = newMixedMeter(r.schedule)
		a := &app{mixedRun: r}
		for range 2 {
			a.nextSequence()
			r.meter.countPublish()
		}
		a.receive(body(0))
		a.receive(c.second)
		if (failure != nil) != c.fails || r.meter.waiting() != c.waiting {
			t.Errorf("%s: %d waiting, error %v", name, r.meter.waiting(), failure)
		}
	}
}

func TestAppsAreSpreadOverTheNodes(t *testing.T) {
	r := &mixedRun{backlogTrial: &backlogTrial{trial: &trial{broker: &broker{cluster: true, leader: 2}}}}
	var connections [clusterSize]int
	for i := range appCount {
		a := newApp(r, i)
		connections[a.publisherNode]++
		connections[a.consumerNode]++
	}
	if connections != [clusterSize]int{7, 6, 7} {
		t.Errorf("connections by node: %v", connections)
	}
}

func TestMixedReplaceKeepsOtherBrokersInTheirColumns(t *testing.T) {
	old := mixedResults{{broker: "a", second: 1}, {broker: "a", second: 2}, {broker: "b", second: 3}}
	got := old.replace(mixedResults{{broker: "c", second: 4}, {broker: "a", second: 5}})
	if want := (mixedResults{{broker: "a", second: 5}, {broker: "b", second: 3}, {broker: "c", second: 4}}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestMixedLoadRuns(t *testing.T) {
	tier.Load(t)
	dir := t.TempDir()
	if _, err := readDevice(dir); err != nil {
		t.Skip(err)
	}
	out, err := buildPaired(t)("-mixed", "-brokers", "firemq-quorum,firemq-cluster", "-scale", "0.01", "-dir", dir, "-output", dir)
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	samples, err := readMixed(filepath.Join(dir, mixedFile))
	if err != nil || len(samples.brokers()) != 2 || samples.only("firemq-quorum", outagePhase).peak(waiting) == 0 {
		t.Errorf("%v: %s", err, out)
	}
	for _, broker := range samples.brokers() {
		if rounds := samples.only(broker, steadyPhase).rounds(); len(rounds) != 2 {
			t.Errorf("%s has %d rounds, want 2", broker, len(rounds))
		}
	}
	if lines := strings.Count(readText(filepath.Join(dir, mixedPlotFile)), "<polyline"); lines != 8 {
		t.Errorf("the plot has %d lines, want four for each broker", lines)
	}
}
