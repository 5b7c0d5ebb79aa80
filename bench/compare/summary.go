package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// metric selects a figure from a result. 0 means that it was not measured.
type metric func(result) float64

func cpu(r result) float64         { return r.CPU }
func rate(r result) float64        { return r.Delivered }
func resident(r result) float64    { return r.RSS }
func anonymous(r result) float64   { return r.Anonymous }
func seconds(r result) float64     { return r.Seconds }
func deliveryP50(r result) float64 { return r.DeliveryP50 }
func deliveryP99(r result) float64 { return r.DeliveryP99 }
func confirmP50(r result) float64  { return r.ConfirmP50 }
func confirmP99(r result) float64  { return r.ConfirmP99 }

func (r *report) name(broker string) string { return cmp.Or(r.title[broker], broker) }

func (r *report) value(scenario, broker string, of metric) float64 {
	row, _ := r.get(scenario, broker)
	return of(row)
}

// ratio divides broker a's median by broker b's. It is 0 unless both were measured.
func (r *report) ratio(scenario, a, b string, of metric) float64 {
	if divisor := r.value(scenario, b, of); divisor > 0 {
		return r.value(scenario, a, of) / divisor
	}
	return 0
}

// spread formats a median with the largest deviation of any run from it.
func (r *report) spread(scenario, broker string, of metric) string {
	middle, runs := r.value(scenario, broker, of), r.samples[[2]string{scenario, broker}]
	if middle == 0 || len(runs) < 2 {
		return number(middle)
	}
	deviation := 0.0
	for _, run := range runs {
		deviation = max(deviation, math.Abs(of(run)/middle-1))
	}
	return fmt.Sprintf("%s ±%.0f%%", number(middle), 100*deviation)
}

// spreadGrid is a table of one metric under a caption, or empty if nothing was measured.
func (r *report) spreadGrid(caption string, scenarios []string, of metric) string {
	return captioned(caption, r.grid(scenarios, func(row result) string { return r.spread(row.Scenario, row.Broker, of) }))
}

func captioned(caption, table string) string {
	if table == "" {
		return ""
	}
	return caption + ":\n\n" + table
}

func number(v float64) string {
	switch {
	case v == 0:
		return ""
	case v < 10:
		return fmt.Sprintf("%.2f", v)
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	return thousands(v)
}

func markdownTable(rows [][]string, head ...string) string {
	if len(rows) == 0 {
		return ""
	}
	var b strings.Builder
	for _, row := range append([][]string{head, slices.Repeat([]string{"---"}, len(head))}, rows...) {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(row, " | "))
	}
	return b.String() + "\n"
}

func atLeast(v, target float64) string { return verdict(v, "at least", target, v >= target) }
func atMost(v, target float64) string  { return verdict(v, "at most", target, v <= target) }

func verdict(v float64, bound string, target float64, met bool) string {
	outcome := "**missed**"
	if v == 0 {
		outcome = "not measured"
	} else if met {
		outcome = "met"
	}
	return fmt.Sprintf("%s %.3g: %s", bound, target, outcome)
}

// cpuTargets are multiples of FireMQ's CPU time per message that LavinMQ should need. released is
// that multiple for commit 21d07f0 and LavinMQ 2.9.1, from their times in µs in one run. It converts
// a target into a speedup over that commit when LavinMQ is not installed.
var cpuTargets = map[string]struct{ lead, released float64 }{
	"transient":      {7, 5.4 / 0.93},
	"persistent":     {4, 5.4 / 1.68},
	"sync":           {2, 198.0 / 163},
	"sync-50x50":     {2, 48.0 / 37},
	"paced":          {2, 96.0 / 82},
	"persistent-16k": {3, 69.0 / 35},
	"persistent-1m":  {2.2, 3055.0 / 2558},
}

