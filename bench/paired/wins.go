//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/benchstats"
)

// minWin keeps differences out of the list that are significant but too small to matter.
const minWin = 0.05

var groupTitles = map[string]string{"amqp10": "AMQP 1.0: ", "mqtt": "MQTT: ", "stomp": "STOMP: ", "streams": "Streams: ", "kafka": "Kafka: "}

// wins lists every figure of the protocol and latency tables in which a peer is better by more than
// the error. A load of a latency table is measured twice, and a lower latency in either run counts.
func (r results) wins(latency results) string {
	rows := [][]string{{"Load", "Figure", "Peers that are better, and by which factor"}}
	for _, c := range costTables {
		brokers := r.measured(c)
		own, peers := brokers[0], brokers[1:]
		for _, l := range c.findLoads() {
			title := c.titleOf(l)
			rows = append(rows, r.winsOf(l.name, title, own, peers, cpu, rate)...)
			if latency.has(l.name, own) {
				title += ", only in its run for CPU time"
			}
			for _, m := range []metric{p50, p99} {
				unlisted := slices.DeleteFunc(slices.Clone(peers), func(peer string) bool {
					return isWin(latency.lead(l.name, own, peer, m))
				})
				rows = append(rows, r.winsOf(l.name, title, own, unlisted, m)...)
			}
		}
	}
	for _, c := range latencyTables {
		brokers := strings.Fields(c.brokers)
		for _, l := range c.findLoads() {
			rows = append(rows, latency.winsOf(l.name, c.titleOf(l), brokers[0], brokers[2:], p50, p99)...)
			rows = append(rows, latency.winsOf(l.name, c.titleOf(l)+", with early delivery", brokers[1], brokers[2:], p50, p99)...)
		}
	}
	return benchstats.Table(rows)
}

// titleOf names a load outside its own table.
func (c comparison) titleOf(l load) string {
	if strings.HasPrefix(c.table, "cluster") {
		return "Three nodes: " + l.title + c.note
	}
	return groupTitles[l.group] + l.title
}

func (r results) winsOf(load, title, own string, peers []string, figures ...metric) (rows [][]string) {
	for _, m := range figures {
		var winners []string
		for _, peer := range peers {
			if e := r.lead(load, own, peer, m); isWin(e) {
				// With two digits, a narrow win would look as if it were within its error.
				winners = append(winners, fmt.Sprintf("%s %s× ±%.0f%%", brokerTitles[peer], number(e.value, 3), 100*e.err))
			}
		}
		if winners != nil {
			name, _, _ := strings.Cut(metricTitles[m], ",") // a factor has no unit
			rows = append(rows, []string{title, name, strings.Join(winners, "; ")})
		}
	}
	return rows
}

// lead is above 1 if the peer is better than the own broker.
func (r results) lead(load, own, peer string, m metric) estimate {
	if m == rate {
		return ratio(r, load, peer, own, m)
	}
	return ratio(r, load, own, peer, m)
}

func isWin(lead estimate) bool { return lead.value > 1+max(lead.err, minWin) }
