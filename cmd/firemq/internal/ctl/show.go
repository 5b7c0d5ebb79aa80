package ctl

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/misspelt"
	"github.com/firemq/firemq/mgmt/api"
)

// column is one column of a table: its heading, and the path of its field.
type column struct{ head, field string }

// These columns are shown only if a row has a count other than zero.
var (
	retainedColumn = column{"RETAINED", "messages_dlx"}
	retryingColumn = column{"RETRYING", "messages_retrying"}
	heldColumn     = column{"HELD", "messages_delayed"}
)

// nodeColumn is shown only if the rows have different nodes.
var nodeColumn = column{"NODE", "node"}

// These columns come last, and are shown only if a row has a value.
var (
	clientIDColumn  = column{"CLIENT-ID", "client_properties.client_id"}
	givenNameColumn = column{"CONNECTION-NAME", "client_properties.connection_name"}
	containerColumn = column{"CONTAINER-ID", "container_id"}
	lagColumn       = column{"LAG", "offset_lag"}
)

// These columns are shown only if a shovel has an AMQP 1.0 endpoint.
var (
	fromAddressColumn = column{"FROM-ADDRESS", "src_address"}
	toAddressColumn   = column{"TO-ADDRESS", "dest_address"}
)

// refusedColumn is shown only if a message blocks a link.
var refusedColumn = column{"REFUSED", "refused_message.id"}

// show prints a list as a table, or as it came.
func (x *ctl) show(p []byte, columns []column) error {
	if x.asJSON {
		return x.raw(p)
	}
	var rows []map[string]any
	if err := api.Decode(p, &rows); err != nil {
		return fmt.Errorf("invalid response from the management API: %w", err)
	}
	for _, row := range rows {
		showAsStream(row)
		hideUpstreamCredentials(row)
	}
	columns = slices.DeleteFunc(slices.Clone(columns), func(c column) bool {
		nonzero := func(row map[string]any) bool { return cmp.Or(cell(row, c.field), "0") != "0" }
		return slices.Contains([]column{retainedColumn, retryingColumn, heldColumn}, c) && !slices.ContainsFunc(rows, nonzero)
	})
	if !slices.ContainsFunc(rows, func(row map[string]any) bool { return row["state"] == "paused" }) {
		columns = slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return c == pausedColumn })
	}
	if !slices.ContainsFunc(rows, isOffloaded) {
		columns = slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return slices.Contains(tierColumns, c) })
	}
	if !slices.ContainsFunc(rows, isCompacted) {
		columns = slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return c == compactedColumn })
	}
	if !slices.ContainsFunc(rows, func(row map[string]any) bool { return cell(row, "node") != cell(rows[0], "node") }) {
		columns = slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return c == nodeColumn })
	}
	columns = slices.DeleteFunc(slices.Clone(columns), func(c column) bool {
		return slices.Contains([]column{clientIDColumn, containerColumn, givenNameColumn, lagColumn, storedColumn, fromAddressColumn, toAddressColumn, refusedColumn}, c) &&
			!slices.ContainsFunc(rows, func(row map[string]any) bool { return cell(row, c.field) != "" })
	})
	w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0)
	for i, c := range columns {
		fmt.Fprint(w, separator(i), c.head)
	}
	fmt.Fprintln(w)
	for _, row := range rows {
		for i, c := range columns {
			fmt.Fprint(w, separator(i), cell(row, c.field))
		}
		fmt.Fprintln(w)
	}
	return w.Flush()
}

func separator(i int) string {
	if i == 0 {
		return ""
	}
	return "\t"
}

// cell is the value at a path of fields, on one line and without control characters.
func cell(row map[string]any, path string) string {
	var v any = row
	for name := range strings.SplitSeq(path, ".") {
		m, _ := v.(map[string]any)
		v = m[name]
	}
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return printable(v)
	case json.Number:
		return v.String()
	case []any:
		parts := make([]string, len(v))
		for i := range v {
			parts[i] = cell(map[string]any{"x": v[i]}, "x")
		}
		return strings.Join(parts, ",")
	case map[string]any:
		if len(v) == 0 {
			return ""
		}
	}
	p, err := json.Marshal(v)
	if err != nil {
		return ""
	}
	return printable(string(p))
}

