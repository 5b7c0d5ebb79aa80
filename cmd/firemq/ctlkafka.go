package main

import (
	"github.com/spf13/cobra"

	"github.com/firemq/firemq/mgmt/api"
)

const kafkaGroupsPath = "kafka/groups"

func (x *ctl) kafkaVerbs() []*cobra.Command {
	remove := x.verb("delete-kafka-group GROUP", "Delete a Kafka group without members, and its offsets", func(a []string) error {
		return x.change("DELETE", api.Path(kafkaGroupsPath, x.vhost, a[0]), nil, "Kafka group %s deleted", printable(a[0]))
	})
	return []*cobra.Command{x.resetKafkaOffsetsVerb(), remove}
}

func (x *ctl) resetKafkaOffsetsVerb() *cobra.Command {
	var topic string
	var partition int
	c := x.verb("reset-kafka-offsets GROUP TARGET", "Move a Kafka group without members to earliest, latest, an offset or a time", func(a []string) error {
		body := map[string]any{"to": a[1], "topic": topic}
		if x.c.Flags().Changed("partition") {
			body["partition"] = partition
		}
		path := api.Path(kafkaGroupsPath, x.vhost, a[0], "reset-offsets")
		return x.change("POST", path, body, "offsets of Kafka group %s reset", printable(a[0]))
	})
	c.Flags().StringVar(&topic, "topic", "", "reset only this topic (default: all topics with a committed offset)")
	c.Flags().IntVar(&partition, "partition", 0, "reset only this partition (default: all)")
	c.Example = `  firemq ctl reset-kafka-offsets billing earliest
  firemq ctl reset-kafka-offsets billing 2026-01-31T12:00:00Z --topic orders`
	return c
}
