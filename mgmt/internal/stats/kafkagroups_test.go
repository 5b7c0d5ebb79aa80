package stats

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session/kafka"
)

func TestKafkaGroupsLookAtEachPartitionOnce(t *testing.T) {
	const groups, partitions = 20, 50
	b, _, err := broker.Open(broker.Options{Start: broker.Snapshot{VHosts: []string{"/"}}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	hub, _ := kafka.OpenHub(b, slog.New(slog.DiscardHandler), 0)
	defer hub.Close()
	admin, _ := b.Administer("/")
	defer admin.Close()
	admin.PlanCreateKafkaTopic("t", partitions, nil).Run()
	for i := range int32(groups) {
		o := kafka.GroupOffset{Partition: kafka.GroupPartition{Topic: "t", Index: i}, Stream: admin.KafkaTopic("t").Partitions[i]}
		hub.Coordinator("/", admin.State()).Commit(&kmsg.OffsetCommitRequest{Group: fmt.Sprint(i), Generation: -1}, []kafka.GroupOffset{o})
	}
	lookups := 0
	list := KafkaGroups(b, hub, "/", func(string) bool { return true }, func(string, string, bool) bool {
		lookups++
		return true
	})
	for _, g := range list {
		rows := g.WithPartitions().Partitions
		if g.PartitionCount != partitions || g.Partitions != nil || len(rows) != partitions {
			t.Errorf("group %s counts %d partitions, and has %d rows", g.Name, g.PartitionCount, len(rows))
		}
		for i, row := range rows {
			if int(row.Partition) != i || (row.Committed != nil) != (fmt.Sprint(i) == g.Name) {
				t.Errorf("group %s: row %d is %+v", g.Name, i, row)
			}
		}
	}
	if len(list) != groups || lookups != partitions {
		t.Errorf("%d groups took %d lookups, want %d and %d", len(list), lookups, groups, partitions)
	}
}