// lists are the verbs of list: the path, whether it is of one vhost, and the columns.
var lists = map[string]struct {
	path    string
	scoped  bool
	columns []column
}{
	"queues": {"queues", true, []column{{"NAME", "name"}, {"TYPE", "type"}, {"DURABLE", "durable"}, {"READY", "messages_ready"},
		{"UNACKED", "messages_unacknowledged"}, {"DELAYED", "messages_delayed"}, retryingColumn, retainedColumn, {"CONSUMERS", "consumers"}, pausedColumn,
		{"POLICY", "policy"}, {"ARGUMENTS", "arguments"}, storedColumn}},
	"streams":           {"queues", true, streamColumns},
	"stream-consumers":  {"consumers", true, streamConsumerColumns},
	"stream-publishers": {"stream/publishers", true, streamPublisherColumns},
	"super-streams":     {superStreamsPath, true, superStreamColumns},
	"kafka-groups":      {kafkaGroupsPath, true, kafkaGroupColumns},
	"kafka-acls":        {kafkaACLsPath, true, kafkaACLColumns},

	"kafka-transactions": {kafkaTransactionsPath, true, kafkaTransactionColumns},
	"exchanges": {"exchanges", true, []column{{"NAME", "name"}, {"TYPE", "type"}, {"DURABLE", "durable"}, {"AUTO-DELETE", "auto_delete"},
		{"INTERNAL", "internal"}, heldColumn, {"ARGUMENTS", "arguments"}}},
	"bindings": {"bindings", true, []column{{"SOURCE", "source"}, {"KIND", "destination_type"}, {"DESTINATION", "destination"},
		{"KEY", "routing_key"}, {"ARGUMENTS", "arguments"}}},
	"connections": {"connections", false, []column{{"NAME", "name"}, {"USER", "user"}, {"VHOST", "vhost"}, {"PROTOCOL", "protocol"},
		{"STATE", "state"}, {"CHANNELS", "channels"}, {"CLIENT", "client_properties.product"}, clientIDColumn, containerColumn, givenNameColumn, nodeColumn}},
	"channels": {"channels", false, []column{{"NAME", "name"}, {"USER", "user"}, {"VHOST", "vhost"}, {"CONSUMERS", "consumer_count"},
		{"UNACKED", "messages_unacknowledged"}, {"UNCONFIRMED", "messages_unconfirmed"}, {"PREFETCH", "prefetch_count"}}},
	"consumers": {"consumers", true, []column{{"QUEUE", "queue.name"}, {"TAG", "consumer_tag"}, {"ACK", "ack_required"}, {"PREFETCH", "prefetch_count"},
		{"ACTIVE", "active"}, {"CHANNEL", "channel_details.name"}, lagColumn}},
	"shovels": {"shovels", true, []column{{"NAME", "name"}, {"STATE", "state"}, {"SOURCE", "src_uri"}, {"FROM-QUEUE", "src_queue"}, fromAddressColumn,
		{"DESTINATION", "dest_uri"}, {"TO-QUEUE", "dest_queue"}, toAddressColumn, {"FORWARDED", "forwarded"}, refusedColumn, {"PROBLEM", "reason"}}},
	"federation-links": {"federation-links", true, []column{{"ID", "id"}, {"EXCHANGE", "exchange"}, {"QUEUE", "queue"}, {"UPSTREAM", "upstream"},
		{"URI", "uri"}, {"STATUS", "status"}, {"FORWARDED", "forwarded"}, refusedColumn, {"PROBLEM", "error"}}},
	"upstream-sets": {upstreamSetsPath, true, []column{{"NAME", "name"}, {"MEMBERS", "value"}}},
	"upstreams": {upstreamsPath, true, []column{{"NAME", "name"}, {"URI", "value.uri"}, {"EXCHANGE", "value.exchange"}, {"QUEUE", "value.queue"},
		{"ACK-MODE", "value.ack-mode"}, {"MAX-HOPS", "value.max-hops"}}},
	"users":       {"users", false, []column{{"NAME", "name"}, {"TAGS", "tags"}, {"LIMITS", "limits"}}},
	"vhosts":      {"vhosts", false, []column{{"NAME", "name"}, {"DESCRIPTION", "description"}, {"MESSAGES", "messages"}, {"QUEUE TYPE", "default_queue_type"}}},
	"policies":    {"policies", true, []column{{"NAME", "name"}, {"PATTERN", "pattern"}, {"APPLIES TO", "apply-to"}, {"PRIORITY", "priority"}, {"DEFINITION", "definition"}}},
	"permissions": {"permissions", false, []column{{"USER", "user"}, {"VHOST", "vhost"}, {"CONFIGURE", "configure"}, {"WRITE", "write"}, {"READ", "read"}}},

	"topic-permissions": {"topic-permissions", false, []column{{"USER", "user"}, {"VHOST", "vhost"}, {"EXCHANGE", "exchange"}, {"WRITE", "write"}, {"READ", "read"}}},
	"user-limits":       {"user-limits", false, []column{{"USER", "user"}, {"MAX-CONNECTIONS", "value.max-connections"}, {"MAX-CHANNELS", "value.max-channels"}}},
	"vhost-limits":      {"vhost-limits", false, []column{{"VHOST", "vhost"}, {"MAX-CONNECTIONS", "value.max-connections"}, {"MAX-QUEUES", "value.max-queues"}}},
	"mqtt-sessions": {"mqtt/sessions", true, []column{{"CLIENT-ID", "client_id"}, {"USER", "user"}, {"STATE", "state"},
		{"SUBSCRIPTIONS", "subscription_count"}, {"MESSAGES", "messages"}, {"EXPIRY-SECONDS", "expiry_interval"}, {"WILL", "will.topic"}}},
}

