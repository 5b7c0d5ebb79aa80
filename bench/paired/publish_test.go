//go:build linux

package main

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func twoRounds(load string, cost float64, brokers ...string) (r results) {
	for _, b := range brokers {
		r = append(r, sample{load, b, 1, [metrics]float64{cpu: cost}}, sample{load, b, 2, [metrics]float64{cpu: cost}})
	}
	return r
}

// A peer that is missing from the new run must go too, or its ratio would mix two runs.
func TestReplaceKeepsOtherTables(t *testing.T) {
	amqp := twoRounds("window-1", 1, "firemq", "lavinmq")
	mqtt := twoRounds("paho-qos0", 1, "firemq", "lavinmq")
	cluster := twoRounds("window-1", 1, "firemq-cluster", "rabbitmq-delayed")
	for _, c := range []struct {
		table       string
		kept, fresh results
	}{
		{"amqp", slices.Concat(mqtt, cluster), twoRounds("window-1", 2, "firemq")},
		{"cluster", slices.Concat(amqp, mqtt), twoRounds("paced-200", 2, "firemq-cluster")},
	} {
		got := slices.Concat(amqp, mqtt, cluster).replace(c.table, c.fresh)
		if !slices.Equal(got, slices.Concat(c.kept, c.fresh)) {
			t.Errorf("%s: %v", c.table, got)
		}
	}
}

func TestReplaceCasesKeepsOtherCases(t *testing.T) {
	got := replaceCases([]string{"a1", "b1", "a2"}, []string{"a3", "c1"}, func(s string) string { return s[:1] })
	if want := []string{"b1", "a3", "c1"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestOnlyMeasuredPeersHaveColumns(t *testing.T) {
	for _, load := range []string{"window-1", "paho-qos0"} {
		r := slices.Concat(twoRounds("window-1", 1, "firemq", "rabbitmq"), twoRounds(load, 2, "lavinmq"))
		for _, text := range []string{r.table("amqp", nil), r.headline()} {
			if strings.Contains(text, "LavinMQ") != (load == "window-1") {
				t.Errorf("LavinMQ ran %s:\n%s", load, text)
			}
		}
	}
}

func TestPublishChecksItsArgumentsFirst(t *testing.T) {
	for want, args := range map[string][]string{
		`unknown table "window-1"`: {"-publish", "amqp", "window-1"},
		lavinHint:                  {"-publish", "-lavinmq", filepath.Join(t.TempDir(), "missing"), "amqp"},
	} {
		err := run(t.Context(), args, io.Discard)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v", args, err)
		}
	}
}

func TestClusterRowsHaveAllColumns(t *testing.T) {
	var r results
	for _, c := range comparisonsOf("cluster") {
		r = append(r, twoRounds("window-1", 1, strings.Fields(c.brokers)...)...)
	}
	lines := slices.Collect(strings.Lines(r.table("cluster", nil)))
	if len(lines) != 8 || !strings.Contains(lines[0], "| JetStream with fsync | JetStream |") {
		t.Errorf("table: %q", lines)
	}
	for _, line := range lines {
		if strings.Count(line, "|") != strings.Count(lines[0], "|") {
			t.Errorf("this row does not match the header: %s", line)
		}
	}
}

func TestSamplesWithoutTheLastColumnsAreRead(t *testing.T) {
	file := filepath.Join(t.TempDir(), turnsFile)
	for column, valid := range map[string]bool{"cpu_us": true, "kernel_us": false} {
		if err := os.WriteFile(file, []byte("load,broker,round,"+column+"\na,b,1,5\na,b,2,5\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		got, err := readSamples(file)
		if (err == nil) != valid || valid && !slices.Equal(got, twoRounds("a", 5, "b")) {
			t.Errorf("%s: %v, %v", column, got, err)
		}
	}
}

func TestOriginsStateTheLatestRunOfEachPart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "origins")
	for _, c := range []struct{ names, run, want string }{
		{"a b c", "First.", "First.\n"},
		{"b", "Second.", "- A and C: First.\n- B: Second.\n"},
		{"a c", "Third.", "- A and C: Third.\n- B: Second.\n"},
	} {
		err := updateOrigins(file, strings.Fields(c.names), c.run)
		if got := readOrigins(file).describe([]string{"a", "b", "c"}, strings.ToUpper); err != nil || got != c.want {
			t.Errorf("got %q, want %q: %v", got, c.want, err)
		}
	}
}
