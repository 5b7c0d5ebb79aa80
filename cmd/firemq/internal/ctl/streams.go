package ctl

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/mgmt/api"
)

const superStreamsPath = "stream/super-streams"

var (
	maxLagColumn = column{"MAX-LAG", "max_offset_lag"}
	// storedColumn comes last, and is shown only if a row has a value.
	storedColumn = column{"STORED", "messages_stored"}
	// compactedColumn is shown only if a stream is compacted.
	compactedColumn = column{"COMPACTED", "compacted"}
	// tierColumns are shown only if a row has offloaded bytes.
	tierColumns = []column{{"LOCAL", "local_bytes"}, {"OFFLOADED", "offloaded_bytes"}}

	streamColumns = append([]column{{"NAME", "name"}, {"STORED", "messages"}, {"BYTES", "message_bytes"}, {"FIRST", "first_offset"},
		{"LAST", "committed_offset"}, {"SEGMENTS", "segments"}, {"CONSUMERS", "consumers"}, maxLagColumn, compactedColumn}, tierColumns...)
	streamConsumerColumns = []column{{"STREAM", "queue.name"}, {"NAME", "consumer_name"}, {"OFFSET", "offset"}, lagColumn,
		{"CREDIT", "credits"}, {"STATE", "activity_status"}, {"USER", "channel_details.user"}, {"TAG", "consumer_tag"},
		{"CONNECTION", "channel_details.connection_name"}}
	streamPublisherColumns = []column{{"STREAM", "queue.name"}, {"NAME", "reference"}, {"ID", "publisher_id"}, {"PUBLISHED", "published"},
		{"CONFIRMED", "confirmed"}, {"ERRORED", "errored"}, {"USER", "connection_details.user"}, {"CONNECTION", "connection_details.name"}}
	superStreamColumns = append([]column{{"NAME", "name"}, {"PARTITIONS", "partition_count"}, {"STORED", "messages"}, {"BYTES", "message_bytes"},
		{"CONSUMERS", "consumers"}, maxLagColumn}, tierColumns...)
	partitionColumns = append([]column{{"PARTITION", "name"}, {"KEY", "binding_key"}, {"STORED", "messages"}, {"BYTES", "message_bytes"},
		{"CONSUMERS", "consumers"}, maxLagColumn}, tierColumns...)
	kafkaGroupColumns = []column{{"NAME", "name"}, {"STATE", "state"}, {"MEMBERS", "member_count"},
		{"PARTITIONS", "partition_count"}, {"LAG", "lag"}}
)

// streamListQuery narrows a general list to streams. Without --sort, the largest lag comes first.
func streamListQuery(kind, sorted string) string {
	switch kind {
	case "streams":
		return cmp.Or(sorted, "?sort=max_offset_lag&sort_reverse=true") + "&type=stream"
	case "stream-consumers":
		return cmp.Or(sorted, "?sort=offset_lag&sort_reverse=true") + "&type=stream"
	case "kafka-groups":
		return cmp.Or(sorted, "?sort=lag&sort_reverse=true")
	}
	return sorted
}

// mentionKafkaGroups points to the lag that a list of stream consumers omits.
func (x *ctl) mentionKafkaGroups(allVHosts bool) {
	path := api.Path(kafkaGroupsPath, x.vhost)
	if allVHosts {
		path = api.Path(kafkaGroupsPath)
	}
	var groups []struct{}
	p, err := x.call("GET", path+"?columns=name", nil)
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
		p, err := x.superStream(a[0])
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
		_, err := x.superStream(a[0])
		if err != nil {
			return err
		}
		return x.destroy("DELETE", api.Path(superStreamsPath, x.vhost, a[0]), nil, "super stream %s deleted", printable(a[0]))
	})
	return []*cobra.Command{x.declareSuperStreamVerb(), show, x.destructive(remove)}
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
		body := map[string]any{"arguments": args}
		if x.c.Flags().Changed("binding-keys") {
			body["binding-keys"] = keys
		} else {
			body["partitions"] = partitions
		}
		return x.change("PUT", api.Path(superStreamsPath, x.vhost, a[0]), body, "super stream %s declared", printable(a[0]))
	})
	c.Flags().IntVar(&partitions, "partitions", 3, "number of partitions, named NAME-0, NAME-1 and so on")
	c.Flags().StringVar(&keys, "binding-keys", "", "comma-separated routing `keys`; each gets a partition named NAME-KEY")
	c.Flags().StringArrayVar(&arguments, "arg", nil, "argument of each partition, as `key=value`; repeatable")
	c.MarkFlagsMutuallyExclusive("partitions", "binding-keys")
	c.Example = "  firemq ctl declare-super-stream invoices --binding-keys eu,us --arg x-max-age=7D"
	return c
}

func (x *ctl) superStream(name string) ([]byte, error) {
	p, err := x.call("GET", api.Path(superStreamsPath, x.vhost, name), nil)
	r, refused := errors.AsType[*refusal](err)
	if refused && r.status == http.StatusNotFound {
		return nil, fmt.Errorf("super stream %s not found in vhost %s: see firemq ctl list super-streams", printable(name), printable(x.vhost))
	}
	return p, err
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
