package kafka

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
)

// readable returns a partition and its stream, unless the request has been refused already.
func (s *Session) readable(refusal int16, topic wire.Topic, index int32) (kafkagroup.Partition, *broker.Queue, int16) {
	if refusal != 0 {
		return kafkagroup.Partition{}, nil, refusal
	}
	t, q, e := s.requestedPartition(topic, index, acl.Read)
	if e == errOffsetsTopic {
		return kafkagroup.Partition{Topic: offsetsTopic.Name}, nil, 0
	}
	if e != nil {
		return kafkagroup.Partition{}, nil, e.Code
	}
	return kafkagroup.Partition{Topic: t.Name, Index: index}, q, 0
}

// offsetsPerCall bounds the offsets that the coordinator stores or deletes under its lock.
const offsetsPerCall = 128

// awaitOffsets is for a response that reports offsets, which may not have been written again.
func (s *Session) awaitOffsets() {
	s.conn.AwaitLeadership()
	s.conn.AwaitState()
}

func (s *Session) commitOffsets(r *kmsg.OffsetCommitRequest) {
	result, refusal, items := new(kmsg.OffsetCommitResponse), s.checkGroup(r.Group, acl.Read), 0
	var results []kmsg.OffsetCommitResponseTopicPartition // of the current topic
	var offsets []kafkagroup.Offset
	var codes []*int16 // of offsets
	store := func() {
		for i, code := range s.groups.Commit(r, offsets) {
			*codes[i] = code
		}
		offsets, codes = offsets[:0], codes[:0]
	}
	enter := func(t *kmsg.OffsetCommitRequestTopic) []kmsg.OffsetCommitRequestTopicPartition {
		results = make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
		result.Topics = append(result.Topics, kmsg.OffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: results})
		items += 1 + len(results)
		return t.Partitions
	}
	walkPartitions(s, r.Topics, recordCost, enter, func(t *kmsg.OffsetCommitRequestTopic, p *kmsg.OffsetCommitRequestTopicPartition, i int) {
		partition, q, code := s.readable(refusal, wire.Topic{Name: t.Topic, ID: t.TopicID}, p.Partition)
		results[i].Partition, results[i].ErrorCode = p.Partition, code
		if code != 0 {
			return
		}
		offsets = append(offsets, kafkagroup.Offset{Partition: partition, Stream: q, Next: p.Offset, Metadata: *cmp.Or(p.Metadata, new(""))})
		codes = append(codes, &results[i].ErrorCode)
		if len(offsets) == offsetsPerCall {
			store()
		}
	}, func() {
		store()
		s.respondBuilt(items, result, s.awaitOffsets)
	})
}

func (s *Session) deleteOffsets(r *kmsg.OffsetDeleteRequest) {
	result, items := &kmsg.OffsetDeleteResponse{ErrorCode: s.checkGroup(r.Group, acl.Delete)}, 0
	if result.ErrorCode != 0 {
		s.respond(result)
		return
	}
	var results []kmsg.OffsetDeleteResponseTopicPartition // of the current topic
	var partitions []kafkagroup.Partition
	var codes []*int16 // of partitions
	remove := func() {
		refusal, outcomes := s.groups.DeleteOffsets(r.Group, partitions)
		for i, code := range outcomes {
			*codes[i] = code
		}
		result.ErrorCode = cmp.Or(result.ErrorCode, refusal)
		partitions, codes = partitions[:0], codes[:0]
	}
	enter := func(t *kmsg.OffsetDeleteRequestTopic) []kmsg.OffsetDeleteRequestTopicPartition {
		results = make([]kmsg.OffsetDeleteResponseTopicPartition, len(t.Partitions))
		result.Topics = append(result.Topics, kmsg.OffsetDeleteResponseTopic{Topic: t.Topic, Partitions: results})
		items += 1 + len(results)
		return t.Partitions
	}
	walkPartitions(s, r.Topics, recordCost, enter, func(t *kmsg.OffsetDeleteRequestTopic, p *kmsg.OffsetDeleteRequestTopicPartition, i int) {
		partition, _, code := s.readable(0, wire.Topic{Name: t.Topic}, p.Partition)
		results[i].Partition, results[i].ErrorCode = p.Partition, code
		if code != 0 {
			return
		}
		if len(partitions) == offsetsPerCall {
			remove()
		}
		partitions = append(partitions, partition)
		codes = append(codes, &results[i].ErrorCode)
	}, func() {
		remove()
		if result.ErrorCode != 0 {
			result.Topics = nil
		}
		s.respondBuilt(items, result, s.conn.AwaitState)
	})
}
