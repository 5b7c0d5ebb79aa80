package metrics

import (
	"cmp"
	"slices"
)

// maxQueueSeries is the number of queues that /metrics lists individually. It keeps a scrape below
// about 9 MB. /metrics/per-object has no limit.
const maxQueueSeries = 10_000

// writeQueueSeries writes the firemq_queue_* families for the queues in e.
func (s *Source) writeQueueSeries(e *exposition, g *Registry) {
	rows := e.queues
	shown := make([]int, len(rows))
	var paused int64
	for i := range shown {
		shown[i] = i
		if rows[i].queue.Paused() {
			paused++
		}
	}
	e.one("firemq_paused_queues", "gauge", "Queues whose deliveries an operator has paused", paused)
	s.excuseOfflineSessions(rows)
	if g.NoQueues {
		shown = nil
	} else if !g.Objects && len(rows) > maxQueueSeries {
		// Keep the stalled and the longest queues, which are the ones that alerts look for. Ties keep
		// their order, so that the set of series changes little between scrapes.
		faulty := func(i int) int { return int(bit(rows[i].stalled || rows[i].poisoned)) }
		depth := func(i int) int { return rows[i].ready + rows[i].unacked + rows[i].delayed }
		slices.SortFunc(shown, func(a, b int) int { return cmp.Or(faulty(b)-faulty(a), depth(b)-depth(a), a-b) })
		shown = shown[:maxQueueSeries]
	}
	e.one("firemq_metrics_queues_omitted", "gauge",
		"Queues without firemq_queue_* series in this scrape; /metrics/per-object lists all queues",
		int64(len(rows)-len(shown)))
	for _, f := range ownQueueFamilies {
		e.family(f.name, f.kind, f.help)
		for _, i := range shown {
			e.int(f.name, e.labels.of(i), f.value(&rows[i]))
		}
	}
	for _, f := range groupFamilies {
		e.family(f.name, f.kind, f.help)
		for _, i := range shown {
			if rows[i].grouped {
				e.int(f.name, e.labels.of(i), f.value(&rows[i]))
			}
		}
	}
	const age = "firemq_queue_oldest_message_age_seconds"
	e.family(age, "gauge", "Age of the oldest ready message, or 0 for an empty queue")
	for _, i := range shown {
		e.float(age, e.labels.of(i), rows[i].age.Seconds())
	}
	const info = "firemq_queue_info"
	e.family(info, "gauge", "Always 1, with the queue's type as a label for joins")
	for _, i := range shown {
		e.info(info, e.labels.of(i), `type="`, rows[i].queue.Type().String(), `"`)
	}
	writeStalls(e, shown)
	s.writeOfflineQueues(e, shown)
}
