//go:build linux

package main

import (
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/benchstats"
)

// latencyTables have FireMQ first, its early delivery second, and then the peers. Their loads are
// also in the tables of CPU time, so their samples have a file of their own.
var latencyTables = []comparison{
	{"latency", "firemq firemq-early lavinmq rabbitmq rabbitmq-quorum", "window-1 pairs-50 paced window-1000 16k 1m", ""},
	{"cluster-latency", "firemq-cluster firemq-cluster-early jetstream-cluster jetstream-cluster-fsync rabbitmq-cluster",
		"window-1 pairs-40 paced-200 paced-2000 window-1000 20kb", ""},
}

// guarantee says what a broker's confirm and its delivery of a persistent message wait for.
type guarantee struct{ confirm, delivery string }

const (
	noWait         = "nothing"
	localFsync     = "fsync"
	majorityFsync  = "fsync on a majority"
	majorityCached = "page cache of a majority"
)

var guarantees = map[string]guarantee{
	"firemq":                  {localFsync, localFsync},
	"firemq-early":            {localFsync, noWait},
	"lavinmq":                 {"`msync`", noWait},
	"rabbitmq":                {"no fsync", noWait},
	"rabbitmq-quorum":         {localFsync, localFsync},
	"firemq-cluster":          {majorityFsync, majorityFsync},
	"firemq-cluster-early":    {majorityFsync, noWait},
	"jetstream-cluster":       {majorityCached, majorityCached},
	"jetstream-cluster-fsync": {majorityFsync, majorityFsync},
	"rabbitmq-cluster":        {majorityFsync, majorityFsync},
}

func isLatencyTable(table string) bool {
	return slices.ContainsFunc(latencyTables, func(c comparison) bool { return c.table == table })
}

func (r results) has(load, broker string) bool {
	return slices.ContainsFunc(r, func(s sample) bool { return s.load == load && s.broker == broker })
}

// latencySection is empty if the table has not been published.
func (r results) latencySection(c comparison, origin string) string {
	if !slices.ContainsFunc(r, c.includes) {
		return ""
	}
	return origin + "\n" + r.latencyTable(c) + "\n" + r.earlyRatios(c)
}

func (r results) latencyTable(c comparison) string {
	brokers := r.measured(c)
	row := func(title string, cell func(broker string) string) []string {
		cells := []string{title}
		for _, b := range brokers {
			cells = append(cells, cell(b))
		}
		return cells
	}
	rows := [][]string{
		row("p50 / p99, ms", func(b string) string { return brokerTitles[b] }),
		row("*A confirm waits for*", func(b string) string { return "*" + guarantees[b].confirm + "*" }),
		row("*A delivery waits for*", func(b string) string { return "*" + guarantees[b].delivery + "*" }),
	}
	for _, l := range c.findLoads() {
		rows = append(rows, row(l.title, func(b string) string {
			if !r.has(l.name, b) {
				return ""
			}
			return r.median(l.name, b, p50) + " / " + r.median(l.name, b, p99)
		}))
	}
	return benchstats.Table(rows)
}

// earlyRatios compares early delivery with the first peer, whose deliveries wait for no fsync either.
func (r results) earlyRatios(c comparison) string {
	brokers := strings.Fields(c.brokers)
	own, early, peer := brokers[0], brokers[1], brokers[2]
	type column struct {
		title, below string
		figure       metric
	}
	var columns []column
	if slices.Contains(r.measured(c), peer) {
		columns = []column{{"p50, early / " + brokerTitles[peer], peer, p50}, {"p99, early / " + brokerTitles[peer], peer, p99}}
	}
	columns = append(columns, column{"CPU time, early / default", own, cpu})
	rows := [][]string{{"Load"}}
	for _, column := range columns {
		rows[0] = append(rows[0], column.title)
	}
	for _, l := range c.findLoads() {
		row := []string{l.title}
		for _, column := range columns {
			row = append(row, ratio(r, l.name, early, column.below, column.figure).String())
		}
		rows = append(rows, row)
	}
	return benchstats.Table(rows)
}
