package broker

import (
	"math"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/vfs"
)

// topicSettingsFormat is the first data format with the topic settings that earlier releases would
// ignore, and with partitions that they would not find by their names.
const topicSettingsFormat = 8

// CheckTopicSettings fails while a cluster node would ignore the newer stream arguments.
func (b *Broker) CheckTopicSettings() error { return b.requireFormat(topicSettingsFormat) }

// StreamArgument returns an argument in the form of CreateStream, or "" if the stream lacks it.
func (q *Queue) StreamArgument(key string) string {
	v, found := q.arguments().Get("x-" + key)
	if !found {
		return ""
	}
	return v.String()
}

// StreamPolicyValue returns the value that the stream's policies have for a key, or "".
func (q *Queue) StreamPolicyValue(key string) string {
	v, found := q.settings.Load().Definition.Get(key)
	if !found {
		return ""
	}
	return v.String()
}

// KafkaCodec returns the codec with which a stream stores batches, or -1 for that of the producer.
func (q *Queue) KafkaCodec() int { return policy.BatchRulesOf(q.arguments()).Codec }

// applyBatchRules checks a batch against the topic's settings, and may replace its timestamps.
func (q *Queue) applyBatchRules(b *kafka.Checked, now int64) *kafka.Error {
	r := policy.BatchRulesOf(q.arguments())
	switch {
	case int64(len(b.Batch)) > r.MaxBytes:
		return kafka.Errorf(kafka.MessageTooLarge, "the record batch of %d bytes exceeds the topic's max.message.bytes of %d", len(b.Batch), r.MaxBytes)
	case b.Compressed() && int64(b.LargestRecord()) > r.MaxDecompressed:
		return kafka.Errorf(kafka.InvalidRecord, "a record of %d bytes exceeds the topic's max.decompressed.message.bytes of %d", b.LargestRecord(), r.MaxDecompressed)
	case r.AppendTime:
		b.Stamp(now)
		b.AppendTime = now
	case b.Oldest < now-r.Before:
		return invalidTimestamp(b.Oldest, r.Before, "before", now)
	case b.Newest > now && b.Newest-now > q.timestampAfter(&r):
		return invalidTimestamp(b.Newest, q.timestampAfter(&r), "after", now)
	}
	return nil
}

// timestampAfter has no default limit during a rolling upgrade, because no topic could raise it.
func (q *Queue) timestampAfter(r *policy.BatchRules) int64 {
	switch {
	case r.After >= 0:
		return r.After
	case !q.b.storesTopicSettings():
		return math.MaxInt64
	}
	return policy.DefaultTimestampAfter
}

func (b *Broker) storesTopicSettings() bool {
	return vfs.ReadableFormat(b.opt.FS) >= topicSettingsFormat
}

func invalidTimestamp(timestamp, limit int64, side string, now int64) *kafka.Error {
	return kafka.Errorf(kafka.InvalidTimestamp,
		"the timestamp %d is more than %d ms %s the broker's time of %d; send Unix time in ms, or raise the topic's message.timestamp.%[3]s.max.ms",
		timestamp, limit, side, now)
}
