package rabbitmqctl

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/ops"
)

// This file has the commands of rabbitmq-streams and of the other protocol plugins.

func streamCommands() []command {
	const vhost, group = "[--vhost <vhost>]", "--stream <stream> --reference <reference> [--vhost <vhost>]"
	return []command{
		{name: "add_super_stream", least: 1, most: 1, run: addSuperStream, form: "<name> " + vhost +
			" [--partitions <count> | --binding-keys <keys>] [--max-length-bytes <size>] [--max-age <ISO 8601 duration>]" +
			" [--stream-max-segment-size-bytes <size>] [--leader-locator <strategy>] [--initial-cluster-size <count>]"},
		{name: "delete_super_stream", form: "<name> " + vhost, least: 1, most: 1, run: deleteSuperStream},
		{name: "restart_stream", form: "<stream> " + vhost, least: 1, most: 1, run: restartStream},
		{name: "reset_offset", form: group, run: resetOffset},
		{name: "activate_stream_consumer", form: group, run: activateConsumer},
		boxed(command{name: "stream_status", form: "<stream> " + vhost, least: 1, most: 1, run: streamStatus}),
		boxed(command{name: "list_stream_tracking", form: "<stream> [--all | --offset | --writer] " + vhost, least: 1, most: 1, run: listTracking}),
		boxed(streamConnectionList.command("list_stream_connections", "", 0, 0)),
		boxed(streamConsumerList.command("list_stream_consumers", vhost, 0, 0)),
		boxed(streamPublisherList.command("list_stream_publishers", vhost, 0, 0)),
		boxed(groupList.command("list_stream_consumer_groups", vhost, 0, 0)),
		boxed(groupConsumerList.command("list_stream_group_consumers", group, 0, 0)),
		stompConnectionList.command("list_stomp_connections", "", 0, 0),
		mqttConnectionList.command("list_mqtt_connections", "", 0, 0),
		absent("add_replica", "every node stores all streams; use 'firemq cluster add'"),
		absent("delete_replica", "every node stores all streams; use 'firemq cluster remove'"),
		absent("coordinator_status", "streams share the cluster's Raft log; use 'firemq cluster status'"),
	}
}

// boxed makes pretty_table the default formatter of a command.
func boxed(k command) command {
	run := k.run
	k.run = func(c *call) error {
		c.options["formatter"] = cmp.Or(c.options["formatter"], "pretty_table")
		return run(c)
	}
	return k
}

// pluginFields maps the plugins' column names to the fields of the API.
var pluginFields = map[string]string{
	"conn_name": "name", "connection_state": "state", "heartbeat": "timeout", "auth_login": "user",
	"client_id": "client_properties.client_id", "stream": "queue.name", "connection_name": "connection_details.name",
	"messages_consumed": "consumed", "messages_published": "published", "messages_confirmed": "confirmed",
	"messages_errored": "errored",
}

func pluginValue(o object, column string) (any, bool) {
	switch column {
	case "pid":
		return pid(o.text("name"), nil), true
	case "connection_pid":
		return pid(o.text("connection_details.name"), nil), true
	case "node":
		return cmp.Or(o.text("node"), o.text("connection_details.node")), true
	}
	field, ok := pluginFields[column]
	return o.at(field), ok
}

// protocolConnections lists the connections of one protocol, including those over WebSocket.
func protocolConnections(protocol string, defaults []string, more ...string) list {
	return list{
		columns: append(more, "pid", "conn_name", "connection_state", "node", "user", "vhost", "auth_mechanism", "client_properties",
			"connected_at", "protocol", "host", "port", "peer_host", "peer_port", "ssl", "ssl_protocol", "ssl_key_exchange",
			"ssl_cipher", "ssl_hash", "peer_cert_subject", "peer_cert_issuer", "peer_cert_validity", "frame_max", "heartbeat",
			"recv_oct", "recv_cnt", "send_oct", "send_cnt", "send_pend"),
		defaults: defaults,
		from:     connectionList.from,
		first:    saying("Listing " + protocol + " connections ..."),
		value:    pluginValue,
		keep:     func(_ *call, o object) bool { return strings.Contains(o.text("protocol"), protocol) },
	}
}

var (
	streamConnectionList = protocolConnections("stream", []string{"node", "conn_name"})
	stompConnectionList  = protocolConnections("STOMP", []string{"conn_name"}, "auth_login")
	mqttConnectionList   = protocolConnections("MQTT", []string{"client_id", "conn_name"}, "client_id")
)

var consumerColumns = []string{
	"connection_pid", "node", "subscription_id", "stream", "messages_consumed", "offset", "offset_lag", "credits",
	"active", "activity_status", "properties",
}

var streamConsumerList = list{
	columns:  consumerColumns,
	defaults: consumerColumns[2:],
	from:     func(c *call) ops.Call { return ops.ListVHostStreamConsumers.At(c.vhost()) },
	first:    saying("Listing stream consumers ..."),
	value:    pluginValue,
}

