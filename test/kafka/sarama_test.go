package kafka

import (
	"context"
	"fmt"

	"github.com/IBM/sarama"
	"github.com/rcrowley/go-metrics"

	"github.com/firemq/firemq/internal/must"
)

// Sarama's meters would start a goroutine that never ends.
func init() { metrics.UseNilMetrics = true }

// saramaHandler marks every message as consumed and passes it on.
type saramaHandler chan *sarama.ConsumerMessage

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h saramaHandler) ConsumeClaim(s sarama.ConsumerGroupSession, c sarama.ConsumerGroupClaim) error {
	for m := range c.Messages() {
		s.MarkMessage(m, "")
		select {
		case h <- m:
		case <-s.Context().Done():
		}
	}
	return nil
}

func saramaClient(s *scene) {
	admin := must.Get(sarama.NewClusterAdmin([]string{s.addr}, sarama.NewConfig()))(s)
	defer admin.Close()
	must.Succeed(s, admin.CreateTopic(s.name, &sarama.TopicDetail{NumPartitions: 2, ReplicationFactor: 1}, false))
	s.awaitEnds(0, 0)
	must.Succeed(s, admin.CreatePartitions(s.name, 3, nil, false))
	s.awaitEnds(0, 0, 0)
	must.Succeed(s, admin.AlterConfig(sarama.TopicResource, s.name, configMap("retention.ms=3600000"), false))
	s.awaitConfigs("retention.ms=3600000")
	listed := must.Get(admin.ListTopics())(s)[s.name]
	s.equal("listed partitions", listed.NumPartitions, 3)
	s.equal("retention.ms is listed as changed", listed.ConfigEntries["retention.ms"] != nil, true)

	partition, count := saramaProduce(s)
	saramaConsume(s, count)
	offsets := must.Get(admin.ListConsumerGroupOffsets(s.name, nil))(s)
	s.equal("committed offsets", s.committed(s.name), map[int32]int{partition: count})
	s.equal("topics with offsets", len(offsets.Blocks), 1)
	s.equal("protocol type", must.Get(admin.ListConsumerGroups())(s)[s.name], "consumer")
	s.equal("state", must.Get(admin.DescribeConsumerGroups([]string{s.name}))(s)[0].State, "Empty")
	must.Succeed(s, admin.DeleteConsumerGroup(s.name))
	must.Succeed(s, admin.DeleteTopic(s.name))
}

// saramaProduce sends one record with each configuration. The key selects one partition for all.
func saramaProduce(s *scene) (partition int32, count int) {
	changes := []func(*sarama.Config){
		func(*sarama.Config) {},
		func(c *sarama.Config) { c.Producer.Compression = sarama.CompressionGZIP },
		func(c *sarama.Config) { c.Producer.Compression = sarama.CompressionSnappy },
		func(c *sarama.Config) { c.Producer.Compression = sarama.CompressionLZ4 },
		func(c *sarama.Config) { c.Producer.Compression = sarama.CompressionZSTD },
		func(c *sarama.Config) {
			c.Producer.Idempotent = true
			c.Producer.RequiredAcks = sarama.WaitForAll
			c.Net.MaxOpenRequests = 1
		},
	}
	for i, change := range changes {
		config := sarama.NewConfig()
		config.Producer.Return.Successes = true
		change(config)
		producer := must.Get(sarama.NewSyncProducer([]string{s.addr}, config))(s)
		m := &sarama.ProducerMessage{
			Topic: s.name, Key: sarama.StringEncoder("key"), Value: sarama.StringEncoder(compressible(i)),
			Headers: []sarama.RecordHeader{{Key: []byte("h"), Value: []byte("v")}},
		}
		must.Succeed(s, producer.SendMessages([]*sarama.ProducerMessage{m}))
		must.Succeed(s, producer.Close())
		s.equal("offset", m.Offset, i)
		partition = m.Partition
	}
	return partition, len(changes)
}

func saramaConsume(s *scene, count int) {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group := must.Get(sarama.NewConsumerGroup([]string{s.addr}, s.name, config))(s)
	defer group.Close()
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	messages := make(saramaHandler)
	done := make(chan error, 1)
	go func() { done <- group.Consume(ctx, []string{s.name}, messages) }()
	for i := range count {
		select {
		case m := <-messages:
			s.equal("message", fmt.Sprintf("%d %s %s", m.Offset, m.Key, m.Value),
				fmt.Sprintf("%d key %s", i, compressible(i)))
			s.equal("header", fmt.Sprintf("%s", *m.Headers[0]), "{h v}")
		case err := <-done:
			s.Fatalf("the session ended after %d messages: %v", i, err)
		}
	}
	cancel()
	must.Succeed(s, receive(s, "the end of the session", done))
}
