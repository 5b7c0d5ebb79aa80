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

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/misspelt"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/mgmt/api"
)

// column is one column of a table: its heading, and the path of its field.
type column struct {
	head, field string
	shown       condition
}

// condition reports whether a table with these rows shows the column of a field.
type condition func(rows []map[string]any, field string) bool

func always([]map[string]any, string) bool { return true }

func ifSet(rows []map[string]any, field string) bool { return hasOther(rows, field, "") }

func ifNonzero(rows []map[string]any, field string) bool { return hasOther(rows, field, "", "0") }

func ifVaried(rows []map[string]any, field string) bool {
	return len(rows) > 0 && hasOther(rows, field, cell(rows[0], field))
}

func ifAny(matches func(row map[string]any) bool) condition {
	return func(rows []map[string]any, _ string) bool { return slices.ContainsFunc(rows, matches) }
}

func hasOther(rows []map[string]any, field string, values ...string) bool {
	return slices.ContainsFunc(rows, func(row map[string]any) bool { return !slices.Contains(values, cell(row, field)) })
}

var (
	retainedColumn    = column{"RETAINED", "messages_dlx", ifNonzero}
	retryingColumn    = column{"RETRYING", "messages_retrying", ifNonzero}
	earlyColumn       = column{"DELIVER-EARLY", "deliver_early", ifSet}
	heldColumn        = column{"HELD", "messages_delayed", ifNonzero}
	pausedColumn      = column{"DELIVERY", "state", ifAny(func(row map[string]any) bool { return row["state"] == "paused" })}
	nodeColumn        = column{"NODE", "node", ifVaried}
	clientIDColumn    = column{"CLIENT-ID", "client_properties.client_id", ifSet}
	givenNameColumn   = column{"CONNECTION-NAME", "client_properties.connection_name", ifSet}
	containerColumn   = column{"CONTAINER-ID", "container_id", ifSet}
	lagColumn         = column{"LAG", "offset_lag", ifSet}
	fromAddressColumn = column{"FROM-ADDRESS", "src_address", ifSet}
	toAddressColumn   = column{"TO-ADDRESS", "dest_address", ifSet}
	sizeColumn        = column{"SIZE", "stored_bytes", ifSet}
	refusedColumn     = column{"REFUSED", "refused_message.id", ifSet}
)

// show prints a list as a table, or as it came.
func (x *ctl) show(p []byte, columns []column) error {
	if x.asJSON {
		return x.raw(p)
	}
	var rows []map[string]any
	if err := apiclient.Decode(p, &rows); err != nil {
		return err
	}
	for _, row := range rows {
		showAsStream(row)
		showPrefixLimits(row)
		hideUpstreamCredentials(row)
	}
	columns = slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return !c.shown(rows, c.field) })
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

// listing is a kind of object for the verb list.
type listing struct {
	all     ops.Locator
	inVHost ops.Locator // nil if --vhost does not apply
	columns []column
}

func (l listing) call(vhost string, allVHosts bool) ops.Call {
	if l.inVHost == nil || allVHosts {
		return l.all()
	}
	return l.inVHost(vhost)
}

func filtered[In, Out any](list *ops.Op[In, Out], in In) ops.Locator {
	return func(names ...string) ops.Call { return list.With(in, names...) }
}

// lagFields order these lists unless --sort is given.
var lagFields = map[string]string{"streams": "max_offset_lag", "stream-consumers": "offset_lag", "kafka-groups": "lag"}

func largestFirst(field string) ops.SortQuery {
	return ops.SortQuery{Sort: field, SortReverse: ops.Set(true)}
}

var policyColumns = []column{{"NAME", "name", always}, {"PATTERN", "pattern", always}, {"APPLIES TO", "apply-to", always}, {"PRIORITY", "priority", always}, {"DEFINITION", "definition", always}}

