package metrics

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// includeKafkaLag adds the Kafka groups to the lag of the streams in e.
func (s *Source) includeKafkaLag(e *exposition) {
	byVHost := map[string]stats.GroupPositions{}
	for i := range e.queues {
		row := &e.queues[i]
		if row.stream == nil {
			continue
		}
		vhost := row.queue.VHost()
		if _, known := byVHost[vhost]; !known {
			byVHost[vhost] = s.GroupPositions.Of(s.Broker, s.KafkaHub, vhost)
		}
		if p := byVHost[vhost][row.queue.Stream().ID()]; p != nil {
			row.stream.MaxLag = max(row.stream.MaxLag, p.Lag(&row.stream.StreamStats))
		}
	}
}

// writeStreams writes the families of the streams among the queues in e.
func writeStreams(e *exposition, g *Registry) {
	var streams []int
	var segments, lag, stored int64
	for i := range e.queues {
		if s := e.queues[i].stream; s != nil {
			streams, segments, lag = append(streams, i), segments+int64(s.Segments), max(lag, int64(s.MaxLag))
			stored += int64(e.queues[i].ready)
		}
	}
	if g.Families == nil {
		e.one("firemq_stream_messages", "gauge", "Messages stored in all streams", stored)
	}
	write := func(f queueFamily, total int64) {
		switch name := g.Prefix + f.name; {
		case !g.has(f.family):
		case g.Objects:
			e.family(name, f.kind, f.help)
			for _, i := range streams {
				e.int(name, e.labels.of(i), f.value(&e.queues[i]))
			}
		default:
			e.one(name, f.kind, f.help, total)
		}
	}
	write(queueFamily{"queue_metrics", "stream_segments", "gauge", "Total number of stream segment files",
		func(q *queueRow) int64 { return int64(q.stream.Segments) }}, segments)
	write(queueFamily{streamConsumerFamily, "stream_consumer_max_offset_lag", "gauge", "Highest consumer offset lag",
		func(q *queueRow) int64 { return int64(q.stream.MaxLag) }}, lag)
}

const streamConsumerFamily = "stream_consumer_metrics"

// writeCompaction writes the totals of log compaction.
func writeCompaction(e *exposition, totals broker.CompactionTotals) {
	var dirty, failing int64
	for i := range e.queues {
		if s := e.queues[i].stream; s != nil && s.Compaction != nil {
			dirty += s.Compaction.DirtyBytes
			if s.Compaction.Problem != nil {
				failing++
			}
		}
	}
	const prefix = "firemq_stream_compaction_"
	e.one(prefix+"dirty_bytes", "gauge", "Bytes in closed segments of compacted streams that no pass has covered", dirty)
	e.one(prefix+"failing_streams", "gauge", "Streams whose last compaction failed or left out a damaged segment", failing)
	e.one(prefix+"passes_total", "counter", "Completed compaction passes", int64(totals.Passes))
	e.one(prefix+"failures_total", "counter", "Compaction passes that ended with an error", int64(totals.Failures))
	e.one(prefix+"removed_messages_total", "counter", "Messages removed by compaction", int64(totals.Removed))
	e.one(prefix+"read_bytes_total", "counter", "Message bytes read by compaction", int64(totals.BytesRead))
	e.one(prefix+"written_bytes_total", "counter", "Bytes written by compaction", int64(totals.BytesWritten))
}
