package kafka

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var mirror = flag.Bool("mirror", false, "run MirrorMaker 2, which takes minutes")

// TestMirrorMaker migrates from Kafka with the settings in the manual.
func TestMirrorMaker(t *testing.T) {
	if !*mirror {
		t.Skip("run make campaign NAME=kafka-mirror")
	}
	t.Run("Kafka", func(t *testing.T) { migrate(t, brokertest.StartKafka(t, quickJVM).Addr) })
	t.Run("FireMQ", func(t *testing.T) { migrate(t, startFireMQ(t).Addr("kafka")) })
}

func migrate(t *testing.T, target string) {
	const count, consumed = 1000, 600
	old := newScene(t, brokertest.StartKafka(t, quickJVM).Addr, "orders")
	s := newScene(t, target, old.name)
	old.create(2, "retention.ms=86400000")
	old.named("state").create(1, "cleanup.policy=compact")
	var records []*kgo.Record
	for i := range count {
		records = append(records, &kgo.Record{
			Key: fmt.Append(nil, "key", i), Value: fmt.Append(nil, i), Timestamp: time.Now().Add(-time.Hour),
			Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("v")}},
		})
	}
	producer := old.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must.Succeed(t, producer.ProduceSync(old.ctx, records...).FirstErr())
	aborting := old.client(kgo.TransactionalID("aborting"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must.Succeed(t, aborting.BeginTransaction())
	must.Succeed(t, aborting.ProduceSync(old.ctx, &kgo.Record{Partition: 1, Value: []byte("aborted")}).FirstErr())
	must.Succeed(t, aborting.EndTransaction(old.ctx, kgo.TryAbort))
	// The offsets differ between the clusters, because the first records are gone.
	const deleted = 100
	must.Succeed(t, must.Get(old.admin.DeleteRecords(old.ctx, offsetOf(old.name, 0, deleted)))(t).Error())
	old.await("commit", nil, func() any { return old.admin.CommitAllOffsets(old.ctx, "billing", offsetOf(old.name, 0, consumed)) })
	must.Succeed(t, old.admin.CommitAllOffsets(old.ctx, "current", offsetOf(old.name, 0, count)))

	manual := must.Get(os.ReadFile(filepath.Join(brokertest.Root(), "docs", "from-kafka.md")))(t)
	properties := regexp.MustCompile("(?s)```properties\n(clusters =.*?)```").FindSubmatch(manual)[1]
	s.spawn("org.apache.kafka.connect.mirror.MirrorMaker",
		strings.NewReplacer("kafka.example.com:9092", old.addr, "firemq.example.com:9092", target).Replace(string(properties)))

	s.awaitEnds(count-deleted, 0)
	describe := func(r *kgo.Record) string { return fmt.Sprint(r.Key, r.Value, r.Headers, r.Timestamp.UnixMilli()) }
	for i, r := range s.read(0, 0, count-deleted) {
		s.equal("record", describe(r), describe(records[deleted+i]))
	}
	for topic, setting := range map[string]string{s.name: "retention.ms=86400000", s.name + ".state": "cleanup.policy=compact"} {
		s.await(setting, true, func() any {
			described, _ := s.admin.DescribeTopicConfigs(s.ctx, topic)
			for _, resource := range described {
				for _, c := range resource.Configs {
					if c.Key+"="+c.MaybeValue() == setting {
						return true
					}
				}
			}
			return false
		})
	}
	offset := func(group string) int64 {
		fetched, _ := s.admin.FetchOffsets(s.ctx, group)
		o, _ := fetched.Lookup(s.name, 0)
		return o.At
	}
	s.await("offset of the group without lag", count-deleted, func() any { return offset("current") })
	// For a group with lag, MirrorMaker errs on the side of reading records again.
	s.await("the group with lag has an offset", true, func() any { return offset("billing") > 0 })
	s.equal("the group with lag skips no record", offset("billing") <= consumed-deleted, true)
	t.Logf("offset %d became %d, which is exactly %d", consumed, offset("billing"), consumed-deleted)

	s.await("MirrorMaker has created its heartbeats topic", true, func() any { return must.Get(s.admin.ListTopics(s.ctx))(t).Has("heartbeats") })

	old.produce(1, "late")
	s.equal("the record after the aborted one", values(s.read(1, 0, 1)), "late")
	s.equal("topics in Kafka", must.Get(old.admin.ListTopics(old.ctx))(t).Names(), "[orders orders.state]")
}
