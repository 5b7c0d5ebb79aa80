//go:build linux

package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/tier"
)

func TestPercentileCountsDueMessages(t *testing.T) {
	// The stall delays 1,000 of 2,000 messages, and the slowest 20 wait for more than 980 ms.
	for interval, want := range map[time.Duration]time.Duration{0: 100 * time.Microsecond, time.Millisecond: 980 * time.Millisecond} {
		times := newLatencies()
		for range 1000 {
			times.record(100*time.Microsecond, interval)
		}
		times.record(time.Second, interval)
		if got := times.p99(); (got - want).Abs() > want/1000 {
			t.Errorf("interval %v: p99 is %v, want %v", interval, got, want)
		}
	}
}

func TestDiskAdmission(t *testing.T) {
	var disk cloudDisk
	now := time.Unix(0, 0)
	for _, c := range []struct {
		requests, bytes int
		want            time.Duration
	}{
		{1, 4096, time.Millisecond},
		{3000, 4096, 981 * time.Millisecond}, // a second and the latency, less the burst
		{500, 256 << 10, 981 * time.Millisecond},
		{1, 256 << 10, time.Millisecond},
	} {
		now = now.Add(time.Hour)
		var done time.Time
		for range c.requests {
			done = disk.admit(now, c.bytes)
		}
		if got := done.Sub(now).Round(10 * time.Microsecond); got != c.want {
			t.Errorf("%d requests of %d bytes take %v, want %v", c.requests, c.bytes, got, c.want)
		}
	}
}

func TestParseDeviceStat(t *testing.T) {
	got, err := parseDeviceStat("   11   12   8   14   15   16 8589934592   18   0   20   21\n")
	if err != nil || got != (deviceBytes{4096, 1 << 42}) {
		t.Errorf("parsed %+v: %v", got, err)
	}
	for _, text := range []string{"", "1 2 3 4 5 6", "1 2 x 4 5 6 7"} {
		if _, err := parseDeviceStat(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestFindBacklogCases(t *testing.T) {
	for names, want := range map[string]int{"": 8, "all": len(backlogCases), "trickle steady": 2, "steady stedy": 0} {
		if found, err := findBacklogCases(strings.Fields(names)); len(found) != want || (err != nil) != (want == 0) {
			t.Errorf("%q selects %d cases, want %d: %v", names, len(found), want, err)
		}
	}
}

func TestBacklogTable(t *testing.T) {
	file := filepath.Join(t.TempDir(), backlogFile)
	if samples, err := readBacklogs(file); samples != nil || err != nil {
		t.Errorf("absent results: %v, %v", samples, err)
	}
	if err := writeBacklogs(file, backlogResults{
		{name: "cold-single", broker: "firemq", backlog: 300, values: [figures]float64{readPerByte: 1.1}},
		{name: "cold-single", broker: "rabbitmq", backlog: 300, values: [figures]float64{readPerByte: 0.01}},
		{name: "full-disk", broker: "rabbitmq", values: [figures]float64{fullPercent: 85}},
	}); err != nil {
		t.Fatal(err)
	}
	samples, err := readBacklogs(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"| FireMQ | RabbitMQ |", "300 MiB", "| 1.10 | 0.01 (not cold) |", "|  | 85 |"} {
		if got := samples.table(); !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

func TestBacklogFiguresAreMediansOfTheRounds(t *testing.T) {
	var samples backlogResults
	for broker, rates := range map[string][]float64{"firemq": {900, 100, 200}, "rabbitmq-quorum": {10, 30, 70}} {
		for _, rate := range rates {
			values := [figures]float64{messageRate: rate, byteRate: rate, peakMemory: 1000 - rate}
			samples = append(samples, backlogSample{name: "beside-backlog", broker: broker, values: values})
		}
	}
	for _, want := range []string{"| 200 |", "| 30.0 |", "| 800 |", "| 970 |"} {
		if got := samples.table(); !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
	if got, want := volumeHeadline(nil, samples), "| Messages per second | 200 | 30 |"; !strings.Contains(got, want) {
		t.Errorf("no %q in:\n%s", want, got)
	}
}

func TestPublishedBacklogsKeepTheirColumnsAndSizes(t *testing.T) {
	for flags, want := range map[string]string{
		"-brokers firemq":                            "exactly the brokers",
		"-brokers " + backlogColumns + ",base":       "exactly the brokers",
		"-brokers " + backlogColumns + " -scale 0.5": "no -scale",
	} {
		err := run(t.Context(), strings.Fields("-backlog -publish "+flags), io.Discard)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", flags, err)
		}
	}
	if !strings.Contains(readText("../run.sh"), `-backlog -brokers "`+backlogColumns+"$") {
		t.Error("the default brokers of bench/run.sh backlog are not the published columns")
	}
}

func TestAFailedBacklogCaseKeepsTheCompleteOnes(t *testing.T) {
	tier.Load(t)
	dir := t.TempDir()
	if _, err := readDevice(dir); err != nil {
		t.Skip(err)
	}
	// The case of delays skips a broker that is not FireMQ, and the other case fails to start it.
	out, err := buildPaired(t)("-backlog", "-brokers", "firemq,rabbitmq", "-rabbitmq", filepath.Join(dir, "missing"),
		"-scale", "0.01", "-dir", dir, "cold-single", "delays")
	_, medians, _ := strings.Cut(out, "Medians of 2 rounds")
	if err == nil || !strings.Contains(medians, "`delays`") || strings.Contains(medians, "`cold-single`") {
		t.Errorf("%v: %s", err, out)
	}
}