var publisherColumns = []string{
	"connection_pid", "node", "publisher_id", "stream", "reference", "messages_published", "messages_confirmed", "messages_errored",
}

var streamPublisherList = list{
	columns:  publisherColumns,
	defaults: publisherColumns[2:],
	from:     func(c *call) ops.Call { return ops.ListVHostStreamPublishers.At(c.vhost()) },
	first:    saying("Listing stream publishers ..."),
	value:    pluginValue,
}

var groupList = list{
	columns: []string{"stream", "reference", "partition_index", "consumers"},
	load:    (*call).groupSummaries,
	first:   saying("Listing stream consumer groups ..."),
}

var groupConsumerList = list{
	columns: []string{"subscription_id", "connection_name", "state"},
	load:    (*call).group,
	first:   saying("Listing group consumers ..."),
	value: func(o object, column string) (any, bool) {
		switch {
		case column != "state":
			return pluginValue(o, column)
		case o["active"] == true:
			return "active (connected)", true
		}
		return "waiting (connected)", true
	},
}

type groupKey struct{ stream, reference string }

// groups returns the single active consumers of the vhost.
func (c *call) groups() (map[groupKey][]object, error) {
	var all []object
	err := c.get(streamConsumerList.from(c), &all)
	groups := map[groupKey][]object{}
	for _, o := range all {
		if o.text("properties.single-active-consumer") == "true" {
			key := groupKey{o.text("queue.name"), o.text("properties.name")}
			groups[key] = append(groups[key], o)
		}
	}
	return groups, err
}

// selectedGroup returns the options --stream and --reference.
func (c *call) selectedGroup() (groupKey, error) {
	if !c.has("stream") || !c.has("reference") {
		return groupKey{}, c.badArguments("not enough arguments.")
	}
	return groupKey{c.options["stream"], c.options["reference"]}, nil
}

func (c *call) group() ([]object, error) {
	key, err := c.selectedGroup()
	if err != nil {
		return nil, err
	}
	groups, err := c.groups()
	if err == nil && groups[key] == nil {
		err = failed(exitUnavailable, "The group does not exist")
	}
	return groups[key], err
}

func (c *call) groupSummaries() (rows []object, err error) {
	groups, err := c.groups()
	if err != nil {
		return nil, err
	}
	for key, members := range groups {
		var index any = -1
		if super := members[0].text("properties.super-stream"); super != "" {
			var bindings []object
			if err := c.get(ops.ListBindingsBetween.At(c.vhost(), super, "q", key.stream), &bindings); err != nil {
				return nil, err
			}
			if len(bindings) > 0 {
				index = bindings[0].at("arguments.x-stream-partition-order")
			}
		}
		rows = append(rows, object{"stream": key.stream, "reference": key.reference, "partition_index": index, "consumers": len(members)})
	}
	slices.SortStableFunc(rows, func(a, b object) int {
		return cmp.Or(cmp.Compare(a.text("stream"), b.text("stream")), cmp.Compare(a.text("reference"), b.text("reference")))
	})
	return rows, nil
}

// activateConsumer only checks that the group exists, because a group always has an active consumer.
func activateConsumer(c *call) error {
	c.announce("Activating a consumer in the group ...")
	if _, err := c.group(); err != nil {
		return err
	}
	return c.result("OK", passed)
}

func noStream() error { return failed(exitUnavailable, "The stream does not exist") }

func (c *call) tracking(stream string) (tracked map[string]map[string]any, err error) {
	err = c.get(ops.GetStreamTracking.At(c.vhost(), stream), &tracked)
	return tracked, otherwise(err, noStream())
}

func listTracking(c *call) error {
	if c.has("offset") && c.has("writer") || c.has("all") && (c.has("offset") || c.has("writer")) {
		return c.badArguments("Specify only one of --all, --offset, --writer.")
	}
	c.announce("Listing tracking information for stream %s ...", c.args[0])
	tracked, err := c.tracking(c.args[0])
	if err != nil {
		return err
	}
	kinds := []string{"writer", "offset"}
	if i := slices.IndexFunc(kinds, c.has); i >= 0 {
		kinds = kinds[i : i+1]
	}
	var rows [][]any
	for _, kind := range kinds {
		values := tracked[kind+"s"]
		for _, name := range slices.Sorted(maps.Keys(values)) {
			rows = append(rows, []any{kind, name, values[name]})
		}
	}
	return c.rows([]string{"type", "name", "tracking_value"}, rows)
}

func resetOffset(c *call) error {
	key, err := c.selectedGroup()
	if err != nil {
		return err
	}
	c.announce("Resetting stored offset ...")
	tracked, err := c.tracking(key.stream)
	if err != nil {
		return err
	}
	if tracked["offsets"][key.reference] == nil {
		return failed(exitUnavailable, "There is no stored offset for this reference")
	}
	if err := c.do(ops.PutStreamOffset.With(ops.StreamOffset{Offset: ops.Set[uint64](0)}, c.vhost(), key.stream, key.reference)); err != nil {
		return err
	}
	return c.result("Done", passed)
}

