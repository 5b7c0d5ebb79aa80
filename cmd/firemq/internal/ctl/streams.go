package ctl

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

var (
	maxLagColumn    = column{"MAX-LAG", "max_offset_lag", always}
	storedColumn    = column{"STORED", "messages_stored", ifSet}
	compactedColumn = column{"COMPACTED", "compacted", ifAny(isCompacted)}
	tierColumns     = []column{{"LOCAL", "local_bytes", ifAny(isOffloaded)}, {"OFFLOADED", "offloaded_bytes", ifAny(isOffloaded)}}

	streamColumns = append([]column{{"NAME", "name", always}, {"STORED", "messages", always}, {"BYTES", "message_bytes", always}, {"FIRST", "first_offset", always},
		{"LAST", "committed_offset", always}, {"SEGMENTS", "segments", always}, {"CONSUMERS", "consumers", always}, maxLagColumn, compactedColumn}, tierColumns...)
	streamConsumerColumns = []column{{"STREAM", "queue.name", always}, {"NAME", "consumer_name", always}, {"OFFSET", "offset", always}, lagColumn,
		{"CREDIT", "credits", always}, {"STATE", "activity_status", always}, {"USER", "channel_details.user", always}, {"TAG", "consumer_tag", always},
		{"CONNECTION", "channel_details.connection_name", always}}
	streamPublisherColumns = []column{{"STREAM", "queue.name", always}, {"NAME", "reference", always}, {"ID", "publisher_id", always}, {"PUBLISHED", "published", always},
		{"CONFIRMED", "confirmed", always}, {"ERRORED", "errored", always}, {"USER", "connection_details.user", always}, {"CONNECTION", "connection_details.name", always}}
	superStreamColumns = append([]column{{"NAME", "name", always}, {"PARTITIONS", "partition_count", always}, {"STORED", "messages", always}, {"BYTES", "message_bytes", always},
		{"CONSUMERS", "consumers", always}, maxLagColumn}, tierColumns...)
	partitionColumns = append([]column{{"PARTITION", "name", always}, {"KEY", "binding_key", always}, {"STORED", "messages", always}, {"BYTES", "message_bytes", always},
		{"CONSUMERS", "consumers", always}, maxLagColumn}, tierColumns...)
	kafkaGroupColumns = []column{{"NAME", "name", always}, {"STATE", "state", always}, {"MEMBERS", "member_count", always},
		{"PARTITIONS", "partition_count", always}, {"LAG", "lag", always}}
)

var (
	ofStreams   = ops.QueueTypeQuery{Type: "stream"}
	onlyStreams = ops.QueueQuery{QueueTypeQuery: ofStreams}
)

// mentionKafkaGroups points to the lag that a list of stream consumers omits.
func (x *ctl) mentionKafkaGroups(allVHosts bool) {
	var groups []struct{}
	p, err := x.call(lists["kafka-groups"].call(x.vhost, allVHosts).Columns("name"))
	if err == nil && json.Unmarshal(p, &groups) == nil && len(groups) > 0 {
		fmt.Fprintln(x.t.err, count(len(groups), "Kafka group"), "not shown: see firemq ctl list kafka-groups")
	}
}

// showAsStream replaces the values of a row that mean something else for a stream. The API counts
// stored messages as ready, and gives the offset 0 before the first delivery, as RabbitMQ does.
func showAsStream(row map[string]any) {
	if row["type"] == "stream" {
		row[storedColumn.field] = row["messages_ready"]
		row["messages_ready"] = "-"
		row[compactedColumn.field] = "no"
	}
	if isCompacted(row) {
		row[compactedColumn.field] = "yes"
	}
	if row["offset_lag"] == nil {
		return
	}
	if cell(row, "consumed") == "0" {
		row["offset"] = "-"
	}
	if row["consumer_name"] == nil {
		row["consumer_name"] = "-"
	}
}

func isCompacted(row map[string]any) bool { return row["compaction"] != nil }

func isOffloaded(row map[string]any) bool { return cmp.Or(cell(row, "offloaded_bytes"), "0") != "0" }

