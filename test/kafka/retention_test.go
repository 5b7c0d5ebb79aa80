package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func setPolicy(t *testing.T, n *brokertest.Broker, definition string) {
	n.API.Call(t, "PUT", "/api/policies/%2F/defaults", `{"pattern": "", "apply-to": "streams", "definition": `+definition+`}`)
}

func (s *scene) start(partition int32) int64 {
	return must.Get(s.admin.ListStartOffsets(s.ctx, s.name))(s)[s.name][partition].Offset
}

// defaultRetention needs a broker whose defaults keep records for one second, and up to 1,000 bytes.
func defaultRetention(s *scene) {
	limits := []string{"-1", "31536000000", "9223372036854775807"}
	for _, limit := range limits {
		topic := s.named(limit)
		topic.create(1, "segment.bytes=1048576", "retention.ms="+limit)
		must.Succeed(s, topic.alter(set("retention.bytes", limit)))
		topic.awaitConfigs("segment.bytes=1048576", "retention.ms="+limit, "retention.bytes="+limit)
		topic.produce(0, strings.Repeat(strings.Repeat("x", 100_000)+" ", 30), kgo.ProducerBatchCompression(kgo.NoCompression()))
	}
	s.create(1)
	s.awaitConfigs("retention.ms=1000", "retention.bytes=1000")
	s.produce(0, "a")
	s.await("start offset of a quiet topic without settings", 1, func() any { return s.start(0) })
	described := call[*kmsg.DescribeConfigsResponse](s.dial(), &kmsg.DescribeConfigsRequest{IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: s.named("-1").name, ConfigNames: []string{"retention.ms"},
	}}})
	s.equal("default behind a topic's own value", *described.Resources[0].Configs[0].ConfigSynonyms[1].Value, 1000)
	for _, limit := range limits {
		s.equal("start offset with the limits "+limit, s.named(limit).start(0), 0)
	}
}

func TestPolicyIsOnlyADefault(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	setPolicy(t, n, `{"max-age": "1s", "retention-ms": 1000, "max-length-bytes": 1000, "stream-max-segment-size-bytes": 1000}`)
	defaultRetention(newScene(t, n.Addr("kafka"), "events"))
}

func TestInteropApacheKafkaDefaults(t *testing.T) {
	k := brokertest.StartKafka(t, quickJVM, "log.cleaner.enable=false", "log.retention.ms=1000", "log.retention.bytes=1000",
		"log.retention.check.interval.ms=500", "log.initial.task.delay.ms=0")
	defaultRetention(newScene(t, k.Addr, "events"))
}

func TestPartitionAddressIsNotAKey(t *testing.T) {
	t.Parallel()
	checkPartitionAddress(t, "")
}

func TestSuperStreamKeysAreShownButNotCompacted(t *testing.T) {
	t.Parallel()
	checkPartitionAddress(t, "0", "--kafka-super-stream-keys")
}

func checkPartitionAddress(t *testing.T, key string, flags ...string) {
	n := startFireMQ(t, flags...)
	s := newScene(t, n.Addr("kafka"), "table")
	s.create(2, "cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0")
	ch := s.channel(n.AMQPURL)
	must.Succeed(t, ch.ExchangeBind(s.name, "", "amq.fanout", false, nil))
	must.Succeed(t, ch.QueueBind("table-0", "0", "amq.direct", false, nil))
	for _, exchange := range slices.Repeat([]string{s.name, "amq.fanout", "amq.direct"}, 2) {
		must.Succeed(t, ch.Publish(exchange, "0", false, false, amqp.Publishing{Body: []byte(exchange)}))
	}
	newScene(t, s.addr, "table-0").awaitCompacted(n.API, 5, 6)
	var got []string
	for _, r := range s.read(0, 0, 5) {
		got = append(got, string(r.Value)+":"+string(r.Key))
	}
	s.equal("exchanges and keys", got, fmt.Sprintf("[table:%[1]s amq.fanout:%[1]s table:%[1]s amq.fanout:%[1]s amq.direct:0]", key))
	must.Succeed(t, ch.ExchangeDelete(s.name, false, false))
	s.equal("the key is null without the exchange", s.read(0, 0, 1)[0].Key == nil, key == "")
}

func TestInternalTopicsAreReserved(t *testing.T) {
	t.Parallel()
	s := newScene(t, startFireMQ(t).Addr("kafka"), "__share_group_state")
	request := &kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &s.name}}}
	s.wantCode("Metadata", call[*kmsg.MetadataResponse](s.dial(), request).Topics[0].ErrorCode, kerr.InvalidTopicException)
	_, err := s.admin.CreateTopic(s.ctx, 1, -1, nil, "__transaction_state")
	s.wantError("CreateTopics", err, kerr.InvalidTopicException)
}
