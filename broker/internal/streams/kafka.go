package streams

import (
	"math"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/frames/kafka"
)

var errKeyless = kafka.Errorf(kafka.InvalidRecord, "a compacted topic cannot accept a record without a key; set a key")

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
	switch r := &settings.Batch; {
	case b.Keyless && settings.Compacts:
		return errKeyless
	case int64(len(b.Batch)) > r.MaxBytes:
		return kafka.Errorf(kafka.MessageTooLarge, "the record batch of %d bytes exceeds the topic's max.message.bytes of %d", len(b.Batch), r.MaxBytes)
	case b.Compressed() && int64(b.LargestRecord()) > r.MaxDecompressed:
		return kafka.Errorf(kafka.InvalidRecord, "a record of %d bytes exceeds the topic's max.decompressed.message.bytes of %d", b.LargestRecord(), r.MaxDecompressed)
	case r.AppendTime:
		b.Stamp(now)
		b.AppendTime = now
	case b.Oldest < now-r.Before:
		return invalidTimestamp(b.Oldest, r.Before, "before", now)
	case b.Newest > now && b.Newest-now > s.timestampAfter(r):
		return invalidTimestamp(b.Newest, s.timestampAfter(r), "after", now)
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

func invalidTimestamp(timestamp, limit int64, side string, now int64) *kafka.Error {
	return kafka.Errorf(kafka.InvalidTimestamp,
		"the timestamp %d is more than %d ms %s the broker's time of %d; send Unix time in ms, or raise the topic's message.timestamp.%[3]s.max.ms",
		timestamp, limit, side, now)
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
