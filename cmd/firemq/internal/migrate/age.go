package migrate

import (
	"context"
	"time"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/ops"
)

// A source tells neither the age of a message nor that of a queue. Its count of publishes bounds the
// age of the newest messages.

const (
	sampleInterval = time.Minute
	// sampleRetention is RabbitMQ's default. It reports older samples as 0.
	sampleRetention = time.Hour
)

// expirable returns how many of the messages that a queue had can have reached its TTL. It waits for
// the source's statistics until the time of patience, unless they already rule out all.
func (m *migration) expirable(ctx context.Context, q *migratedQueue, had int, patience time.Time) int {
	cfg := q.settings.Config
	if cfg.Overflow != queue.DropHead { // the count includes rejected publishes
		return had
	}
	for {
		young, known := m.source.publishedWithin(ctx, q, time.Duration(cfg.MessageTTL)*time.Millisecond)
		if !known || young >= had || time.Now().After(patience) {
			return max(had-young, 0)
		}
		time.Sleep(sourcePoll)
	}
}

// publishedWithin returns a lower bound of the publishes to a queue that are younger than age.
func (s *migrationSource) publishedWithin(ctx context.Context, q *migratedQueue, age time.Duration) (n int, known bool) {
	stats, err := s.statistics(ctx, q)
	if err != nil || s.overview.NoStatistics {
		return 0, false
	}
	if s.startedWithin(ctx, age) {
		return stats.Counters.Publish, true
	}
	// The source rounds the range down to an interval, and a sample can be late.
	window := min(age, sampleRetention) - 2*sampleInterval
	if window < sampleInterval || s.overview.isFireMQ() {
		return 0, false
	}
	call := ops.GetQueue.At(q.VHost, q.Name)
	call.Common.MessagesAge = ops.Set(int(window.Truncate(sampleInterval).Seconds()))
	call.Common.MessagesIncr = ops.Set(int(sampleInterval.Seconds()))
	var sampled queueStatistics
	err = s.get(ctx, call, &sampled)
	samples := sampled.Counters.PublishDetails.Samples
	if err != nil || len(samples) == 0 {
		return 0, err == nil
	}
	return max(stats.Counters.Publish-samples[len(samples)-1].Sample, 0), true
}

// startedWithin reports whether all nodes, and thus their counters, are younger than age.
func (s *migrationSource) startedWithin(ctx context.Context, age time.Duration) bool {
	var nodes []struct{ Uptime *int64 } // ms; nil for a node that is down
	err := s.get(ctx, ops.ListNodes.At().Columns("uptime"), &nodes)
	for _, node := range nodes {
		if node.Uptime == nil || *node.Uptime >= (age-tickLag).Milliseconds() {
			return false
		}
	}
	return err == nil && len(nodes) > 0
}
