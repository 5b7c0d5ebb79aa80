package ctl

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

var (
	topicColumns = append([]column{
		{"NAME", "name", always}, {"PARTITIONS", "partition_count", always}, {"OFFLINE", "offline_count", ifNonzero},
		{"STORED", "messages", always}, {"BYTES", "message_bytes", always}, {"GROUPS", "group_count", always}, {"LAG", "lag", always},
	}, tierColumns...)
	topicPartitionColumns = []column{
		{"PARTITION", "partition", always}, {"STREAM", "stream", always},
		{"ONLINE", "online", ifAny(func(row map[string]any) bool { return row["online"] == false })},
		{"FIRST", "first_offset", always}, {"END", "end_offset", always}, {"STORED", "messages", always}, {"BYTES", "message_bytes", always},
	}
	topicSettingColumns = []column{{"SETTING", "name", always}, {"VALUE", "value", always}, {"OWN", "own", always}}
)

// mainSettings decide what a topic keeps, so show-topic prints them even if the topic has not set them.
var mainSettings = []string{"cleanup.policy", "retention.bytes", "retention.ms"}

func (x *ctl) topicVerbs() []*cobra.Command {
	remove := x.verb("delete-topic TOPIC", "Delete a Kafka topic and its records", func(a []string) error {
		return x.destroy(ops.DeleteTopic.At(x.vhost, a[0]), "topic %s deleted", printable(a[0]))
	})
	return []*cobra.Command{x.createTopicVerb(), x.showTopicVerb(), x.alterTopicVerb(), x.addPartitionsVerb(), x.destructive(x.erasing(remove))}
}

// parseSettings keeps the values as text, because the broker knows their types.
func parseSettings(set, reset []string) (in ops.SettingValues, _ error) {
	in.Settings = map[string]any{}
	add := func(name string, value any) error {
		if _, repeated := in.Settings[name]; repeated {
			return usagef("the setting %s is given twice", printable(name))
		}
		in.Settings[name] = value
		return nil
	}
	for _, pair := range set {
		name, value, _ := strings.Cut(pair, "=")
		if name == "" || value == "" { // an unset variable in a script would select the default
			return in, usagef("--set %q is not name=value, such as retention.ms=86400000", pair)
		}
		if err := add(name, value); err != nil {
			return in, err
		}
	}
	for _, name := range reset {
		if err := add(name, nil); err != nil {
			return in, err
		}
	}
	return in, nil
}

const setUsage = "topic setting with Kafka's name, as `name=value`; repeatable"

func (x *ctl) createTopicVerb() *cobra.Command {
	var partitions int
	var set []string
	c := x.verb("create-topic NAME", "Create a Kafka topic", func(a []string) error {
		settings, err := parseSettings(set, nil)
		if err != nil {
			return err
		}
		in := ops.NewTopic{SettingValues: settings}
		if x.c.Flags().Changed("partitions") {
			in.Partitions = &partitions
		}
		return x.change(ops.CreateTopic.With(in, x.vhost, a[0]), "topic %s created", printable(a[0]))
	})
	c.Flags().IntVar(&partitions, "partitions", 0, "number of partitions (default: the broker's --kafka-partitions)")
	c.Flags().StringArrayVar(&set, "set", nil, setUsage)
	c.Example = "  firemq ctl create-topic orders --partitions 3 --set retention.ms=604800000"
	return c
}

func (x *ctl) showTopicVerb() *cobra.Command {
	var all bool
	c := x.verb("show-topic TOPIC", "Show the partitions and settings of a Kafka topic", func(a []string) error {
		p, err := x.call(ops.GetTopic.At(x.vhost, a[0]))
		if err != nil {
			return err
		}
		if x.asJSON {
			return x.raw(p)
		}
		var topic struct {
			Partitions json.RawMessage
			Settings   []api.TopicSetting
		}
		if err := apiclient.Decode(p, &topic); err != nil {
			return err
		}
		if err := x.show(topic.Partitions, topicPartitionColumns); err != nil || len(topic.Settings) == 0 {
			return err
		}
		settings, err := json.Marshal(slices.DeleteFunc(topic.Settings, func(s api.TopicSetting) bool {
			return !all && !s.Own && !slices.Contains(mainSettings, s.Name)
		}))
		if err != nil {
			return err
		}
		fmt.Fprintln(x.t.out)
		return x.show(settings, topicSettingColumns)
	})
	c.Flags().BoolVar(&all, "all", false, "also show the other settings that the topic has not set")
	return c
}

func (x *ctl) alterTopicVerb() *cobra.Command {
	var set, reset []string
	c := x.verb("alter-topic TOPIC", "Change settings of a Kafka topic", func(a []string) error {
		in, err := parseSettings(set, reset)
		if err != nil {
			return err
		}
		if len(in.Settings) == 0 {
			return usagef("specify --set NAME=VALUE or --reset NAME")
		}
		p, _, err := x.perform(ops.AlterTopic.With(in, x.vhost, a[0]))
		if err != nil {
			return err
		}
		if x.asJSON {
			return x.raw(p)
		}
		var changes []api.SettingChange
		err = apiclient.Decode(p, &changes)
		return x.report(err, "%stopic %s altered", formatSettingChanges(changes), printable(a[0]))
	})
	c.Flags().StringArrayVar(&set, "set", nil, setUsage)
	c.Flags().StringArrayVar(&reset, "reset", nil, "return the setting with this `name` to its default; repeatable")
	c.Example = "  firemq ctl alter-topic orders --set retention.ms=86400000 --dry-run"
	return x.destructive(c)
}

func formatSettingChanges(changes []api.SettingChange) string {
	var b strings.Builder
	for _, c := range changes {
		fmt.Fprintln(&b, printable(fmt.Sprintf("%s: %s -> %s", c.Name, c.Old, c.New)))
	}
	return b.String()
}

func (x *ctl) addPartitionsVerb() *cobra.Command {
	var in ops.PartitionCount
	c := x.verb("add-partitions TOPIC", "Raise the number of a Kafka topic's partitions", func(a []string) error {
		if in.Partitions < 2 {
			return usagef("specify the number of partitions afterwards with --total")
		}
		return x.change(ops.AddPartitions.With(in, x.vhost, a[0]), "topic %s has %s", printable(a[0]), count(in.Partitions, "partition"))
	})
	c.Long = c.Short + ".\n\nThis cannot be undone. Producers then send a key to another partition than before, so its order can break once."
	c.Flags().IntVar(&in.Partitions, "total", 0, "`number` of partitions afterwards")
	c.Example = "  firemq ctl add-partitions orders --total 6"
	return c
}
