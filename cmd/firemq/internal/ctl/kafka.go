package ctl

import (
	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/ops"
)

// kafkaGroupTotals spares the broker a row for each partition of each group.
const kafkaGroupTotals = "vhost,name,state,member_count,partition_count,lag"

func (x *ctl) kafkaVerbs() []*cobra.Command {
	remove := x.verb("delete-kafka-group GROUP", "Delete a Kafka group without members, and its offsets", func(a []string) error {
		return x.change(ops.DeleteKafkaGroup.At(x.vhost, a[0]), "Kafka group %s deleted", printable(a[0]))
	})
	abort := x.verb("abort-kafka-transaction ID", "Abort the open transaction of a transactional ID, and fence its producer", func(a []string) error {
		return x.change(ops.AbortKafkaTransaction.At(x.vhost, a[0]), "Kafka transaction %s aborted", printable(a[0]))
	})
	return append([]*cobra.Command{x.resetKafkaOffsetsVerb(), remove, abort}, x.kafkaACLVerbs()...)
}

var kafkaTransactionColumns = []column{{"NAME", "name", always}, {"AGE-MS", "age", always}, {"TIMEOUT-MS", "timeout", always}, {"PARTITIONS", "partition_count", always}}

var kafkaResetColumns = []column{{"TOPIC", "topic", always}, {"PARTITION", "partition", always}, {"OLD-OFFSET", "old_offset", always}, {"NEW-OFFSET", "new_offset", always}}

func (x *ctl) resetKafkaOffsetsVerb() *cobra.Command {
	var topics []string
	var partition int
	var dryRun bool
	c := x.verb("reset-kafka-offsets GROUP TARGET", "Move a Kafka group without members to earliest, latest, an offset or a time", func(a []string) error {
		body := ops.OffsetReset{To: ops.Set(a[1]), DryRun: dryRun}
		if len(topics) > 1 {
			return usagef("--topic takes one topic: run the command once for each")
		}
		if len(topics) == 1 {
			body.Topic = &topics[0]
		}
		if x.c.Flags().Changed("partition") {
			body.Partition = &partition
		}
		resets, err := x.call(ops.ResetKafkaOffsets.With(body, x.vhost, a[0]))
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
