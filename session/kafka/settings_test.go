package kafka

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/dataformat"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
)

func alterRequest(topic, name string, op kmsg.IncrementalAlterConfigOp, value string) kmsg.Request {
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: op, Value: &value}},
	}}}
}

// set changes one setting of the topic "t". An empty value deletes it.
func (c *client) set(name, value string) int16 {
	op := kmsg.IncrementalAlterConfigOpSet
	if value == "" {
		op = kmsg.IncrementalAlterConfigOpDelete
	}
	r := c.call(alterRequest("t", name, op, value))
	return r.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
}

func (c *client) get(name string) string {
	r := c.call(&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", ConfigNames: []string{name},
	}}})
	return *r.(*kmsg.DescribeConfigsResponse).Resources[0].Configs[0].Value
}

func (c *client) produceOne(batch []byte) kmsg.ProduceResponseTopicPartition {
	return c.call(produce(batch)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

// declareWith gives the stream "t" arguments, as a client of another protocol could.
func (s *scene) declareWith(arguments map[string]string) {
	admin, _ := s.broker.Administer("/")
	defer admin.Close()
	s.equal("alter the stream", admin.PlanAlterKafkaTopic(admin.KafkaTopic("t"), func(*broker.KafkaTopic) map[string]string { return arguments }).Run(), "<nil>")
}

func TestSettingsAreSortedAndHaveValidDefaults(t *testing.T) {
	if !slices.IsSortedFunc(settings, func(a, b setting) int { return cmp.Compare(a.name, b.name) }) {
		t.Error("findSetting needs a sorted table")
	}
	play(t, func(s *scene) {
		c := s.dial()
		for _, row := range settings {
			initial := c.get(row.name)
			s.equal("set "+row.name, c.set(row.name, initial), 0)
			s.equal(row.name, c.get(row.name), initial)
		}
		q, _ := s.broker.Queue("/", "t")
		s.equal("arguments that are reported as ignored", q.Ignored(), "[]")
	})
}

func TestSettingsWithoutAnImplementationAreRefused(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		for name, value := range map[string]string{
			"min.insync.replicas": "2", "unclean.leader.election.enable": "true", "max.message.bytes": "1048577",
			"errors.deadletterqueue.group.enable": "true", "message.timestamp.type": "never", remoteStorage: "true",
		} {
			initial := c.get(name)
			s.equal("set "+name, c.set(name, value), wire.InvalidConfig)
			s.declareWith(map[string]string{findSetting(name).reported(): value})
			s.equal("declared "+name, c.get(name), initial)
		}
	})
}

// race sends each request on its own connection, without waiting for the earlier ones.
func (s *scene) race(requests ...kmsg.Request) {
	var clients []*client
	for range requests {
		c := s.dial()
		c.call(&kmsg.MetadataRequest{})
		clients = append(clients, c)
	}
	for i, c := range clients {
		c.session.OnData(new(kmsg.RequestFormatter).AppendRequest(nil, requests[i], 0))
	}
	for _, c := range clients {
		c.wait(time.Second)
		s.equal("responses", c.answered(), "[0]")
	}
}

func TestConcurrentListChangesAreAllKept(t *testing.T) {
	const name = "leader.replication.throttled.replicas"
	play(t, func(s *scene) {
		var old, want []string
		var requests []kmsg.Request
		for i := range 16 {
			old = append(old, fmt.Sprint(i, ":0"))
			want = append(want, fmt.Sprint(i, ":1"))
			requests = append(requests,
				alterRequest("t", name, kmsg.IncrementalAlterConfigOpSubtract, old[i]),
				alterRequest("t", name, kmsg.IncrementalAlterConfigOpAppend, want[i]))
		}
		c := s.dial()
		c.set(name, strings.Join(old, ","))
		s.race(requests...)
		s.equal(name, slices.Sorted(slices.Values(splitList(c.get(name)))), slices.Sorted(slices.Values(want)))
	})
}

func TestConcurrentChangesKeepTheLagsInOrder(t *testing.T) {
	play(t, func(s *scene) {
		s.race(
			alterRequest("t", minLag, kmsg.IncrementalAlterConfigOpSet, "9"),
			alterRequest("t", maxLag, kmsg.IncrementalAlterConfigOpSet, "5"))
		c := s.dial()
		s.equal("both changes took effect", c.get(minLag) == "9" && c.get(maxLag) == "5", false)
	})
}

func TestChangeReachesPartitionsThatAreBeingAdded(t *testing.T) {
	requests := []kmsg.Request{
		alterRequest("wide", segmentMillis, kmsg.IncrementalAlterConfigOpSet, "5000"),
		&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "wide", Count: 4}}},
	}
	for range 2 {
		slices.Reverse(requests)
		play(t, func(s *scene) {
			s.createWide(2)
			s.race(requests...)
			var values []string
			for _, q := range s.broker.KafkaTopic("/", "wide").Partitions {
				values = append(values, q.Stream().Settings().Argument("segment-ms"))
			}
			s.equal("segment.ms of the partitions", values, "[5000 5000 5000 5000]")
		})
	}
}

func TestRetentionReplacesMaxAge(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		q, _ := s.broker.Queue("/", "t")
		for value, want := range map[string]string{"90500": "90500", "0": "0", "-1": "-1", "": "-1"} {
			s.declareWith(map[string]string{"max-age": "1m", "retention-ms": ""})
			s.equal("retention.ms of a released topic", c.get("retention.ms"), 60000)
			c.set("retention.ms", value)
			s.equal("retention.ms", c.get("retention.ms"), want)
			s.equal("x-max-age", q.Stream().Settings().Argument("max-age"), "")
		}
	})
}

