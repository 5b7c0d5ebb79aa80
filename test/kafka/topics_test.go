package kafka

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
)

func (s *scene) describe() kadm.TopicDetail {
	return must.Get(s.admin.Metadata(s.ctx, s.name))(s).Topics[s.name]
}

func topicLifecycle(s *scene) {
	for _, partitions := range []int{1, 3} {
		s := s.named(fmt.Sprint(partitions))
		must.Succeed(s, must.Get(s.admin.ValidateCreateTopics(s.ctx, 1, -1, nil, s.name))(s).Error())
		s.create(partitions)
		s.produce(0, "a b")

		metadata := must.Get(s.admin.Metadata(s.ctx))(s)
		topic := metadata.Topics[s.name]
		s.equal("partitions in the list of all topics", len(topic.Partitions), partitions)
		s.equal("a partition is listed as a topic", metadata.Topics.Has(s.name+"-0"), false)
		for _, p := range topic.Partitions {
			s.equal("the leader is a broker", slices.Contains(metadata.Brokers.NodeIDs(), p.Leader), true)
			s.equal("the leader is in sync", slices.Contains(p.ISR, p.Leader), true)
		}

		s.commit(2)
		must.Get(s.admin.DeleteTopic(s.ctx, s.name))(s)
		s.await("deleted topic", kerr.UnknownTopicOrPartition, func() any { return s.describe().Err })
		s.await("offsets in a deleted topic", "map[]", func() any { return s.committed(s.name) })
		s.create(partitions)
		s.equal("a new topic reuses the ID", s.describe().ID == topic.ID, false)
	}
}

// awaitConfigs waits for settings of the form "name=value".
func (s *scene) awaitConfigs(settings ...string) {
	s.Helper()
	s.await("configs of "+s.name, settings, func() any {
		described := must.Get(must.Get(s.admin.DescribeTopicConfigs(s.ctx, s.name))(s).On(s.name, nil))(s)
		all := map[string]string{}
		for _, c := range described.Configs {
			all[c.Key] = c.MaybeValue()
		}
		var got []string
		for _, setting := range settings {
			name, _, _ := strings.Cut(setting, "=")
			got = append(got, name+"="+all[name])
		}
		return got
	})
}

func set(name, value string) kadm.AlterConfig {
	return kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: &value}
}

func (s *scene) alter(changes ...kadm.AlterConfig) error {
	return must.Get(s.admin.AlterTopicConfigs(s.ctx, changes, s.name))(s)[0].Err
}

func topicConfigs(s *scene) {
	for _, partitions := range []int{1, 2} {
		s := s.named(fmt.Sprint(partitions))
		s.create(partitions, "retention.ms=3600000", "segment.bytes=2097152")
		s.awaitConfigs("retention.ms=3600000", "segment.bytes=2097152", "retention.bytes=-1",
			"cleanup.policy=delete")

		dryRun := []kadm.AlterConfig{set("segment.bytes", "8388608")}
		must.Succeed(s, must.Get(s.admin.ValidateAlterTopicConfigs(s.ctx, dryRun, s.name))(s)[0].Err)
		must.Succeed(s, s.alter(set("retention.bytes", "50000000"), set("retention.ms", "7200000")))
		s.awaitConfigs("retention.ms=7200000", "segment.bytes=2097152", "retention.bytes=50000000")

		must.Succeed(s, s.alter(kadm.AlterConfig{Op: kadm.DeleteConfig, Name: "retention.bytes"},
			set("retention.ms", "-1"), set("segment.bytes", "4194304")))
		s.awaitConfigs("retention.ms=-1", "segment.bytes=4194304", "retention.bytes=-1")

		must.Succeed(s, s.alter(set("max.message.bytes", "200")))
		s.await("error of a large batch", kerr.MessageTooLarge, func() any {
			return kerr.ErrorForCode(s.dial().produce(produceRequest(s.name, 0, encode(newBatch(compressible(0))))).ErrorCode)
		})
		s.produce(0, "small")
	}
}

func retention(s *scene) {
	const count = 8
	for name, value := range map[string]string{"retention.bytes": "1048576", "retention.ms": "1000"} {
		s := s.named(name)
		s.create(1, "segment.bytes=1048576")
		producer := s.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
		for range count {
			value := make([]byte, 600_000)
			rand.Read(value)
			must.Succeed(s, producer.ProduceSync(s.ctx, kgo.SliceRecord(value)).FirstErr())
		}
		must.Succeed(s, s.alter(set(name, value)))
		s.await("the start offset advances", true, func() any {
			return must.Get(s.admin.ListStartOffsets(s.ctx, s.name))(s)[s.name][0].Offset > 0
		})
		removed := s.dial().fetch(fetchRequest(s.name, 0, 0))
		s.wantCode("fetch of a removed offset", removed.ErrorCode, kerr.OffsetOutOfRange)
		s.awaitEnds(count)
	}
}

// In FireMQ, a topic with one partition changes from a stream to a super stream.
func addPartitions(s *scene) {
	for _, partitions := range []int{1, 2} {
		s := s.named(fmt.Sprint(partitions))
		s.create(partitions, "retention.ms=3600000")
		s.produce(0, "a b")
		s.commit(1)
		must.Succeed(s, must.Get(s.admin.UpdatePartitions(s.ctx, 3, s.name))(s).Error())
		s.awaitEnds(2, 0, 0)
		s.produce(0, "c")
		s.produce(2, "d")
		s.equal("old partition", values(s.read(0, 0, 3)), "a b c")
		s.equal("new partition", values(s.read(2, 0, 1)), "d")
		s.equal("committed offsets", s.committed(s.name), "map[0:1]")
		s.awaitConfigs("retention.ms=3600000")
	}
}

// FireMQ's usual names for the streams of these topics overlap.
func topicNames(s *scene) {
	topic := func(name string) *scene {
		other := *s
		other.name = name
		return &other
	}
	orders, logs := topic("names.orders"), topic("names.logs")
	orders.create(2)
	topic("names.orders-1").create(1)
	topic("names.orders-2").create(1)
	topic("names.logs-0").create(1)
	logs.create(2)
	topic("amq.topic").create(2)
	must.Succeed(s, must.Get(s.admin.UpdatePartitions(s.ctx, 3, orders.name))(s).Error())
	orders.awaitEnds(0, 0, 0)
	topic("names.orders-0").produce(0, "auto", kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(-1))
	orders.produce(1, "a b")
	logs.produce(0, "c")
	topic("amq.topic").produce(1, "d")
	topic("names.orders-1").awaitEnds(0)
	topic("names.logs-0").awaitEnds(0)
	orders.awaitEnds(0, 2, 0)

	must.Get(s.admin.DeleteTopics(s.ctx, orders.name, "names.logs-0"))(s)
	s.await("deleted topic", kerr.UnknownTopicOrPartition, func() any { return orders.describe().Err })
	topic("names.orders-0").awaitEnds(1)
	topic("names.orders-2").awaitEnds(0)
	logs.awaitEnds(1, 0)
}

func autoCreate(s *scene) {
	s.wantError("metadata without creation", s.describe().Err, kerr.UnknownTopicOrPartition)
	s.produce(0, "a", kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(-1))
	s.awaitEnds(1)
}
