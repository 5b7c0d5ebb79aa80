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

var metricTitles = map[metric]string{cpu: "CPU, µs", rate: "Messages per second", p50: "p50, ms", p99: "p99, ms"}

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
		sections["backlog"] = readText(filepath.Join(root, resultsDir, backlogMachineFile)) + "\n" + backlogs.table()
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

// lead returns the CPU time of a peer divided by FireMQ's, or "" if the peer was not measured.
func (r results) lead(load, peer, own string) string {
	e := ratio(r, load, peer, own, cpu)
	if e.value == 0 {
		return ""
	}
	return fmt.Sprintf("%s× ±%.0f%%", number(e.value, 2), 100*e.err)
}

// medians lists one metric of the brokers that have it.
func (r results) medians(load string, brokers []string, m metric) string {
	var list []string
	for _, b := range brokers {
		if v := values(r, load, b, m); len(v) > 0 && (m == kernel || benchstats.Median(v) > 0) {
			list = append(list, number(benchstats.Median(v), 2))
		}
	}
	return strings.Join(list, " / ")
}

// measured returns the brokers of a comparison, without the peers that were not installed.
func (r results) measured(c comparison) []string {
	brokers := strings.Fields(c.brokers)
	peers := slices.DeleteFunc(brokers[1:], func(peer string) bool {
		return !slices.ContainsFunc(r, func(s sample) bool { return s.broker == peer && c.includes(s) })
	})
	return brokers[:1+len(peers)]
}

// table refers to the latency tables for the loads that those have.
func (r results) table(name string, latency results) string {
	comparisons := comparisonsOf(name)
	peers := r.measured(comparisons[0])[1:]
	rows := [][]string{tableHeader(peers...)}
	for _, c := range comparisons {
		rows = append(rows, r.rows(c, len(peers), latency)...)
	}
	return benchstats.Table(rows)
}

func tableHeader(peers ...string) []string {
	header := []string{"Load", "FireMQ, µs"}
	for _, peer := range peers {
		header = append(header, brokerTitles[peer])
	}
	return append(header, "Kernel, µs", "Messages per second", "p50, ms")
}

// rows has the loads that FireMQ has run. A comparison may omit the last peers of its table.
func (r results) rows(c comparison, peerColumns int, latency results) (rows [][]string) {
	brokers := r.measured(c)
	own, peers := brokers[0], brokers[1:]
	for _, l := range c.findLoads() {
		cost := geometricMean(values(r, l.name, own, cpu))
		if cost.value == 0 {
			continue
		}
		row := []string{l.title + c.note, fmt.Sprintf("%s ±%.0f%%", number(cost.value, 2), 100*cost.err)}
		for _, peer := range peers {
			row = append(row, r.lead(l.name, peer, own))
		}
		for range peerColumns - len(peers) {
			row = append(row, "")
		}
		row = append(row, r.medians(l.name, brokers, kernel), r.medians(l.name, brokers, rate))
		if latency.has(l.name, own) {
			row = append(row, "See [Latency](#latency)")
		} else {
			row = append(row, r.medians(l.name, brokers, p50))
		}
		rows = append(rows, row)
	}
	return rows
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
			row = append(row, r.lead(load, peer, "firemq"))
		}
		rows = append(rows, row)
	}
	return benchstats.Table(rows)
}

// volumeHeadline has the README's figures on the simulated volume. Both columns confirm after fsync.
func volumeHeadline(mixed mixedResults, backlogs backlogResults) string {
	sustained := func(broker string) string { return numberOrNone(mixed.only(broker, stepPhase).sustained(100)) }
	peakMemory := func(broker string) string { return numberOrNone(mixed.only(broker, seriesRow).peak(mixedMemory)) }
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
		{"The same", "Peak anonymous memory, MiB", peakMemory("firemq-quorum"), peakMemory("rabbitmq-quorum")},
		{"The same on three nodes", "Messages per second with a p99 within 100 ms", sustained("firemq-cluster"), sustained("rabbitmq-cluster")},
		{"4 KiB messages beside an idle backlog", "Messages per second", besideBacklog("firemq"), besideBacklog("rabbitmq-quorum")},
	})
}

// wins lists every figure in which a peer is better by more than the error, except for the figures of
// the latency tables.
func (r results) wins(latency results) string {
	rows := [][]string{{"Load", "Peer", "Figure", "FireMQ / peer"}}
	for _, c := range costTables {
		brokers := r.measured(c)
		for _, l := range c.findLoads() {
			figures := []metric{cpu, rate}
			if !latency.has(l.name, brokers[0]) {
				figures = append(figures, p50, p99)
			}
			for _, peer := range brokers[1:] {
				rows = append(rows, r.winsOf(l.name, groupTitles[l.group]+l.title+c.note, brokers[0], peer, figures)...)
			}
		}
	}
	return benchstats.Table(rows)
}

func (r results) winsOf(load, title, own, peer string, figures []metric) (rows [][]string) {
	for _, m := range figures {
		worse, better := own, peer
		if m == rate {
			worse, better = peer, own
		}
		if e := ratio(r, load, worse, better, m); e.value > 1+max(e.err, minWin) {
			rows = append(rows, []string{title, brokerTitles[peer], metricTitles[m], r.medians(load, []string{own, peer}, m)})
		}
	}
	return rows
}

// minWin keeps differences out of the list that are significant but too small to matter.
const minWin = 0.05

var groupTitles = map[string]string{"amqp10": "AMQP 1.0: ", "mqtt": "MQTT: ", "stomp": "STOMP: ", "streams": "Streams: ", "kafka": "Kafka: "}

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
