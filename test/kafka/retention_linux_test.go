package kafka

import (
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Kafka Streams keeps the timestamps of its input, so a replay commits records that have expired.
func TestInteropClockRetainsTransactionsFromTheirCommit(t *testing.T) {
	t.Parallel()
	const oneDay = "retention.ms=86400000"
	clock := brokertest.NewClock(t)
	n := newNode(t)
	n.Options.Binary = clock.Binary
	n.Options.Env = append(n.Options.Env, clock.Env)
	n.Start(t)
	s := newScene(t, n.Addr("kafka"), "replay")
	old := time.Now().Add(-48 * time.Hour)
	record := func(key, value string) *kgo.Record {
		return &kgo.Record{Key: []byte(key), Value: []byte(value), Timestamp: old}
	}

	plain, split, table := s.named("plain"), s.named("split"), s.named("table")
	plain.create(1, oneDay)
	split.create(1, oneDay, "segment.ms=1")
	table.create(1, oneDay, "segment.ms=1", "cleanup.policy=compact,delete", "min.cleanable.dirty.ratio=0")
	topics := []*scene{plain, split, table}
	for _, topic := range topics {
		c := topic.client(kgo.TransactionalID(topic.name), kgo.TransactionTimeout(15*time.Minute))
		must.Succeed(t, c.BeginTransaction())
		must.Succeed(t, c.ProduceSync(s.ctx, record("a", "first"), record("b", "replaced"), record("b", "last")).FirstErr())
		if topic != plain {
			s.await("a new segment for the marker", true, func() any {
				var q struct{ Segments int }
				return n.API.TryGet("/api/queues/%2F/"+topic.name, &q) == nil && q.Segments > 1
			})
		}
		must.Succeed(t, c.EndTransaction(s.ctx, kgo.TryCommit))
	}
	table.awaitCompacted(n.API, 3, 4)

	// A record without a transaction does expire, which shows that retention has run.
	s.create(1, oneDay)
	for i, elapsed := range []time.Duration{10 * time.Minute, 23 * time.Hour} {
		s.produceBatch(kgo.NoCompression(), record("a", "expired"))
		clock.Set(elapsed)
		s.await("start offset without a transaction", i+1, func() any { return s.start(0) })
		for _, topic := range topics {
			s.equal("start offset of "+topic.name, topic.start(0), 0)
		}
		n.Kill()
		n.Start(t)
	}
	s.equal("values", values(split.read(0, 0, 3, readCommitted)), "first replaced last")
	s.equal("compacted values", values(table.read(0, 0, 2, readCommitted)), "first last")
	newest := must.Get(s.admin.ListMaxTimestampOffsets(s.ctx, plain.name))(s)[plain.name][0]
	s.equal("largest timestamp", newest.Timestamp, old.UnixMilli())

	clock.Set(25 * time.Hour)
	for _, topic := range topics {
		s.await("start offset of "+topic.name, 4, func() any { return topic.start(0) })
	}
}
