package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

func (s *Session) deleteRecords(r *kmsg.DeleteRecordsRequest) {
	result, items := new(kmsg.DeleteRecordsResponse), 0
	var results []kmsg.DeleteRecordsResponseTopicPartition // of the current topic
	enter := func(t *kmsg.DeleteRecordsRequestTopic) []kmsg.DeleteRecordsRequestTopicPartition {
		results = make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
		result.Topics = append(result.Topics, kmsg.DeleteRecordsResponseTopic{Topic: t.Topic, Partitions: results})
		items += 1 + len(results)
		return t.Partitions
	}
	walkPartitions(s, r.Topics, recordCost, enter, func(t *kmsg.DeleteRecordsRequestTopic, p *kmsg.DeleteRecordsRequestTopicPartition, i int) {
		first, e := s.trim(t.Topic, p.Partition, p.Offset)
		results[i].Partition, results[i].LowWatermark = p.Partition, first
		results[i].ErrorCode, _ = e.Fields()
	}, func() { s.respondBuilt(items, result, s.conn.AwaitLeadership) })
}

// trim deletes the records of a partition before an offset, and returns the new first offset or -1.
func (s *Session) trim(topic string, index int32, offset int64) (int64, *wire.Error) {
	q, e := s.partition(topic, index, acl.Delete)
	if e != nil {
		return -1, e
	}
	if !q.Stream().Settings().Deletes { // the records are the current values of a table
		return -1, s.refused(wire.Errorf(wire.PolicyViolation,
			"cannot delete records of the compacted topic '%s'; set cleanup.policy to compact,delete first", topic))
	}
	_, next := q.Stream().Range()
	if offset == latest {
		offset = int64(next)
	}
	if offset < 0 || offset > int64(next) {
		return -1, s.refused(wire.Errorf(wire.OffsetOutOfRange,
			"cannot delete the records before offset %d of topic '%s': partition %d ends at %d", offset, topic, index, next))
	}
	first, refusal := s.conn.TrimStream(q, uint64(offset))
	if refusal != nil {
		return -1, s.refused(wire.Errorf(wire.PolicyViolation, "%v", refusal))
	}
	return int64(first), nil
}