// listNames are the kinds of objects in the order of the manual.
var listNames = []string{"queues", "exchanges", "bindings", "connections", "channels", "consumers", "users", "vhosts", "policies", "permissions", "shovels",
	"federation-links", "upstreams", "upstream-sets",
	"streams", "stream-consumers", "stream-publishers", "super-streams", "kafka-groups", "kafka-transactions", "kafka-acls",
	"topic-permissions", "user-limits", "vhost-limits", "mqtt-sessions"}

func (x *ctl) showVerbs() []*cobra.Command {
	var allVHosts bool
	var sort string
	list := x.verb("list KIND", "List "+strings.Join(listNames, ", "), func(args []string) error {
		l, ok := lists[args[0]]
		if !ok {
			if meant, ok := misspelt.Meant(args[0], listNames); ok {
				return usagef("cannot list %s: did you mean %s?", args[0], meant)
			}
			return usagef("cannot list %s: use one of %s", args[0], strings.Join(listNames, ", "))
		}
		path := api.Path(l.path)
		if l.scoped && allVHosts {
			vhost := column{"VHOST", "vhost"}
			if l.path == "consumers" || l.path == "stream/publishers" {
				vhost.field = "queue.vhost"
			}
			l.columns = append([]column{vhost}, l.columns...)
		} else if l.scoped {
			path = api.Path(l.path, x.vhost)
		}
		var query string
		if sort != "" {
			var err error
			query, err = sortQuery(sort, args[0], l.columns)
			if err != nil {
				return err
			}
		}
		query = streamListQuery(args[0], query)
		if l.path == kafkaGroupsPath && !x.asJSON {
			query += kafkaGroupTotals
		}
		p, err := x.call("GET", path+query, nil)
		if err != nil {
			return err
		}
		if args[0] == "stream-consumers" && !x.asJSON {
			defer x.mentionKafkaGroups(allVHosts)
		}
		return x.show(p, l.columns)
	})
	list.Flags().BoolVarP(&allVHosts, "all-vhosts", "A", false, "list the objects of every vhost")
	list.Flags().StringVar(&sort, "sort", "", "sort by this `column`, or queues by depth; counts sort largest first")
	return []*cobra.Command{
		x.verb("overview", "Show totals and rates", func([]string) error { return x.overview() }),
		x.verb("memory", "Show memory usage by category", func([]string) error { return x.memory() }),
		list,
	}
}

// pausedColumn is shown only if a queue is paused.
var pausedColumn = column{"DELIVERY", "state"}

// sortQuery returns the query string that makes the API sort a list by a column heading.
func sortQuery(heading, kind string, columns []column) (string, error) {
	// The API has no fields for the columns that are computed here.
	columns = slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return c == storedColumn || c == compactedColumn })
	if kind == "queues" {
		columns = append([]column{{"DEPTH", "messages"}, {"MESSAGES", "messages"}}, columns...)
	}
	var headings []string
	for _, c := range columns {
		if strings.EqualFold(c.head, heading) {
			isCount := strings.HasPrefix(c.field, "messages") || strings.HasSuffix(c.field, "_count") ||
				c.field == "consumers" || c.field == "channels" || c == lagColumn || c == maxLagColumn ||
				strings.HasSuffix(c.field, "_bytes") || c.field == "lag"
			return fmt.Sprintf("?sort=%s&sort_reverse=%t", c.field, isCount), nil
		}
		headings = append(headings, strings.ToLower(c.head))
	}
	return "", usagef("invalid --sort %q: use one of %s", heading, strings.Join(headings, ", "))
}

// memoryCategories translates the names in the RabbitMQ-compatible API to what FireMQ reports there.
var memoryCategories = map[string]string{
	"binary":               "messages",
	"msg_index":            "queue indexes",
	"queue_procs":          "queues",
	"mnesia":               "exchanges and bindings",
	"other_ets":            "journal buffers",
	"connection_readers":   "receive buffers",
	"connection_writers":   "send buffers",
	"connection_channels":  "channels",
	"connection_other":     "connections",
	"code":                 "program code",
	"other_proc":           "goroutine stacks",
	"other_system":         "Go runtime",
	"allocated_unused":     "free heap and garbage",
	"reserved_unallocated": "mapped files and other",
}

