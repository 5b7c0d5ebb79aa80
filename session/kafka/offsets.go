package kafka

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
)

// readable returns a partition's stream, unless the request has been refused already.
func (s *Session) readable(refusal int16, topic string, index int32) (*broker.Queue, int16) {
	if refusal != 0 {
		return nil, refusal
	}
	q, e := s.partition(topic, index, auth.Read)
	if e != nil {
		return nil, e.Code
	}
	return q, 0
}

func (s *Session) commitOffsets(r *kmsg.OffsetCommitRequest) {
	result, refusal := new(kmsg.OffsetCommitResponse), s.checkGroup(r.Group, auth.Read)
	var offsets []kafkagroup.Offset
	var codes []*int16 // of offsets
	for _, t := range r.Topics {
		results := make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
		for i, p := range t.Partitions {
			q, code := s.readable(refusal, t.Topic, p.Partition)
			results[i].Partition, results[i].ErrorCode = p.Partition, code
			if code == 0 {
				partition := kafkagroup.Partition{Topic: t.Topic, Index: p.Partition}
				offsets = append(offsets, kafkagroup.Offset{Partition: partition, Stream: q, Next: p.Offset, Metadata: *cmp.Or(p.Metadata, new(""))})
				codes = append(codes, &results[i].ErrorCode)
			}
		}
		result.Topics = append(result.Topics, kmsg.OffsetCommitResponseTopic{Topic: t.Topic, Partitions: results})
	}
	for i, code := range s.groups.Commit(r, offsets) {
		*codes[i] = code
	}
	s.conn.AwaitLeadership() // a repeated offset is not written again
	s.respondStored(result)
}

func (s *Session) fetchOffsets(r *kmsg.OffsetFetchRequest) {
	result := &kmsg.OffsetFetchResponse{ErrorCode: s.checkGroup(r.Group, anyRight...)}
	committed := map[kafkagroup.Partition]kafkagroup.Offset{}
	var wanted []kafkagroup.Partition
	for _, o := range s.groups.Offsets(r.Group) {
		// The stream can outlive its topic, and a new topic can have it at another index.
		if t := s.findTopic(o.Topic); t == nil || int(o.Index) >= len(t.Partitions) || t.Partitions[o.Index] != o.Stream {
			continue
		}
		committed[o.Partition] = o
		if r.Topics == nil && result.ErrorCode == 0 && s.mayUse(o.Stream.Name(), anyRight) {
			wanted = append(wanted, o.Partition)
		}
	}
	s.conn.Charge(len(committed))
	for _, t := range r.Topics {
		for _, index := range t.Partitions {
			wanted = append(wanted, kafkagroup.Partition{Topic: t.Topic, Index: index})
		}
	}
	for _, p := range distinct(wanted, itself) {
		found := kmsg.OffsetFetchResponseTopicPartition{Partition: p.Index, Offset: -1, LeaderEpoch: -1, Metadata: new(""), ErrorCode: result.ErrorCode}
		switch o, exists := committed[p]; {
		case !exists || result.ErrorCode != 0:
		case s.mayUse(o.Stream.Name(), anyRight):
			found.Offset, found.Metadata = o.Next, &o.Metadata
		default:
			found.ErrorCode = s.unauthorized(o.Stream.Name(), anyRight).Code
		}
		if n := len(result.Topics); n == 0 || result.Topics[n-1].Topic != p.Topic {
			result.Topics = append(result.Topics, kmsg.OffsetFetchResponseTopic{Topic: p.Topic})
		}
		t := &result.Topics[len(result.Topics)-1]
		t.Partitions = append(t.Partitions, found)
	}
	s.conn.AwaitLeadership()
	s.respondStored(result)
}

func (s *Session) deleteOffsets(r *kmsg.OffsetDeleteRequest) {
	result := &kmsg.OffsetDeleteResponse{ErrorCode: s.checkGroup(r.Group, auth.Configure)}
	if result.ErrorCode != 0 {
		s.respond(result)
		return
	}
	var partitions []kafkagroup.Partition
	var codes []*int16 // of partitions
	for _, t := range r.Topics {
		results := make([]kmsg.OffsetDeleteResponseTopicPartition, len(t.Partitions))
		for i, p := range t.Partitions {
			_, code := s.readable(0, t.Topic, p.Partition)
			results[i].Partition, results[i].ErrorCode = p.Partition, code
			if code == 0 {
				partitions = append(partitions, kafkagroup.Partition{Topic: t.Topic, Index: p.Partition})
				codes = append(codes, &results[i].ErrorCode)
			}
		}
		result.Topics = append(result.Topics, kmsg.OffsetDeleteResponseTopic{Topic: t.Topic, Partitions: results})
	}
	refusal, results := s.groups.DeleteOffsets(r.Group, partitions)
	for i, code := range results {
		*codes[i] = code
	}
	if refusal != 0 {
		result = &kmsg.OffsetDeleteResponse{ErrorCode: refusal}
	}
	s.respondStored(result)
}
