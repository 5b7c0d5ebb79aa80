package kafka

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOffsetsTopicInAFetchSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, "/journal")
		c := s.createWide(2)
		opening := c.request(at{1: 0})
		opening.Topics = append(opening.Topics, kmsg.FetchRequestTopic{
			Topic: offsetsTopic.Name, Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: s.broker.Now() * 1000, PartitionMaxBytes: 1 << 20}},
		})
		c.id = c.call(opening).(*kmsg.FetchResponse).SessionID
		c.epoch++
		s.equal("without changes", c.fetch(nil), "")
		c.produceTo(1, one(0))
		s.equal("a record of the other topic", c.fetch(nil), "1:1")

		poll := c.request(at{1: 1})
		poll.MaxWaitMillis = 60_000
		c.send(poll)
		c.epoch++
		s.disk.Shut()
		s.dial().send(commit())
		c.wait(0)
		s.equal("responses before the commit is durable", len(c.responses()), 0)
		s.disk.Open()
		c.wait(time.Second)
		s.equal("responses afterwards", len(c.responses()), 1)
		s.equal("the offset has not moved", c.fetch(nil), "0:1")
	})
}
