package kafka

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker/auth"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
)

// turns counts the turns after the first that a request takes. Another request follows it.
func (c *client) turns(r kmsg.Request) (n int) {
	var format kmsg.RequestFormatter
	input := append(format.AppendRequest(nil, r, 0), format.AppendRequest(nil, &kmsg.HeartbeatRequest{}, 1)...)
	c.session.OnData(input)
	clear(input) // the transport reuses its buffer
	for synctest.Wait(); c.Tasks() > 0; synctest.Wait() {
		c.Step()
		n++
	}
	c.s.equal(fmt.Sprintf("responses to %T and the next request", r), c.answered(), "[0 1]")
	return n
}

func TestLargeRequestsTakeSeveralTurns(t *testing.T) {
	const items, minTurns = 40_000, 4
	names, indexes := make([]string, items), make([]int32, items)
	var metadata kmsg.MetadataRequest
	var fetched []kmsg.FetchRequestTopicPartition
	for i := range names {
		names[i], indexes[i] = fmt.Sprint("n", i), int32(i)
		metadata.Topics = append(metadata.Topics, kmsg.MetadataRequestTopic{Topic: &names[i]})
		fetched = append(fetched, kmsg.FetchRequestTopicPartition{Partition: int32(i)})
	}
	metadata.Version = 4
	var created []kmsg.CreateTopicsRequestTopic
	for _, name := range names[:minTurns+1] {
		created = append(created, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 256, ReplicationFactor: -1})
	}
	play(t, func(s *scene) {
		c := s.dial()
		c.call(&kmsg.MetadataRequest{})
		for _, r := range []kmsg.Request{
			&metadata,
			pageRequest(1, names...),
			&kmsg.FetchRequest{Version: 4, Topics: []kmsg.FetchRequestTopic{{Topic: "t", Partitions: fetched}}},
			&kmsg.ListOffsetsRequest{Version: 1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: make([]kmsg.ListOffsetsRequestTopicPartition, items)}}},
			&kmsg.OffsetCommitRequest{Version: 2, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 4000)}}},
			&kmsg.OffsetFetchRequest{Version: 1, Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: indexes}}},
			&kmsg.OffsetDeleteRequest{Group: "g", Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: "t", Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 4000)}}},
			&kmsg.DescribeGroupsRequest{Groups: names},
			&kmsg.DeleteGroupsRequest{Groups: names},
			&kmsg.CreateTopicsRequest{Topics: created},
			&kmsg.DeleteTopicsRequest{TopicNames: names[:len(created)]},
		} {
			if n := c.turns(r); n < minTurns {
				t.Errorf("%T took %d turns", r, n)
			}
		}
	})
}

func TestProduceToManyPartitionsKeepsItsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, "/journal")
		c := s.dial()
		c.call(&kmsg.MetadataRequest{})
		batches := make([][]byte, 4*batchesPerTurn+1)
		for i := range batches {
			batches[i] = kafkatest.Sequenced(1, 0, int32(i), kafkatest.Values("v")...)
		}
		for i, p := range c.call(produce(batches...)).(*kmsg.ProduceResponse).Topics[0].Partitions {
			if p.ErrorCode != 0 || p.BaseOffset != int64(i) {
				t.Fatalf("batch %d has the offset %d and the error %d", i, p.BaseOffset, p.ErrorCode)
			}
		}
		if n := c.turns(produce(batches...)); n < 4 {
			t.Errorf("the request took %d turns", n)
		}
	})
}

func TestBackgroundTopicChangesActForTheClient(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(2)
		setting := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "wide"}
		grown := kmsg.CreatePartitionsRequestTopic{Topic: "wide", Count: 3}
		codes := func(configure string) []int16 {
			s.broker.Users().SetPermissions(auth.Permission{User: "guest", VHost: "/", Configure: configure, Write: ".*", Read: ".*"})
			created := c.call(&kmsg.MetadataRequest{Version: 1, Topics: []kmsg.MetadataRequestTopic{{Topic: new("auto")}}})
			altered := c.call(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{setting}})
			added := c.call(&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{grown}})
			deleted := c.call(&kmsg.DeleteTopicsRequest{TopicNames: []string{"wide"}})
			return []int16{
				created.(*kmsg.MetadataResponse).Topics[0].ErrorCode, altered.(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode,
				added.(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode, deleted.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode,
			}
		}
		const refused = wire.TopicAuthorizationFailed
		s.equal("with permission on the streams", codes("^(wide|auto)-"), []int{refused, refused, refused, refused})
		s.equal("with permission on the topics", codes("^(wide|auto)$"), "[0 0 0 0]")
		// The alteration, the exchange and three streams.
		s.equal("audit lines", strings.Count(s.audit.String(), "user=guest peer=127.0.0.1"), 5)
	})
}
