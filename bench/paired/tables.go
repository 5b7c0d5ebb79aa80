//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/benchstats"
)

var brokerTitles = map[string]string{
	"firemq": "FireMQ", "firemq-cluster": "FireMQ", "mosquitto": "mosquitto", "lavinmq": "LavinMQ",
	"firemq-early": "FireMQ, early delivery", "firemq-cluster-early": "FireMQ, early delivery",
	"rabbitmq": "RabbitMQ", "rabbitmq-quorum": "RabbitMQ quorum", "rabbitmq-cluster": "RabbitMQ cluster",
	"rabbitmq-delayed": "RabbitMQ cluster", "kafka": "Kafka", "kafka-fsync": "Kafka with fsync",
	"rabbitmq-follower": "RabbitMQ cluster", "jetstream-cluster": "JetStream", "jetstream-follower": "JetStream",
	"jetstream-cluster-fsync": "JetStream with fsync", "jetstream-follower-fsync": "JetStream with fsync",
}

var metricTitles = map[metric]string{
	cpu: "CPU, µs", kernel: "Kernel threads, µs", rate: "Messages per second", p50: "p50, ms", p99: "p99, ms",
}

// results are the samples of the published comparison.
type results []sample

var generated = regexp.MustCompile(`(?s)<!-- begin ([\w-]+) -->\n.*?<!-- end `)

