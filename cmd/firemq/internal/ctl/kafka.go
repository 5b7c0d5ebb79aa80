package ctl

import (
	"github.com/spf13/cobra"

	"github.com/firemq/firemq/mgmt/api"
)

const (
	kafkaGroupsPath       = "kafka/groups"
	kafkaTransactionsPath = "kafka/transactions"
	// kafkaGroupTotals spares the broker a row for each partition of each group.
	kafkaGroupTotals = "&columns=vhost,name,state,member_count,partition_count,lag"
)

func (x *ctl) kafkaVerbs() []*cobra.Command {
	remove := x.verb("delete-kafka-group GROUP", "Delete a Kafka group without members, and its offsets", func(a []string) error {
		return x.change("DELETE", api.Path(kafkaGroupsPath, x.vhost, a[0]), nil, "Kafka group %s deleted", printable(a[0]))
	})
	abort := x.verb("abort-kafka-transaction ID", "Abort the open transaction of a transactional ID, and fence its producer", func(a []string) error {
		return x.change("DELETE", api.Path(kafkaTransactionsPath, x.vhost, a[0]), nil, "Kafka transaction %s aborted", printable(a[0]))
	})
	return append([]*cobra.Command{x.resetKafkaOffsetsVerb(), remove, abort}, x.kafkaACLVerbs()...)
}

var kafkaTransactionColumns = []column{{"NAME", "name"}, {"AGE-MS", "age"}, {"TIMEOUT-MS", "timeout"}, {"PARTITIONS", "partition_count"}}

var kafkaResetColumns = []column{{"TOPIC", "topic"}, {"PARTITION", "partition"}, {"OLD-OFFSET", "old_offset"}, {"NEW-OFFSET", "new_offset"}}

func (x *ctl) resetKafkaOffsetsVerb() *cobra.Command {
	var topics []string
	var partition int
	var dryRun bool
	c := x.verb("reset-kafka-offsets GROUP TARGET", "Move a Kafka group without members to earliest, latest, an offset or a time", func(a []string) error {
		body := map[string]any{"to": a[1], "dry_run": dryRun}
		if len(topics) > 1 {
			return usagef("--topic takes one topic: run the command once for each")
		}
		if len(topics) == 1 {
			body["topic"] = topics[0]
		}
		if x.c.Flags().Changed("partition") {
			body["partition"] = partition
		}
		resets, err := x.call("POST", api.Path(kafkaGroupsPath, x.vhost, a[0], "reset-offsets"), body)
		if err != nil {
			return err
		}
		return x.show(resets, kafkaResetColumns)
	})
	c.Flags().StringArrayVar(&topics, "topic", nil, "reset only this topic (default: all topics with a committed offset)")
	c.Flags().IntVar(&partition, "partition", 0, "reset only this partition (default: all)")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show the old and new offsets, but change nothing")
	c.Example = `  firemq ctl reset-kafka-offsets billing earliest --dry-run
  firemq ctl reset-kafka-offsets billing 2026-01-31T12:00:00Z --topic orders`
	return c
}