var lists = map[string]listing{
	"queues": {ops.ListQueues.At, ops.ListVHostQueues.At, []column{{"NAME", "name", always}, {"TYPE", "type", always}, {"DURABLE", "durable", always}, {"READY", "messages_ready", always},
		{"UNACKED", "messages_unacknowledged", always}, {"DELAYED", "messages_delayed", always}, retryingColumn, retainedColumn, {"CONSUMERS", "consumers", always}, pausedColumn,
		{"POLICY", "policy", always}, {"ARGUMENTS", "arguments", always}, sizeColumn, storedColumn, earlyColumn}},
	"streams":           {filtered(&ops.ListQueues, onlyStreams), filtered(&ops.ListVHostQueues, onlyStreams), streamColumns},
	"stream-consumers":  {filtered(&ops.ListConsumers, ofStreams), filtered(&ops.ListVHostConsumers, ofStreams), streamConsumerColumns},
	"stream-publishers": {ops.ListStreamPublishers.At, ops.ListVHostStreamPublishers.At, streamPublisherColumns},
	"super-streams":     {ops.ListSuperStreams.At, ops.ListVHostSuperStreams.At, superStreamColumns},
	"topics":            {ops.ListTopics.At, ops.ListVHostTopics.At, topicColumns},
	"kafka-groups":      {ops.ListKafkaGroups.At, ops.ListVHostKafkaGroups.At, kafkaGroupColumns},
	"kafka-acls":        {ops.ListKafkaACLs.At, ops.ListVHostKafkaACLs.At, kafkaACLColumns},

	"kafka-transactions": {ops.ListKafkaTransactions.At, ops.ListVHostKafkaTransactions.At, kafkaTransactionColumns},
	"exchanges": {ops.ListExchanges.At, ops.ListVHostExchanges.At, []column{{"NAME", "name", always}, {"TYPE", "type", always}, {"DURABLE", "durable", always}, {"AUTO-DELETE", "auto_delete", always},
		{"INTERNAL", "internal", always}, heldColumn, {"ARGUMENTS", "arguments", always}}},
	"bindings": {ops.ListBindings.At, ops.ListVHostBindings.At, []column{{"SOURCE", "source", always}, {"KIND", "destination_type", always}, {"DESTINATION", "destination", always},
		{"KEY", "routing_key", always}, {"ARGUMENTS", "arguments", always}}},
	"connections": {ops.ListConnections.At, nil, []column{{"NAME", "name", always}, {"USER", "user", always}, {"VHOST", "vhost", always}, {"PROTOCOL", "protocol", always},
		{"STATE", "state", always}, {"CHANNELS", "channels", always}, {"CLIENT", "client_properties.product", always}, clientIDColumn, containerColumn, givenNameColumn, nodeColumn,
		{"BLOCKED-BY", "blocked_by", ifSet}}},
	"channels": {ops.ListChannels.At, nil, []column{{"NAME", "name", always}, {"USER", "user", always}, {"VHOST", "vhost", always}, {"CONSUMERS", "consumer_count", always},
		{"UNACKED", "messages_unacknowledged", always}, {"UNCONFIRMED", "messages_unconfirmed", always}, {"PREFETCH", "prefetch_count", always}}},
	"consumers": {ops.ListConsumers.At, ops.ListVHostConsumers.At, []column{{"QUEUE", "queue.name", always}, {"TAG", "consumer_tag", always}, {"ACK", "ack_required", always}, {"PREFETCH", "prefetch_count", always},
		{"ACTIVE", "active", always}, {"CHANNEL", "channel_details.name", always}, lagColumn}},
	"shovels": {ops.ListShovels.At, ops.ListVHostShovels.At, []column{{"NAME", "name", always}, {"STATE", "state", always}, {"SOURCE", "src_uri", always}, {"FROM-QUEUE", "src_queue", always}, fromAddressColumn,
		{"DESTINATION", "dest_uri", always}, {"TO-QUEUE", "dest_queue", always}, toAddressColumn, {"FORWARDED", "forwarded", always}, refusedColumn, {"PROBLEM", "reason", always}}},
	"federation-links": {ops.ListFederationLinks.At, ops.ListVHostFederationLinks.At, []column{{"ID", "id", always}, {"EXCHANGE", "exchange", always}, {"QUEUE", "queue", always}, {"UPSTREAM", "upstream", always},
		{"URI", "uri", always}, {"STATUS", "status", always}, {"FORWARDED", "forwarded", always}, refusedColumn, {"PROBLEM", "error", always}}},
	"upstream-sets": {ofComponent(ops.ListComponentParameters.At, linkdef.ComponentUpstreamSet),
		ofComponent(ops.ListVHostParameters.At, linkdef.ComponentUpstreamSet),
		[]column{{"NAME", "name", always}, {"MEMBERS", "value", always}}},
	"upstreams": {ofComponent(ops.ListComponentParameters.At, linkdef.ComponentUpstream),
		ofComponent(ops.ListVHostParameters.At, linkdef.ComponentUpstream),
		[]column{{"NAME", "name", always}, {"URI", "value.uri", always}, {"EXCHANGE", "value.exchange", always}, {"QUEUE", "value.queue", always},
			{"ACK-MODE", "value.ack-mode", always}, {"MAX-HOPS", "value.max-hops", always}}},
	"users": {ops.ListUsers.At, nil, []column{{"NAME", "name", always}, {"TAGS", "tags", always}, {"LIMITS", "limits", always}}},
	"vhosts": {ops.ListVHosts.At, nil, []column{{"NAME", "name", always}, {"DESCRIPTION", "description", always}, {"MESSAGES", "messages", always}, {"QUEUE TYPE", "default_queue_type", always},
		sizeColumn, {"QUEUES", "queue_count", ifSet}, {"EXCHANGES", "exchange_count", ifSet}, {"BINDINGS", "binding_count", ifSet}}},
	"policies":    {ops.ListPolicies.At, ops.ListVHostPolicies.At, policyColumns},
	"permissions": {ops.ListPermissions.At, nil, []column{{"USER", "user", always}, {"VHOST", "vhost", always}, {"CONFIGURE", "configure", always}, {"WRITE", "write", always}, {"READ", "read", always}}},

	"operator-policies": {ops.ListOperatorPolicies.At, ops.ListVHostOperatorPolicies.At, policyColumns},
	"topic-permissions": {ops.ListTopicPermissions.At, nil, []column{{"USER", "user", always}, {"VHOST", "vhost", always}, {"EXCHANGE", "exchange", always}, {"WRITE", "write", always}, {"READ", "read", always}}},
	"user-limits":       {ops.ListUserLimits.At, nil, limitColumns(quota.User)},
	"vhost-limits":      {ops.ListVHostLimits.At, nil, limitColumns(quota.VHost)},
	"mqtt-sessions": {ops.ListMQTTSessions.At, ops.ListVHostMQTTSessions.At, []column{{"CLIENT-ID", "client_id", always}, {"USER", "user", always}, {"STATE", "state", always},
		{"SUBSCRIPTIONS", "subscription_count", always}, {"MESSAGES", "messages", always}, {"EXPIRY-SECONDS", "expiry_interval", always}, {"WILL", "will.topic", always}}},
}

