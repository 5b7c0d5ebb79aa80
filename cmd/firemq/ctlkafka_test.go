package main

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/server"
)

func TestCtlManagesKafkaGroups(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	s, err := server.Start(ctx, server.Options{
		AMQP: "127.0.0.1:0", Fire: "127.0.0.1:0", HTTP: "127.0.0.1:0", Data: t.TempDir(),
		Kafka: server.Kafka{Plain: server.StreamListener{Address: "127.0.0.1:0"}},
	})
	must(err)
	defer s.Shutdown(ctx)
	env := map[string]string{"FIREMQ_HTTP_URL": "http://" + s.HTTPAddr().String()}
	expect := func(line, want string) []string {
		t.Helper()
		got := runWith(ctx, env, "", strings.Fields("ctl "+line)...)
		match := regexp.MustCompile(want).FindStringSubmatch(got.out + got.err)
		if match == nil {
			t.Fatalf("ctl %s: want %s\n%s%s", line, want, got.out, got.err)
		}
		return match
	}
	port := expect("overview", `kafka on 127.0.0.1 port (\d+)`)[1]
	k, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:"+port), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("orders"))
	must(err)
	defer k.Close()
	must(k.ProduceSync(ctx, kgo.StringRecord("a"), kgo.StringRecord("b")).FirstErr())
	for group, offset := range map[string]int64{"audit": 2, "billing\x1b": 1} {
		must(kadm.NewClient(k).CommitAllOffsets(ctx, group, kadm.Offsets{"orders": {0: {At: offset}}}))
	}
	expect("list kafka-groups", `^NAME +STATE +MEMBERS +PARTITIONS +LAG\nbilling\? +Empty +0 +1 +1\naudit +Empty +0 +1 +0\n$`)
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
	must(err)
	expect("list streams --sort name", `MAX-LAG +COMPACTED\norders .* no\ntable .* yes\n$`)

	producer, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:"+port), kgo.TransactionalID("transfers"), kgo.DefaultProduceTopic("orders"))
	must(err)
	defer producer.Close()
	must(producer.BeginTransaction())
	must(producer.ProduceSync(ctx, kgo.StringRecord("c")).FirstErr())
	expect("list kafka-transactions", `^NAME +AGE-MS +TIMEOUT-MS +PARTITIONS\ntransfers +\d+ +40000 +1\n$`)
	expect("abort-kafka-transaction transfers", "Kafka transaction transfers aborted")
	expect("abort-kafka-transaction transfers", "no open Kafka transaction 'transfers' in vhost '/'")
}
