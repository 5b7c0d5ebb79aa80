package kafka

import (
	"fmt"
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/dataformat"
)

func pageRequest(limit int32, names ...string) *kmsg.DescribeTopicPartitionsRequest {
	r := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: limit}
	for _, name := range names {
		r.Topics = append(r.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	return r
}

// pages follows the cursors, and returns each topic as "name:error code:partitions".
func (c *client) pages(r *kmsg.DescribeTopicPartitionsRequest) (pages [][]string) {
	for {
		response := c.call(r).(*kmsg.DescribeTopicPartitionsResponse)
		var page []string
		for _, t := range response.Topics {
			page = append(page, fmt.Sprintf("%s:%d:%d", *t.Topic, t.ErrorCode, len(t.Partitions)))
		}
		pages = append(pages, page)
		next := response.NextCursor
		if next == nil {
			return pages
		}
		r.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: next.Topic, Partition: next.Partition}
	}
}

func TestPagesShowWhatMetadataShows(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(3)
		c.call(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("A")}, {Topic: new("z")}}})
		s.equal("all topics", c.pages(pageRequest(2)), "[[A:0:1 t:0:1] [wide:0:2] [wide:0:1 z:0:1]]")

		past := pageRequest(1)
		past.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: "A", Partition: math.MaxInt32}
		s.equal("after the last partition", c.pages(past)[:2], "[[A:0:0 t:0:1] [wide:0:1]]")

		s.broker.Users().SetPermissions(auth.Permission{User: "guest", VHost: "/", Read: "^(t|z)$"})
		s.equal("visible topics, which are also the only cursors", c.pages(pageRequest(1)), "[[t:0:1] [z:0:1]]")
		s.equal("hidden and missing topics", c.pages(pageRequest(1, "wide", "t", "x")), "[[t:0:1 wide:29:0 x:29:0]]")
		hidden := c.call(pageRequest(1, "wide")).(*kmsg.DescribeTopicPartitionsResponse).Topics[0]
		s.equal("ID and operations of a hidden topic", []any{hidden.TopicID, hidden.AuthorizedOperations}, []any{[16]byte{}, math.MinInt32})
	})
}

func TestPagesHaveTheOffsetsTopicInItsPlace(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		c.call(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("A")}}})
		read := fetchFrom(0, 0)
		read.Topics[0].Topic = offsetsTopic.Name
		c.call(read)
		s.equal("all topics", c.pages(pageRequest(1)), "[[A:0:1] [__consumer_offsets:0:1] [t:0:1]]")
		s.equal("internal", c.call(pageRequest(1, offsetsTopic.Name)).(*kmsg.DescribeTopicPartitionsResponse).Topics[0].IsInternal, true)
	})
}

func TestBrokerLimitsThePage(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(broker.MaxPartitions)
		c.call(&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 1000}}})
		s.equal("pages", c.pages(pageRequest(math.MaxInt32)), "[[t:0:1000 wide:0:1000] [wide:0:24]]")
	})
}

func TestOfflinePartitionHasNoLeader(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(2)
		admin, _ := s.broker.Administer("/")
		defer admin.Close()
		admin.DeleteQueue("wide-1", false, false)
		p := c.call(pageRequest(2, "wide")).(*kmsg.DescribeTopicPartitionsResponse).Topics[0].Partitions[1]
		s.equal("code, leader, in-sync and offline replicas", []any{p.ErrorCode, p.LeaderID, p.ISR, p.OfflineReplicas}, "[0 -1 [] [1]]")
	})
}

// A higher epoch would make clients distrust the features that an earlier leader reports.
func TestPagesNeedNoNewClusterVersion(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		for _, format := range []int64{dataformat.Kafka4, dataformat.Kafka44} {
			s.format.Store(format)
			r := c.call(&kmsg.ApiVersionsRequest{Version: 3}).(*kmsg.ApiVersionsResponse)
			advertised := kmsg.Key(r.ApiKeys[len(r.ApiKeys)-1].ApiKey) == kmsg.DescribeTopicPartitions
			s.equal("advertised, and epoch of the features", []any{advertised, r.FinalizedFeaturesEpoch}, []any{format == dataformat.Kafka44, format})
		}
	})
}