// rewriteDocuments replaces the marked sections of the documents in root.
func rewriteDocuments(root string) error {
	samples, err := readSamples(filepath.Join(root, resultsDir, turnsFile))
	if err != nil {
		return err
	}
	growth, err := readGrowth(filepath.Join(root, resultsDir, growthFile))
	if err != nil {
		return err
	}
	backlogs, err := readBacklogs(filepath.Join(root, resultsDir, backlogFile))
	if err != nil {
		return err
	}
	mixed, err := readMixed(filepath.Join(root, resultsDir, mixedFile))
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(root, resultsDir, mixedPlotFile), []byte(mixed.plot()), 0o644); err != nil {
		return err
	}
	latency, err := readOptionalSamples(filepath.Join(root, resultsDir, latencyFile))
	if err != nil {
		return err
	}
	ratios, err := readOptionalSamples(filepath.Join(root, resultsDir, ratiosFile))
	if err != nil {
		return err
	}
	r := results(samples)
	sections := map[string]string{
		"headline": r.headline(), "wins": r.wins(latency), "memory": r.memory(),
		"growth": readText(filepath.Join(root, resultsDir, growthMachineFile)) + "\n" + growth.table("firemq"),
		"mixed":  readOrigins(filepath.Join(root, resultsDir, mixedMachineFile)).describe(mixed.brokers(), mixedTitle) + "\n" + mixed.table(),
		"ratios": ratioResults(ratios).section(readOrigins(filepath.Join(root, resultsDir, ratiosMachineFile))),
		"volume": volumeHeadline(mixed, backlogs),
	}
	if len(backlogs) > 0 {
		sections["backlog"] = readOrigins(filepath.Join(root, resultsDir, backlogMachineFile)).describe(backlogs.cases(), codeSpan) + "\n" + backlogs.table()
	}
	for _, table := range publishedTables() {
		origin := readText(filepath.Join(root, resultsDir, table+machineSuffix))
		if isLatencyTable(table) {
			sections[table] = latency.latencySection(comparisonsOf(table)[0], origin)
		} else {
			sections[table] = origin + "\n" + r.table(table, latency)
		}
	}
	stateMachineOnce(sections)
	for _, name := range []string{"BENCHMARKS.md", "README.md"} {
		file := filepath.Join(root, name)
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		text = generated.ReplaceAllFunc(text, func(old []byte) []byte {
			name := generated.FindSubmatch(old)[1]
			return fmt.Appendf(nil, "<!-- begin %s -->\n%s<!-- end ", name, sections[string(name)])
		})
		if err := os.WriteFile(file, text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// factor formats a ratio. It returns "" for one that was not measured.
func factor(e estimate) string {
	if e.value == 0 {
		return ""
	}
	return fmt.Sprintf("%s× ±%.0f%%", number(e.value, 2), 100*e.err)
}

// median returns "" if the broker has no such figure.
func (r results) median(load, broker string, m metric) string {
	v := values(r, load, broker, m)
	if len(v) == 0 || m != kernel && benchstats.Median(v) == 0 {
		return ""
	}
	return number(benchstats.Median(v), 2)
}

// measured returns the brokers of a comparison, without the peers that were not installed.
func (r results) measured(c comparison) []string {
	brokers := strings.Fields(c.brokers)
	peers := slices.DeleteFunc(brokers[1:], func(peer string) bool {
		return !slices.ContainsFunc(r, func(s sample) bool { return s.broker == peer && c.includes(s) })
	})
	return brokers[:1+len(peers)]
}

// table has a column for each broker. It omits the latencies that the latency tables have.
func (r results) table(name string, latency results) string {
	comparisons := comparisonsOf(name)
	header := []string{"Load", "Figure"}
	for _, broker := range r.measured(comparisons[0]) {
		header = append(header, brokerTitles[broker])
	}
	rows := [][]string{header}
	for _, c := range comparisons {
		brokers := r.measured(c)
		for _, l := range c.findLoads() {
			title := l.title + c.note
			for _, m := range []metric{cpu, kernel, rate, p50} {
				if r.median(l.name, brokers[0], m) == "" || m == p50 && latency.has(l.name, brokers[0]) {
					continue
				}
				row := make([]string, len(header)) // a comparison can omit the last peers of its table
				row[0], row[1] = title, metricTitles[m]
				copy(row[2:], r.cells(l.name, brokers, m))
				rows = append(rows, row)
				title = ""
			}
		}
	}
	return benchstats.Table(rows)
}

// cells has the median of each broker. A peer's CPU time also has its ratio to that of the first broker.
func (r results) cells(load string, brokers []string, m metric) (cells []string) {
	for i, broker := range brokers {
		cell := r.median(load, broker, m)
		if lead := factor(ratio(r, load, broker, brokers[0], m)); i > 0 && m == cpu && lead != "" {
			cell += " (" + lead + ")"
		}
		cells = append(cells, cell)
	}
	return cells
}

func (r results) headline() string {
	peers := r.measured(comparisonsOf("amqp")[0])[1:]
	rows := [][]string{{"Load"}}
	for _, peer := range peers {
		rows[0] = append(rows[0], brokerTitles[peer])
	}
	for _, load := range []string{"window-1000", "perftest", "window-1", "paced", "1m"} {
		row := []string{titleOf(load)}
		for _, peer := range peers {
			row = append(row, factor(ratio(r, load, peer, "firemq", cpu)))
		}
		rows = append(rows, row)
	}
	return benchstats.Table(rows)
}

// volumeHeadline has the README's figures on the simulated volume. Both columns confirm after fsync.
func volumeHeadline(mixed mixedResults, backlogs backlogResults) string {
	sustained := func(broker string) string { return mixed.cell(broker, sustainedWithin(100)) }
	peakMemory := func(broker string) string { return mixed.cell(broker, peakOf(seriesRow, mixedMemory)) }
	backlogs = backlogs.medians()
	besideBacklog := func(broker string) string {
		i := slices.IndexFunc(backlogs, func(s backlogSample) bool { return s.name == "beside-backlog" && s.broker == broker })
		if i < 0 {
			return ""
		}
		return number(backlogs[i].values[messageRate], 2)
	}
	return benchstats.Table([][]string{
		{"Load", "Figure", "FireMQ", "RabbitMQ 4.3"},
		{"Mixed messages on 200 queues", "Messages per second with a p99 within 100 ms", sustained("firemq-quorum"), sustained("rabbitmq-quorum")},
		{"The same", "Peak anonymous memory, including overload, MiB", peakMemory("firemq-quorum"), peakMemory("rabbitmq-quorum")},
		{"The same on three nodes", "Messages per second with a p99 within 100 ms", sustained("firemq-cluster"), sustained("rabbitmq-cluster")},
		{"4 KiB messages beside an idle backlog", "Messages per second", besideBacklog("firemq"), besideBacklog("rabbitmq-quorum")},
	})
}

// memory has the range over all loads of each broker's median.
func (r results) memory() string {
	rows := [][]string{{"Broker", "Resident memory, MiB"}}
	for _, b := range []string{"firemq", "rabbitmq", "rabbitmq-quorum", "lavinmq", "mosquitto", "kafka"} {
		var sizes []float64
		for _, l := range loads {
			if size := benchstats.Median(values(r, l.name, b, memory)); size > 0 {
				sizes = append(sizes, size)
			}
		}
		if sizes != nil {
			rows = append(rows, []string{brokerTitles[b], number(slices.Min(sizes), 2) + " to " + number(slices.Max(sizes), 2)})
		}
	}
	return benchstats.Table(rows)
}