func TestRetentionCountsFromTimestamps(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		c.set("retention.ms", "3600000")
		c.produceOne(kafkatest.Batch(0, kmsg.Record{TimestampDelta64: time.Now().Add(-2 * time.Hour).UnixMilli()}))
		c.wait(6 * time.Minute)
		q, _ := s.broker.Queue("/", "t")
		first, _ := q.Stream().Range()
		s.equal("start offset", first, 1)
	})
}

func TestSettingsDuringARollingUpgrade(t *testing.T) {
	play(t, func(s *scene) {
		s.format.Store(7)
		c := s.dial()
		s.equal("set retention.ms", c.set("retention.ms", "1500"), 0)
		s.equal("retention.ms", c.get("retention.ms"), 2000)
		s.equal("a default", c.set("message.timestamp.type", "CreateTime"), 0)
		s.equal("a stored setting", c.set("preallocate", "true"), 0)
		s.equal("a new behaviour", c.set("message.timestamp.type", "LogAppendTime"), wire.InvalidConfig)
		future := kafkatest.Batch(0, kmsg.Record{TimestampDelta64: time.Now().UnixMicro()})
		s.equal("a limit that could not be raised", c.produceOne(future).ErrorCode, 0)
		s.format.Store(8)
		s.equal("after the upgrade", c.produceOne(future).ErrorCode, wire.InvalidTimestamp)
	})
}

func TestAppendTimeOfADuplicate(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		c.set("message.timestamp.type", "LogAppendTime")
		batch, now := kafkatest.Sequenced(1, 0, 0, kafkatest.Values("a")...), time.Now().UnixMilli()
		s.equal("first", c.produceOne(batch).LogAppendTime, now)
		c.produceOne(kafkatest.Sequenced(1, 0, 1, kafkatest.Values("b")...))
		again := c.produceOne(batch)
		s.equal("offset and time of the duplicate", []int64{again.BaseOffset, again.LogAppendTime}, []int64{0, now})
		c.set("message.timestamp.type", "CreateTime")
		s.equal("time without LogAppendTime", c.produceOne(batch).LogAppendTime, -1)
	})
}

func TestDecompressedRecordLimit(t *testing.T) {
	play(t, func(s *scene) {
		c, records := s.dial(), kafkatest.Values("a", strings.Repeat("x", 1000))
		c.set("max.decompressed.message.bytes", "1000")
		s.equal("compressed", c.produceOne(kafkatest.Batch(1, records...)).ErrorCode, wire.InvalidRecord)
		s.equal("small", c.produceOne(kafkatest.Batch(1, records[0])).ErrorCode, 0)
		s.equal("uncompressed", c.produceOne(kafkatest.Batch(0, records...)).ErrorCode, 0)
	})
}

func TestRecodingIsBounded(t *testing.T) {
	const size = 3 << 20
	sent := kafkatest.Batch(1, kafkatest.Values(strings.Repeat("x", size))...)
	for maxBatch, want := range map[int][]int{2 * size: {0, 0, 1}, size: {1, 1, 1}} {
		p := producer{batches: slices.Repeat([]batch{{Checked: wire.Checked{Batch: sent}}}, len(want))}
		p.recode(maxBatch)
		var got []int
		for _, b := range p.batches {
			got = append(got, b.Codec())
		}
		if !slices.Equal(got, want) {
			t.Errorf("with batches of up to %d bytes, the codecs are %v, want %v", maxBatch, got, want)
		}
	}
}

func TestKafka4WaitsForTheLastNode(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		for _, step := range []struct {
			format int64
			want   string
		}{{dataformat.Kafka4 - 1, "[11 0 35 false]"}, {dataformat.Kafka4, "[12 2 0 true]"}, {dataformat.Kafka44, "[13 3 0 true]"}} {
			s.format.Store(step.format)
			versions := c.call(&kmsg.ApiVersionsRequest{Version: 3}).(*kmsg.ApiVersionsResponse)
			joined := c.call(&kmsg.ConsumerGroupHeartbeatRequest{Group: "g", SubscribedTopicNames: []string{"t"}, RebalanceTimeoutMillis: 1})
			s.equal("version of Produce, features, error of a join, and whether the tag is accepted", []any{
				versions.ApiKeys[0].MaxVersion, len(versions.FinalizedFeatures), joined.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode,
				s.broker.CheckUser(&auth.User{Tags: []string{auth.KafkaOnlyTag}}) == nil,
			}, step.want)
		}
	})
}

func TestTransactionalProducersNegotiateAgainAfterAnUpgrade(t *testing.T) {
	records := produce(one(0))
	records.TransactionID = new("id")
	offsets := &kmsg.TxnOffsetCommitRequest{Version: 4, TransactionalID: "id", Group: "g"}
	for _, transactional := range []kmsg.Request{records, offsets} {
		play(t, func(s *scene) {
			s.format.Store(dataformat.Kafka4 - 1)
			c := s.dial()
			c.call(&kmsg.ApiVersionsRequest{Version: 3})
			c.call(transactional)

			s.format.Store(dataformat.Kafka4)
			c.call(produce(one(0)))
			c.send(transactional)
			s.equal("closed, and responses", []any{c.Closed, len(c.responses())}, "[true 0]")

			c = s.dial()
			c.call(&kmsg.ApiVersionsRequest{Version: 3})
			c.call(transactional)
		})
	}
}
