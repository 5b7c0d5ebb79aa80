package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

// ownConfigs returns the settings that the topic does not inherit, sorted.
func (s *scene) ownConfigs() any {
	own := []string{}
	for _, c := range must.Get(s.admin.DescribeTopicConfigs(s.ctx, s.name))(s)[0].Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			own = append(own, c.Key+"="+c.MaybeValue())
		}
	}
	slices.Sort(own)
	return own
}

// everySetting has each topic setting of Kafka 4.1.
var everySetting = strings.Fields(`
	cleanup.policy=compact,delete compression.gzip.level=5 compression.lz4.level=3 compression.type=gzip
	compression.zstd.level=-5 delete.retention.ms=1000 file.delete.delay.ms=0 flush.messages=100 flush.ms=5
	follower.replication.throttled.replicas=* index.interval.bytes=8192 leader.replication.throttled.replicas=0:1,1:1
	local.retention.bytes=-2 local.retention.ms=1000 max.compaction.lag.ms=60000 max.message.bytes=500000
	message.timestamp.after.max.ms=9223372036854775807 message.timestamp.before.max.ms=5000
	message.timestamp.type=LogAppendTime min.cleanable.dirty.ratio=0.01 min.compaction.lag.ms=5 min.insync.replicas=1
	preallocate=false remote.log.copy.disable=false remote.log.delete.on.disable=false remote.storage.enable=false
	retention.bytes=-1 retention.ms=-1 segment.bytes=52428800 segment.index.bytes=1024 segment.jitter.ms=10
	segment.ms=604800000 unclean.leader.election.enable=false`)

func allSettings(s *scene) {
	s.create(1, everySetting...)
	s.await("settings", everySetting, s.ownConfigs)
	must.Succeed(s, must.Get(s.admin.UpdatePartitions(s.ctx, 2, s.name))(s).Error())
	s.awaitEnds(0, 0)
	s.equal("settings with more partitions", s.ownConfigs(), everySetting)

	replacement := []kadm.AlterConfig{set("preallocate", " TRUE "), set("flush.ms", "+07")}
	must.Succeed(s, must.Get(s.admin.AlterTopicConfigsState(s.ctx, replacement, s.name))(s)[0].Err)
	s.await("replaced settings", "[flush.ms=7 preallocate=true]", s.ownConfigs)

	broker := must.Get(s.admin.BrokerMetadata(s.ctx))(s).Brokers[0].NodeID
	var inherited []string
	for _, c := range must.Get(s.admin.DescribeBrokerConfigs(s.ctx, broker))(s)[0].Configs {
		inherited = append(inherited, c.Key, c.Key+"="+c.MaybeValue())
	}
	for want := range strings.FieldsSeq(`log.cleanup.policy=delete log.retention.ms log.retention.bytes=-1 log.segment.bytes
		log.message.timestamp.type=CreateTime default.replication.factor=1 min.insync.replicas=1 num.partitions=1`) {
		s.equal("the broker reports "+want, slices.Contains(inherited, want), true)
	}
}

// The broker keeps the exact value, and empties the partition.
func exactRetention(s *scene) {
	s.create(1, "retention.ms=500")
	s.awaitConfigs("retention.ms=500", "segment.ms=604800000")
	s.produce(0, "a b")
	s.await("start offset", 2, func() any {
		return must.Get(s.admin.ListStartOffsets(s.ctx, s.name))(s)[s.name][0].Offset
	})
}

// The second partition shows that retention has run.
func futureTimestamps(s *scene) {
	s.create(2, "retention.ms=500")
	s.wantCode("Produce", s.dial().produceAt(s.name, time.Now().Add(30*time.Minute).UnixMilli()).ErrorCode, nil)
	s.produce(1, "a")
	s.await("start offset of the current record", 1, func() any { return s.start(1) })
	s.equal("start offset of the future records", s.start(0), 0)
}