func (x *ctl) superStreamVerbs() []*cobra.Command {
	show := x.verb("show-super-stream SUPER-STREAM", "List the partitions of a super stream", func(a []string) error {
		p, err := x.call(ops.GetSuperStream.At(x.vhost, a[0]))
		if err != nil {
			return err
		}
		if x.asJSON {
			return x.raw(p)
		}
		var s struct{ Partitions json.RawMessage }
		err = json.Unmarshal(p, &s)
		if err != nil {
			return fmt.Errorf("invalid response from the management API: %w", err)
		}
		return x.show(s.Partitions, partitionColumns)
	})
	remove := x.verb("delete-super-stream SUPER-STREAM", "Delete a super stream with its partitions and their messages", func(a []string) error {
		// The API would also delete an ordinary exchange and the streams that are bound to it.
		_, err := x.call(ops.GetSuperStream.At(x.vhost, a[0]))
		if err != nil {
			return err
		}
		return x.destroy(ops.DeleteSuperStream.At(x.vhost, a[0]), "super stream %s deleted", printable(a[0]))
	})
	return []*cobra.Command{x.declareSuperStreamVerb(), show, x.destructive(x.erasing(remove))}
}

func (x *ctl) declareSuperStreamVerb() *cobra.Command {
	var (
		partitions int
		keys       string
		arguments  []string
	)
	c := x.verb("declare-super-stream NAME", "Create a super stream and its partitions", func(a []string) error {
		given, err := keyValues("arg", arguments)
		if err != nil {
			return err
		}
		// The API takes names without the prefix, and declare-queue takes them with it.
		args, prefixed := make(map[string]any), make(map[string]any)
		for name, value := range given {
			name = strings.TrimPrefix(name, "x-")
			args[name], prefixed["x-"+name] = value, value
		}
		x.suggestArguments(prefixed, policy.QueueArguments())
		body := ops.SuperStreamDeclaration{Arguments: args}
		if x.c.Flags().Changed("binding-keys") {
			body.BindingKeys = &keys
		} else {
			body.Partitions = ops.Set(partitions)
		}
		return x.change(ops.PutSuperStream.With(body, x.vhost, a[0]), "super stream %s declared", printable(a[0]))
	})
	c.Flags().IntVar(&partitions, "partitions", 3, "number of partitions, named NAME-0, NAME-1 and so on")
	c.Flags().StringVar(&keys, "binding-keys", "", "comma-separated routing `keys`; each gets a partition named NAME-KEY")
	c.Flags().StringArrayVar(&arguments, "arg", nil, "argument of each partition, as `key=value`; repeatable")
	c.MarkFlagsMutuallyExclusive("partitions", "binding-keys")
	c.Example = "  firemq ctl declare-super-stream invoices --binding-keys eu,us --arg x-max-age=7D"
	return c
}

// browsedStream prints the messages of a stream.
func (x *ctl) browsedStream(page *api.Browse) error {
	w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "OFFSET\tSTORED\tEXCHANGE\tKEY\tBYTES\tPROPERTIES\tPAYLOAD")
	for i := range page.Messages {
		m := &page.Messages[i]
		stored := time.UnixMilli(m.StoredAt).UTC().Format("2006-01-02T15:04:05.000Z")
		props := cell(map[string]any{"properties": m.Properties}, "properties")
		payload := printable(m.Payload)
		if m.Tombstone {
			payload = "(tombstone)"
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%d\t%s\t%s\n", m.Sequence, stored, printable(m.Exchange), printable(m.RoutingKey),
			m.PayloadBytes, props, payload)
	}
	err := w.Flush()
	if err == nil && page.More {
		err = x.say("more with --cursor %s", page.Cursor)
	}
	return err
}

// reportGaps explains missing offsets on standard error. Damage makes the command fail.
func (x *ctl) reportGaps(s *api.StreamPage) error {
	if s == nil {
		return nil
	}
	for _, gap := range s.Gaps {
		fmt.Fprintln(x.t.err, printable(gap.Description))
	}
	if slices.ContainsFunc(s.Gaps, func(gap api.StreamGap) bool { return gap.Reason == api.GapDamaged }) {
		return errors.New("the listing is incomplete because the stream is damaged")
	}
	return nil
}
