package mgmt

import (
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// queueKey returns the sort key of a column of the UI's queue list without building the queue's view.
// It returns nil for other fields. w must be locked while the key is used.
func (r *request) queueKey(w *stats.View, field string) func(**broker.Queue) jsonview.Key {
	count := func(of func(broker.QueueCounts) int) func(**broker.Queue) jsonview.Key {
		return func(q **broker.Queue) jsonview.Key { return jsonview.NumberKey(of((*q).Counts())) }
	}
	switch field {
	case "vhost":
		return func(q **broker.Queue) jsonview.Key { return jsonview.TextKey((*q).VHost()) }
	case "type":
		return func(q **broker.Queue) jsonview.Key { return jsonview.TextKey((*q).Type().String()) }
	case "messages":
		return count(func(c broker.QueueCounts) int { return c.Ready + c.Unacked + c.DeadLetters + c.Retries })
	case "messages_ready":
		return count(func(c broker.QueueCounts) int { return c.Ready })
	case "messages_unacknowledged":
		return count(func(c broker.QueueCounts) int { return c.Unacked })
	case "messages_delayed":
		return count(func(c broker.QueueCounts) int { return c.Delayed })
	case "stored_bytes":
		return count(func(c broker.QueueCounts) int { return int(c.StoredBytes) })
	case "consumers":
		return func(q **broker.Queue) jsonview.Key {
			c := (*q).Counts()
			r.includeKafkaGroups(*q, &c)
			return jsonview.NumberKey(c.Consumers)
		}
	}
	path, isCounter := strings.CutPrefix(field, "message_stats.")
	if !isCounter {
		return nil
	}
	return jsonview.FieldKey(path, func(q **broker.Queue, _ jsonview.Parts) api.Stats {
		counts := (*q).Counts()
		if counts.Stats.QueueStats == (broker.QueueStats{}) { // saves looking for the samples
			return nil
		}
		return w.Stats(w.Queues[*q], stats.LengthFields, &counts.Stats, true)
	})
}
