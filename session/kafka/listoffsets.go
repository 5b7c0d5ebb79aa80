package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// The special timestamps of ListOffsets.
const (
	latest           = -1
	earliest         = -2
	highestTimestamp = -3
)

// timeSearch is a partition whose offset has to be found on disk.
type timeSearch struct {
	timestamp int64
	result    *kmsg.ListOffsetsResponseTopicPartition
}

func (s *Session) listOffsets(r *kmsg.ListOffsetsRequest) {
	result := new(kmsg.ListOffsetsResponse)
	searches := map[*broker.Queue]timeSearch{}
	for _, t := range r.Topics {
		results := make([]kmsg.ListOffsetsResponseTopicPartition, len(t.Partitions))
		for i, p := range t.Partitions {
			found := &results[i]
			found.Default()
			found.Partition = p.Partition
			q, e := s.partition(t.Topic, p.Partition, auth.Read, auth.Write, auth.Configure)
			if e != nil {
				found.ErrorCode = e.Code
				continue
			}
			switch first, next := q.StreamRange(); {
			case p.Timestamp == latest:
				found.Offset = int64(next)
			case p.Timestamp == earliest:
				found.Offset = int64(first)
			case p.Timestamp < highestTimestamp:
				found.ErrorCode = wire.UnsupportedVersion
			case searches[q].result != nil: // Kafka also refuses a repeated partition
				found.ErrorCode = wire.InvalidRequest
			default:
				searches[q] = timeSearch{p.Timestamp, found}
			}
		}
		result.Topics = append(result.Topics, kmsg.ListOffsetsResponseTopic{Topic: t.Topic, Partitions: results})
	}
	s.conn.AwaitLeadership()
	if len(searches) == 0 {
		s.respond(result)
		return
	}
	end := s.wait()
	s.conn.ReadStreams(func() {
		for q, search := range searches {
			var err error
			found := search.result
			found.Offset, found.Timestamp, err = q.FindRecord(search.timestamp, search.timestamp == highestTimestamp, s.quit)
			if err != nil {
				found.ErrorCode = wire.StorageError
			}
		}
		end(func() { s.respond(result) })
	})
}
