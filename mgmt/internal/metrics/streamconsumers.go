package metrics

import (
	"cmp"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
)

// maxConsumerSeries is the number of stream consumers that /metrics lists. /metrics/per-object has
// no limit.
const maxConsumerSeries = 10_000

type consumerRow struct {
	stream *broker.Queue
	broker.StreamProgress
}

// writeStreamConsumers writes the progress of the active consumers of the streams in e. It replaces
// the labels of e, so it comes after the other queue families.
func writeStreamConsumers(e *exposition, g *Registry) {
	if g.NoQueues {
		return
	}
	var rows []consumerRow
	for i := range e.queues {
		if q := &e.queues[i]; q.stream != nil && q.consumers > 0 {
			rows = appendConsumers(rows, q.queue)
		}
	}
	if len(rows) == 0 {
		return
	}
	if !g.Objects && len(rows) > maxConsumerSeries {
		slices.SortStableFunc(rows, func(a, b consumerRow) int { return cmp.Compare(b.Lag, a.Lag) })
		rows = rows[:maxConsumerSeries]
	}
	e.labels.reset()
	for _, r := range rows {
		e.labels.add("vhost", r.stream.VHost(), "queue", r.stream.Name(), "consumer", r.Name)
	}
	writeRows(e, "firemq_stream_consumer_lag", "gauge", "Stored messages not yet sent to a stream consumer",
		rows, func(r *consumerRow) int64 { return int64(r.Lag) })
	writeRows(e, "firemq_stream_consumer_position", "gauge", "Offset up to which a stream consumer has read",
		rows, func(r *consumerRow) int64 { return int64(r.Position) })
}

// appendConsumers keeps only the slowest of the consumers that share a name. A label for the
// connection would tell them apart, but would start a new series at every reconnect.
func appendConsumers(rows []consumerRow, stream *broker.Queue) []consumerRow {
	list := stream.StreamProgress()
	for i := range list {
		list[i].Name = labelValue(list[i].Name)
	}
	slices.SortStableFunc(list, func(a, b broker.StreamProgress) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), cmp.Compare(b.Lag, a.Lag))
	})
	for i, p := range list {
		if i == 0 || p.Name != list[i-1].Name {
			rows = append(rows, consumerRow{stream, p})
		}
	}
	return rows
}

// labelValue replaces invalid UTF-8 as appendLabelValue does, so that names which differ only in
// such bytes are recognized as the same series.
func labelValue(s string) string { return string([]rune(s)) }