func invalidSettings(s *scene) {
	s.create(1)
	for setting := range strings.FieldsSeq(`
		cleanup.policy=keep compression.type=GZIP compression.gzip.level=0 compression.lz4.level=18 delete.retention.ms=-1
		flush.messages=0 index.interval.bytes=2147483648 leader.replication.throttled.replicas=0 local.retention.ms=-3
		leader.replication.throttled.replicas=*,0:1 max.compaction.lag.ms=0 message.timestamp.type=Now
		message.timestamp.after.max.ms=-1 min.cleanable.dirty.ratio=1.5 min.insync.replicas=0 preallocate=yes
		remote.storage.enable=true retention.ms=-2 retention.ms= segment.index.bytes=3 segment.ms=0 message.format.version=3.0`) {
		name, value, _ := strings.Cut(setting, "=")
		s.wantError("alter "+setting, s.alter(set("flush.ms", "1"), set(name, value)), kerr.InvalidConfig)
		_, err := s.admin.CreateTopic(s.ctx, 1, -1, configMap(setting), s.name+".new")
		s.wantError("create with "+setting, err, kerr.InvalidConfig)
	}
	s.wantError("contradictory lags", s.alter(set("min.compaction.lag.ms", "2"), set("max.compaction.lag.ms", "1")), kerr.InvalidConfig)
	s.wantError("one setting twice", s.alter(set("flush.ms", "1"), set("flush.ms", "2")), kerr.InvalidRequest)
	s.wantError("append to a number", s.alter(change(kadm.AppendConfig, "flush.ms", "1")), kerr.InvalidConfig)
	s.wantError("delete an unknown setting", s.alter(kadm.AlterConfig{Op: kadm.DeleteConfig, Name: "colour"}), nil)
	s.equal("settings after refused changes", s.ownConfigs(), "[]")
}

func change(op kadm.IncrementalOp, name, value string) kadm.AlterConfig {
	return kadm.AlterConfig{Op: op, Name: name, Value: &value}
}

func listSettings(s *scene) {
	const replicas = "leader.replication.throttled.replicas"
	s.create(1)
	for _, step := range []struct {
		op                kadm.IncrementalOp
		name, value, want string
	}{
		{kadm.AppendConfig, replicas, "0:1", "0:1"},
		{kadm.AppendConfig, replicas, "1:1,0:1,2:1", "0:1,1:1,2:1"},
		{kadm.SubtractConfig, replicas, "1:1,9:9", "0:1,2:1"},
		{kadm.AppendConfig, "cleanup.policy", "delete", "delete"},
		{kadm.AppendConfig, "cleanup.policy", "compact", "delete,compact"},
		{kadm.SubtractConfig, "cleanup.policy", "delete", "compact"},
	} {
		must.Succeed(s, s.alter(change(step.op, step.name, step.value)))
		s.awaitConfigs(step.name + "=" + step.want)
	}
	s.awaitConfigs("segment.ms=604800000")
	s.await("error of a record without a key", kerr.InvalidRecord, func() any {
		return kerr.ErrorForCode(s.dial().produceAt(s.name, -1).ErrorCode)
	})
}

// Kafka 4.1 never responds to such a request for AlterConfigs, so the test omits that API.
func repeatedTopics(s *scene) {
	s.create(1)
	c, fresh := s.dial(), s.named("new")
	create := kmsg.CreateTopicsRequestTopic{Topic: fresh.name, NumPartitions: 1, ReplicationFactor: -1}
	grow := kmsg.CreatePartitionsRequestTopic{Topic: s.name, Count: 2}
	alter := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: s.name}
	const wait = 60_000
	for name, code := range map[string]int16{
		"create": call[*kmsg.CreateTopicsResponse](c, &kmsg.CreateTopicsRequest{Topics: twice(create), TimeoutMillis: wait}).Topics[0].ErrorCode,
		"grow":   call[*kmsg.CreatePartitionsResponse](c, &kmsg.CreatePartitionsRequest{Topics: twice(grow), TimeoutMillis: wait}).Topics[0].ErrorCode,
		"delete": call[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{TopicNames: twice(s.name), TimeoutMillis: wait}).Topics[0].ErrorCode,
		"alter":  call[*kmsg.IncrementalAlterConfigsResponse](c, &kmsg.IncrementalAlterConfigsRequest{Resources: twice(alter)}).Resources[0].ErrorCode,
	} {
		s.wantCode(name, code, kerr.InvalidRequest)
	}
	s.wantError("the new topic", fresh.describe().Err, kerr.UnknownTopicOrPartition)
	s.awaitEnds(0)
}

