package streams

import (
	"math"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// Produce checks a batch against the topic's settings, may replace its timestamps, and appends it.
// The caller starts the commit. See stream.Log.AppendKafka.
func (s *Stream) Produce(b *kafka.Checked, now int64) (offset uint64, duplicate bool, e *kafka.Error) {
	if e := s.applyBatchRules(b, now); e != nil {
		return 0, false, e
	}
	b.CorrectHeader()
	return s.Log.AppendKafka(b, now)
}

func (s *Stream) applyBatchRules(b *kafka.Checked, now int64) *kafka.Error {
	settings := s.Settings()
	r := &settings.Batch
	if int64(len(b.Batch)) > r.MaxBytes {
		return kafka.Errorf(kafka.MessageTooLarge, "the record batch of %d bytes exceeds the topic's max.message.bytes of %d", len(b.Batch), r.MaxBytes)
	}
	rules := kafka.RecordRules{NeedsKey: settings.Compacts, MaxBytes: math.MaxInt64, LimitsTime: !r.AppendTime, Now: now, Before: r.Before}
	if b.Compressed() {
		rules.MaxBytes = r.MaxDecompressed
	}
	if b.Newest > now { // spares most batches the lookup of the format
		rules.After = s.timestampAfter(r)
	}
	if e := b.Enforce(rules); e != nil {
		return e
	}
	if r.AppendTime {
		b.Stamp(now)
		b.AppendTime = now
	}
	return nil
}

// timestampAfter has no default limit during a rolling upgrade, because no topic could raise it.
func (s *Stream) timestampAfter(r *policy.BatchRules) int64 {
	switch {
	case r.After >= 0:
		return r.After
	case s.host.Format() < dataformat.TopicSettings:
		return math.MaxInt64
	}
	return policy.DefaultTimestampAfter
}

// HasOpenTransaction reports whether a producer has appended a batch, and no marker has followed.
func (s *Stream) HasOpenTransaction(producer int64) bool {
	_, open := s.Log.OpenTransactions()[producer]
	return open
}

// Producers lists the idempotent producers that the stream remembers, in no order.
func (s *Stream) Producers() []stream.ProducerState { return s.Log.Producers() }

// FindRecord returns the first record whose Kafka timestamp is at or after the given one. With
// highest, it ignores that argument and looks for the highest timestamp. Without such a record, both
// results are -1. It reads from disk until quit is closed.
func (s *Stream) FindRecord(timestamp int64, highest bool, quit <-chan struct{}) (offset, found int64, err error) {
	return s.source.FindRecord(timestamp, highest, quit)
}
