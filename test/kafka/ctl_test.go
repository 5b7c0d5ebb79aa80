package kafka

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestCtlManagesKafkaGroups(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	env := []string{"FIREMQ_HTTP_URL=" + startFireMQ(t).HTTPURL}
	expect := func(line, want string) []string {
		t.Helper()
		got := brokertest.Run(t, "", env, strings.Fields("ctl "+line)...)
		match := regexp.MustCompile(want).FindStringSubmatch(got.Stdout + got.Stderr)
		if match == nil {
			t.Fatalf("ctl %s: want %s\n%s%s", line, want, got.Stdout, got.Stderr)
		}
		return match
	}
	port := expect("overview", `kafka on 127.0.0.1 port (\d+)`)[1]
	k, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:"+port), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("orders"))
	must.Succeed(t, err)
	defer k.Close()
	must.Succeed(t, k.ProduceSync(ctx, kgo.StringRecord("a"), kgo.StringRecord("b")).FirstErr())
	for group, offset := range map[string]int64{"audit": 2, "billing\x1b": 1} {
		must.Succeed(t, kadm.NewClient(k).CommitAllOffsets(ctx, group, kadm.Offsets{"orders": {0: {At: offset}}}))
	}
	expect("list kafka-groups", `^NAME +STATE +MEMBERS +PARTITIONS +LAG\nbilling\? +Empty +0 +1 +1\naudit +Empty +0 +1 +0\n$`)
	expect("list stream-consumers", "2 Kafka groups not shown")
	expect("list kafka-groups -A --sort name", `LAG\n/ +audit `)
	expect("list kafka-groups --sort lag", `LAG\nbilling`)
	expect("list kafka-groups --vhost absent", "vhost absent not found")
	expect("reset-kafka-offsets audit 1 --dry-run", `^TOPIC +PARTITION +OLD-OFFSET +NEW-OFFSET\norders +0 +2 +1\n$`)
	expect("reset-kafka-offsets audit 1 --topic orders --topic other", "takes one topic")
	expect("reset-kafka-offsets audit 1 --topic=", "no Kafka topic ''")
	expect("reset-kafka-offsets audit 1 --partition 7", "only the partitions 0 to 0")
	expect("reset-kafka-offsets audit earliest --topic orders --partition 0", `\norders +0 +2 +0\n$`)
	expect("list kafka-groups", `\naudit +Empty +0 +1 +2\n`)
	expect("reset-kafka-offsets audit soon", "must be earliest, latest")
	expect("delete-kafka-group audit", "Kafka group audit deleted")
	expect("delete-kafka-group audit", "no Kafka group 'audit' in vhost '/'")

	expect("list streams", `MAX-LAG\norders `)
	_, err = kadm.NewClient(k).CreateTopic(ctx, 1, -1, map[string]*string{"cleanup.policy": new("compact")}, "table")
	must.Succeed(t, err)
	expect("list streams --sort name", `MAX-LAG +COMPACTED\norders .* no\ntable .* yes\n$`)
	must.Succeed(t, k.ProduceSync(ctx, &kgo.Record{Topic: "table", Key: []byte("gone")}).FirstErr())
	expect("browse table", `gone.* \(tombstone\)\n$`)

	producer, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:"+port), kgo.TransactionalID("transfers"), kgo.DefaultProduceTopic("orders"))
	must.Succeed(t, err)
	defer producer.Close()
	must.Succeed(t, producer.BeginTransaction())
	must.Succeed(t, producer.ProduceSync(ctx, kgo.StringRecord("c")).FirstErr())
	expect("list kafka-transactions", `^NAME +AGE-MS +TIMEOUT-MS +PARTITIONS\ntransfers +\d+ +40000 +1\n$`)
	expect("abort-kafka-transaction transfers", "Kafka transaction transfers aborted")
	expect("abort-kafka-transaction transfers", "no open Kafka transaction 'transfers' in vhost '/'")
	if err := producer.EndTransaction(ctx, kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
		t.Errorf("commit after the abort: %v", err)
	}
}