func TestSettingsFromAPolicy(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(2, "retention.ms=7200000", "delete.retention.ms=5")
	n.API.Call(t, "PUT", "/api/policies/%2F/all", `{"pattern": "", "apply-to": "streams", "definition": {
		"cleanup-policy": "compact, delete", "delete-retention-ms": 7, "min-cleanable-dirty-ratio": 0.25, "max-age": "1h"}}`)
	s.awaitConfigs("cleanup.policy=compact,delete", "delete.retention.ms=5", "min.cleanable.dirty.ratio=0.25", "retention.ms=7200000")
	s.equal("own settings", s.ownConfigs(), "[delete.retention.ms=5 retention.ms=7200000]")
}

func twice[T any](item T) []T { return []T{item, item} }

func (c *rawConn) produceAt(topic string, timestamp int64) kmsg.ProduceResponseTopicPartition {
	b := newBatch("a b")
	b.FirstTimestamp, b.MaxTimestamp = timestamp, timestamp
	return c.produce(produceRequest(topic, 0, encode(b)))
}

func timestampLimits(s *scene) {
	const hour = 3600_000
	narrow, open := s.named("narrow"), s.named("open")
	s.create(1, "retention.ms=-1")
	narrow.create(1, "message.timestamp.before.max.ms=3600000", "message.timestamp.after.max.ms=600000")
	open.create(1, "message.timestamp.after.max.ms=9223372036854775807")
	c, now := s.dial(), time.Now().UnixMilli()
	for _, test := range []struct {
		topic     *scene
		timestamp int64
		want      error
	}{
		{s, 1, nil}, {s, now + hour/2, nil}, {s, now + 2*hour, kerr.InvalidTimestamp}, {s, now * 1000, kerr.InvalidTimestamp},
		{narrow, now - hour/2, nil}, {narrow, -1, nil}, {narrow, now - 2*hour, kerr.InvalidTimestamp}, {narrow, now + hour/2, kerr.InvalidTimestamp},
		{open, now * 1000, nil},
	} {
		p := c.produceAt(test.topic.name, test.timestamp)
		s.wantCode(fmt.Sprint(test.topic.name, " at ", test.timestamp-now), p.ErrorCode, test.want)
		s.equal("append time", p.LogAppendTime, -1)
	}
	narrow.awaitEnds(4)
}

func appendTime(s *scene) {
	s.create(1, "message.timestamp.type=LogAppendTime", "message.timestamp.before.max.ms=0")
	c, before := s.dial(), time.Now().UnixMilli()
	first := c.produceAt(s.name, 1000).LogAppendTime
	second := c.produceAt(s.name, before*1000).LogAppendTime
	s.equal("times are in order", slices.IsSorted([]int64{before, first, second, time.Now().UnixMilli()}), true)
	var got []int64
	for _, r := range s.read(0, 0, 4) {
		s.equal("timestamp type", r.Attrs.TimestampType(), 1)
		got = append(got, r.Timestamp.UnixMilli())
	}
	s.equal("timestamps", got, []int64{first, first, second, second})
	found := must.Get(s.admin.ListOffsetsAfterMilli(s.ctx, before, s.name))(s)[s.name][0]
	s.equal("offset and time of a search", []int64{found.Offset, found.Timestamp}, []int64{0, first})
}

func topicCompression(s *scene) {
	sent := []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.ZstdCompression()}
	for codec, name := range []string{"uncompressed", "gzip", "snappy", "lz4", "zstd"} {
		s := s.named(name)
		s.create(1, "compression.type="+name)
		for i, producer := range sent {
			s.produce(0, compressible(i), kgo.ProducerBatchCompression(producer))
		}
		for i, r := range s.read(0, 0, len(sent)) {
			s.equal("codec of "+name, r.Attrs.CompressionType(), codec)
			s.equal("value", string(r.Value), compressible(i))
		}
	}
}