// memory shows the kinds that take something, the largest first.
func (x *ctl) memory() error {
	p, err := x.call("GET", api.Path("overview"), nil)
	if err != nil {
		return err
	}
	o, err := decodeOverview(p)
	if err != nil {
		return err
	}
	if p, err = x.call("GET", api.Path("nodes", o.Node, "memory"), nil); err != nil {
		return err
	}
	if x.asJSON {
		return x.raw(p)
	}
	var answer struct {
		Memory map[string]json.RawMessage `json:"memory"`
	}
	var total map[string]int64
	if json.Unmarshal(p, &answer) != nil || json.Unmarshal(answer.Memory["total"], &total) != nil {
		return errors.New("invalid response from the management API")
	}
	type use struct {
		name  string
		bytes int64
	}
	uses := []use{{"total (resident)", total["rss"]}}
	for name, raw := range answer.Memory {
		var n int64
		if json.Unmarshal(raw, &n) == nil && n > 0 {
			if o.ProductName != "RabbitMQ" || strings.HasPrefix(o.Node, "firemq@") {
				name = cmp.Or(memoryCategories[name], name)
			}
			uses = append(uses, use{name, n})
		}
	}
	slices.SortStableFunc(uses[1:], func(a, b use) int { return cmp.Or(cmp.Compare(b.bytes, a.bytes), strings.Compare(a.name, b.name)) })
	w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, u := range uses {
		fmt.Fprintf(w, "%.1f MiB\t %s\n", float64(u.bytes)/(1<<20), printable(u.name))
	}
	return w.Flush()
}

// decodeOverview accepts RabbitMQ's response too, which has [] for some empty objects.
func decodeOverview(p []byte) (o api.Overview, err error) {
	err = json.Unmarshal(p, &o)
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); err != nil && !(ok && mismatch.Field != "" && mismatch.Value == "array") {
		return o, fmt.Errorf("invalid response from the management API: %w", err)
	}
	return o, nil
}

func (x *ctl) overview() error {
	p, err := x.call("GET", api.Path("overview"), nil)
	if err != nil {
		return err
	}
	if x.asJSON {
		return x.raw(p)
	}
	o, err := decodeOverview(p)
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0)
	n := o.ObjectTotals
	messages := fmt.Sprintf("%d ready, %d unacknowledged", o.QueueTotals.Ready-o.MessagesStored, o.QueueTotals.Unacknowledged)
	queues := count(n.Queues-o.Streams, "queue")
	if o.Streams > 0 {
		messages += fmt.Sprintf(", %d stored in streams", o.MessagesStored)
		queues += ", " + count(o.Streams, "stream")
	}
	if o.MessagesDLX > 0 {
		messages += ", " + count(o.MessagesDLX, "retained dead letter")
	}
	for _, l := range [][2]string{
		{"Broker", printable(fmt.Sprintf("%s %s, %s", o.ProductName, o.ProductVersion, o.ClusterName))},
		{"Messages", messages},
		{"Rates", fmt.Sprintf("%.1f/s published, %.1f/s delivered, %.1f/s acknowledged",
			o.MessageStats.Rate("publish"), o.MessageStats.Rate("deliver_get"), o.MessageStats.Rate("ack"))},
		{"Objects", strings.Join([]string{queues, count(n.Exchanges, "exchange"), count(n.Connections, "connection"),
			count(n.Channels, "channel"), count(n.Consumers, "consumer")}, ", ")},
	} {
		fmt.Fprintf(w, "%s\t%s\n", l[0], l[1])
	}
	clustered := x.printNodes(w, o.Node)
	for i, l := range o.Listeners {
		head := ""
		if i == 0 {
			head = "Listeners"
		}
		fmt.Fprintf(w, "%s\t%s on %s port %d", head, l.Protocol, l.IPAddress, l.Port)
		if clustered {
			fmt.Fprint(w, " of ", printable(l.Node))
		}
		fmt.Fprintln(w)
	}
	return w.Flush()
}

// printNodes lists the members of a cluster. It prints nothing for a standalone broker, or if the
// user may not see nodes.
func (x *ctl) printNodes(w io.Writer, leader string) (printed bool) {
	var nodes []struct {
		Name    string
		Running bool
	}
	err := x.getJSON(api.Path("nodes")+"?columns=name,running", &nodes)
	if err != nil || len(nodes) < 2 {
		return false
	}
	head := "Nodes"
	for _, n := range nodes {
		state := "unreachable"
		if n.Running {
			state = "running"
		}
		if n.Name == leader {
			state += ", leader"
		}
		fmt.Fprintf(w, "%s\t%s %s\n", head, printable(n.Name), state)
		head = ""
	}
	return true
}