func targets(r *report, _ settings) (string, error) {
	reference := "lavinmq-nodelay"
	if !slices.ContainsFunc(r.rows, func(row result) bool { return row.Broker == reference }) {
		reference = "baseline"
	}
	var rows, growth [][]string
	for _, load := range targetLoads {
		target := cpuTargets[load].lead
		if reference == "baseline" {
			target /= cpuTargets[load].released
		}
		if lead := r.ratio(load, reference, "firemq", cpu); lead > 0 {
			rows = append(rows, []string{
				rowName(load, r.machine), number(lead), atLeast(lead, target), number(r.value(load, "firemq", cpu)),
				number(r.value(load, reference, cpu) / target), r.spread(load, "floor", cpu),
			})
		}
	}
	if one, many := r.value("transient-4x4", "firemq", cpu), r.value("queues-10k", "firemq", cpu); one*many > 0 {
		growth = append(growth, []string{"CPU per message, 10,000 queues / 1 queue", number(many / one), atMost(many/one, flat)})
	}
	if rss := r.value("pairs-1k", "firemq", resident); rss > 0 {
		growth = append(growth, []string{"Peak RSS with 1,000 busy pairs, MiB", r.spread("pairs-1k", "firemq", resident), atMost(rss, 200)})
	}
	return markdownTable(rows, "", r.name(reference)+" / FireMQ", "Target", "Measured µs", "Target µs", "Floor µs") +
		markdownTable(growth, "Growth", "Measured", "Target"), nil
}

// peerWins lists each figure in which the best other broker beats FireMQ by more than 5%.
func peerWins(r *report, _ settings) (string, error) {
	var rows [][]string
	for _, m := range []struct {
		label     string
		scenarios []string
		of        metric
		sign      float64 // 1 if less is better, else -1
	}{
		{"CPU per message, µs", slices.Concat(loads, perfTests, []string{"fill", "drain"}), cpu, 1},
		{"Messages per second", slices.Concat(loads, perfTests), rate, -1},
		{"Delivery p50, ms", latencies, deliveryP50, 1}, {"Delivery p99, ms", latencies, deliveryP99, 1},
		{"Confirm p50, ms", latencies, confirmP50, 1}, {"Confirm p99, ms", latencies, confirmP99, 1},
		{"RSS, MiB", append([]string{"idle"}, loads...), resident, 1},
		{"Start, seconds", []string{"ready-after-stop", "ready-after-kill"}, seconds, 1},
	} {
		for _, scenario := range m.scenarios {
			winner, margin := "", 1.05
			for _, peer := range r.of(scenario) {
				ratio := r.ratio(scenario, "firemq", peer, m.of)
				if peer == "baseline" && m.label == "RSS, MiB" && scenario != "idle" {
					continue // the same offset in every row, shown once
				}
				if lead := math.Pow(ratio, m.sign); ratio > 0 && lead > margin && peer != "firemq-fmq1" {
					winner, margin = peer, lead
				}
			}
			if winner != "" {
				rows = append(rows, []string{m.label, rowName(scenario, r.machine), r.spread(scenario, "firemq", m.of), r.spread(scenario, winner, m.of), r.name(winner)})
			}
		}
	}
	return cmp.Or(markdownTable(rows, "Metric", "Load", "FireMQ", "Best", "Broker"), "No other broker led in this run."), nil
}

func perfTestTables(r *report, _ settings) (string, error) {
	var rows [][]string
	for _, load := range perfTests {
		for _, broker := range r.of(load) {
			rows = append(rows, []string{rowName(load, r.machine), r.name(broker), r.spread(load, broker, cpu), r.spread(load, broker, rate)})
		}
	}
	return markdownTable(rows, "Load", "Broker", "CPU per message, µs", "Messages per second"), nil
}

func memory(r *report, _ settings) (string, error) {
	var rows [][]string
	for _, broker := range r.of("idle") {
		rows = append(rows, []string{r.name(broker), r.spread("idle", broker, resident), r.spread("idle", broker, anonymous), r.spread("idle", broker, seconds)})
	}
	return markdownTable(rows, "After first use", "RSS, MiB", "Anonymous, MiB", "Start to first login, s") +
		r.spreadGrid("Peak RSS under load, in MiB", loads, resident), nil
}

// headline is the README's summary.
func headline(r *report) string {
	var rows [][]string
	for _, load := range [][2]string{{"persistent", "Pipelined (1,000 unconfirmed)"}, {"sync", "Unpipelined (1 unconfirmed)"}} {
		cell := func(broker string) string {
			return fmt.Sprintf("%s µs, %s/s", number(r.value(load[0], broker, cpu)), number(r.value(load[0], broker, rate)))
		}
		if lead := r.ratio(load[0], "rabbitmq", "firemq", cpu); lead > 0 {
			rows = append(rows, []string{load[1], cell("firemq"), cell("rabbitmq"), fmt.Sprintf("%.1f×", lead)})
		}
	}
	m := r.machine
	return markdownTable(rows, "", "FireMQ", r.name("rabbitmq")+", classic queue", "CPU ratio") +
		fmt.Sprintf("Medians of %d runs of %g s at commit %s, on an %s.", m.Runs, m.Seconds, m.Commit, m.CPU)
}