// stream returns the stream that the first argument names.
func (c *call) stream() (q object, err error) {
	err = c.get(ops.GetQueue.At(c.vhost(), c.args[0]), &q)
	if status(err) == 404 || err == nil && q.text("type") != "stream" {
		return nil, noStream()
	}
	return q, err
}

// streamStatus has one row, because the cluster replicates all streams through one log.
func streamStatus(c *call) error {
	q, err := c.stream()
	if err != nil {
		return err
	}
	c.announce("Status of stream %s on node %s ...", c.args[0], q.text("node"))
	const epoch = 1 // as in delivered chunks
	return c.rows([]string{"role", "node", "epoch", "offset", "committed_offset", "first_offset", "readers", "segments"}, [][]any{{
		"writer", q["node"], epoch, q["committed_offset"], q["committed_offset"], q["first_offset"], q["consumers"], q["segments"],
	}})
}

// restartStream makes the stream's clients reconnect. A stream has no process to restart.
func restartStream(c *call) error {
	c.announce("Restarting stream %s...", c.args[0])
	q, err := c.stream()
	if err != nil {
		return err
	}
	var publishers, consumers []object
	if err := cmp.Or(c.get(streamPublisherList.from(c), &publishers), c.get(streamConsumerList.from(c), &consumers)); err != nil {
		return err
	}
	reason := ops.CloseReason{Reason: "stream restarted"}
	// Waiting consumers go first, so that they do not take over just before they are closed.
	waiting := slices.DeleteFunc(slices.Clone(consumers), func(o object) bool { return o["active"] == true })
	for _, o := range slices.Concat(waiting, consumers, publishers) {
		if o.text("queue.name") != c.args[0] {
			continue
		}
		if err := c.do(ops.CloseConnection.With(reason, o.text("connection_details.name"))); otherwise(err, nil) != nil {
			return err
		}
	}
	return c.result(q.text("node"), passed)
}

func addSuperStream(c *call) error {
	arguments, err := c.streamArguments()
	if err != nil {
		return err
	}
	body := ops.SuperStreamDeclaration{Arguments: ops.Arguments(arguments)}
	if c.has("binding-keys") {
		body.BindingKeys = new(c.options["binding-keys"])
	}
	if c.has("partitions") {
		body.Partitions = ops.SetAs[int](c.options["partitions"])
	} else if body.BindingKeys == nil {
		body.Partitions = ops.Set(3)
	}
	c.announce("Adding a super stream...")
	return c.changeSuperStream(ops.PutSuperStream.With(body, c.vhost(), c.args[0]), "created")
}

func deleteSuperStream(c *call) error {
	c.announce("Deleting a super stream...")
	return c.changeSuperStream(ops.DeleteSuperStream.At(c.vhost(), c.args[0]), "deleted")
}

func (c *call) changeSuperStream(op ops.Call, done string) error {
	err := c.do(op)
	if status(err) == 400 || status(err) == 404 {
		return failed(exitSoftware, "%s", err)
	}
	if err != nil {
		return err
	}
	return c.result(fmt.Sprintf("Super stream %s has been %s", c.args[0], done), nil)
}

// streamArguments converts the options of add_super_stream.
func (c *call) streamArguments() (fields, error) {
	arguments := fields{}
	for option, value := range c.options {
		valid := true
		switch option {
		case "max-length-bytes", "stream-max-segment-size-bytes":
			arguments[option], valid = parseSize(value)
		case "max-age":
			arguments[option], valid = parseAge(value)
		case "initial-cluster-size":
			arguments[option] = value
		case "leader-locator":
			arguments["queue-leader-locator"] = value
		}
		if !valid {
			return nil, c.badArguments("Invalid value for --%s: %s. A size looks like 500mb, and an age like P5DT8H.", option, value)
		}
	}
	return arguments, nil
}

// sizeUnits are RabbitMQ's, in lower case.
var sizeUnits = map[string]int64{
	"": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40, "kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
}

func parseSize(text string) (bytes int64, ok bool) {
	unit := strings.TrimLeft(text, "0123456789")
	n, err := strconv.ParseInt(strings.TrimSuffix(text, unit), 10, 64)
	factor := sizeUnits[strings.ToLower(unit)]
	return n * factor, err == nil && factor > 0 && n*factor/factor == n
}

// parseAge converts an ISO 8601 duration to a value of max-age. A month has 30 days.
func parseAge(text string) (age string, ok bool) {
	const day = 24 * 3600
	pattern := strings.ReplaceAll(`^P(?:#Y)?(?:#M)?(?:#W)?(?:#D)?(?:T(?:#H)?(?:#M)?(?:#S)?)?$`, "#", `(\d{1,9})`)
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		return "", false
	}
	var seconds int64
	for i, unit := range []int64{365 * day, 30 * day, 7 * day, day, 3600, 60, 1} {
		n, _ := strconv.ParseInt(match[i+1], 10, 64) // 0 if absent
		seconds += n * unit
	}
	return fmt.Sprint(seconds, "s"), seconds > 0
}
