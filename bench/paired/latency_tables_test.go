//go:build linux

package main

import (
	"slices"
	"strings"
	"testing"
)

// latencyRounds gives the broker a p99 of twice its p50, and as many µs of CPU time as ms of p50.
func latencyRounds(load, broker string, ms float64) results {
	figures := [metrics]float64{cpu: ms, p50: ms, p99: 2 * ms}
	return results{{load, broker, 1, figures}, {load, broker, 2, figures}}
}

func TestLatencyColumnsStateTheirGuarantees(t *testing.T) {
	for _, c := range latencyTables {
		for b := range strings.FieldsSeq(c.brokers) {
			if g := guarantees[b]; brokerTitles[b] == "" || g.confirm == "" || g.delivery == "" {
				t.Errorf("%s needs a title and a guarantee", b)
			}
		}
	}
}

func TestLatencySection(t *testing.T) {
	c := comparisonsOf("latency")[0]
	if got := latencyRounds("window-1", "firemq-cluster", 1).latencySection(c, "Measured.\n"); got != "" {
		t.Errorf("the section of an unpublished table:\n%s", got)
	}
	r := slices.Concat(latencyRounds("window-1", "firemq", 4), latencyRounds("window-1", "firemq-early", 1))
	if got := r.latencySection(c, ""); strings.Contains(got, "LavinMQ") {
		t.Errorf("a peer that was not measured has a column:\n%s", got)
	}
	got := append(r, latencyRounds("window-1", "lavinmq", 2)...).latencySection(c, "")
	for _, want := range []string{
		"| FireMQ | FireMQ, early delivery | LavinMQ |\n",
		"| *A delivery waits for* | *fsync* | *nothing* | *nothing* |\n",
		"| Window 1 | 4.0 / 8.0 | 1.0 / 2.0 | 2.0 / 4.0 |\n",
		"| Window 1 | 0.500 ±0% | 0.500 ±0% | 0.250 ±0% |\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing:\n%s", want, got)
		}
	}
}

func TestEachLatencyIsPublishedOnce(t *testing.T) {
	latency := latencyRounds("window-1", "firemq", 1)
	for load, inLatencyTable := range map[string]bool{"window-1": true, "window-10": false} {
		r := slices.Concat(latencyRounds(load, "firemq", 7), latencyRounds(load, "lavinmq", 3))
		table, wins := r.table("amqp", latency), r.wins(latency)
		if strings.Contains(table, "| p50, ms | 7.0 | 3.0 |") == inLatencyTable {
			t.Errorf("%s:\n%s\n%s", load, table, wins)
		}
		if !strings.Contains(wins, "CPU") {
			t.Errorf("%s lacks the peer's CPU time:\n%s", load, wins)
		}
	}
}

func TestWinsIncludeTheLatencyTables(t *testing.T) {
	latency := slices.Concat(latencyRounds("window-1", "firemq", 4), latencyRounds("window-1", "firemq-early", 1),
		latencyRounds("window-1", "lavinmq", 2))
	wins := results{}.wins(latency)
	if !strings.Contains(wins, "| Window 1 | p50 | LavinMQ 2.00× ±0% |\n") || strings.Contains(wins, "early") {
		t.Errorf("the peer beats only the default:\n%s", wins)
	}
}

func TestAWinInEitherRunIsListedOnce(t *testing.T) {
	run := func(peerMS float64) results {
		return slices.Concat(latencyRounds("window-1", "firemq", 6), latencyRounds("window-1", "lavinmq", peerMS))
	}
	for want, c := range map[string]struct{ cost, latency results }{
		"| Window 1, only in its run for CPU time | p50 | LavinMQ 2.00× ±0% |": {run(3), run(6)},
		"| Window 1 | p50 | LavinMQ 3.00× ±0% |":                               {run(3), run(2)},
		"| Window 1 | p50 | LavinMQ 2.00× ±0% |":                               {run(3), nil},
	} {
		if wins := c.cost.wins(c.latency); !strings.Contains(wins, want) || strings.Count(wins, "| p50 |") != 1 {
			t.Errorf("want only the p50 row %q:\n%s", want, wins)
		}
	}
}