// listNames are the kinds of objects in the order of the manual.
var listNames = []string{"queues", "exchanges", "bindings", "connections", "channels", "consumers", "users", "vhosts", "policies", "permissions", "shovels",
	"federation-links", "upstreams", "upstream-sets",
	"streams", "stream-consumers", "stream-publishers", "super-streams", "topics", "kafka-groups", "kafka-transactions", "kafka-acls",
	"topic-permissions", "user-limits", "vhost-limits", "mqtt-sessions", "operator-policies"}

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
		call := l.call(x.vhost, allVHosts)
		if l.inVHost != nil && allVHosts {
			vhost := column{"VHOST", "vhost", always}
			if l.columns[0].field == "queue.name" { // consumers and publishers
				vhost.field = "queue.vhost"
			}
			l.columns = append([]column{vhost}, l.columns...)
		}
		if sort != "" {
			var err error
			call.Common.SortQuery, err = sortQuery(sort, args[0], l.columns)
			if err != nil {
				return err
			}
		} else if field := lagFields[args[0]]; field != "" {
			call.Common.SortQuery = largestFirst(field)
		}
		if args[0] == "kafka-groups" && !x.asJSON {
			call = call.Columns(kafkaGroupTotals)
		}
		p, err := x.call(call)
		if err != nil {
			return err
		}
		if args[0] == "stream-consumers" && !x.asJSON {
			defer x.mentionKafkaGroups(allVHosts)
		}
		return x.show(p, l.columns)
	})
	list.Long = list.Short + `.

These columns differ in their units:

  STORED  the number of messages in a stream or topic
  BYTES   the stored bytes of those messages
  SIZE    the stored bytes of a queue or vhost, which are the bodies with their properties`
	list.Flags().BoolVarP(&allVHosts, "all-vhosts", "A", false, "list the objects of every vhost")
	list.Flags().StringVar(&sort, "sort", "", "sort by this `column`, or queues by depth; counts sort largest first")
	return []*cobra.Command{
		x.verb("overview", "Show totals and rates", func([]string) error { return x.overview() }),
		x.verb("memory", "Show memory usage by category", func([]string) error { return x.memory() }),
		list,
	}
}

// sortQuery returns the query that makes the API sort a list by a column heading.
func sortQuery(heading, kind string, columns []column) (ops.SortQuery, error) {
	// The API has no fields for the columns that are computed here.
	columns = slices.DeleteFunc(slices.Clone(columns), func(c column) bool {
		return c.field == storedColumn.field || c.field == compactedColumn.field || c.field == prefixLimitsColumn.field
	})
	if kind == "queues" {
		columns = append([]column{{"DEPTH", "messages", always}, {"MESSAGES", "messages", always}}, columns...)
	}
	var headings []string
	for _, c := range columns {
		if strings.EqualFold(c.head, heading) {
			isCount := strings.HasPrefix(c.field, "messages") || strings.HasSuffix(c.field, "_count") ||
				c.field == "consumers" || c.field == "channels" || c.field == lagColumn.field || c.field == maxLagColumn.field ||
				strings.HasSuffix(c.field, "_bytes") || c.field == "lag"
			return ops.SortQuery{Sort: c.field, SortReverse: ops.Set(isCount)}, nil
		}
		headings = append(headings, strings.ToLower(c.head))
	}
	return ops.SortQuery{}, usagef("invalid --sort %q: use one of %s", heading, strings.Join(headings, ", "))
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
	p, err := x.call(ops.GetOverview.At())
	if err != nil {
		return err
	}
	o, err := decodeOverview(p)
	if err != nil {
		return err
	}
	if p, err = x.call(ops.GetNodeMemory.At(o.Node)); err != nil {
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
			if o.ProductName != "RabbitMQ" || strings.HasPrefix(o.ErlangVersion, "go") {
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
	p, err := x.call(ops.GetOverview.At())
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
	err := x.api().Read(ops.ListNodes.At().Columns("name,running"), &nodes)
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
