// Command grafana generates the dashboard firemq.json from the table of panels below. Run
// "go generate ./deploy/grafana" after changing the table. test/prometheus checks that every query
// returns data.
package main

//go:generate go run . firemq.json

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

// row is a headline and the panels below it, left to right.
type row struct {
	title  string
	panels []panel
}

// panel is a graph, or a single number if its kind is "stat". In a query, {i} selects the chosen
// instances and {q} also the chosen vhosts. {noStreams} removes streams from per-queue series.
type panel struct {
	kind, title, unit string
	help              string
	queries           []query
}

type query struct{ legend, expr string }

// one is the query of a panel with a single line.
func one(legend, expr string) []query { return []query{{legend, expr}} }

const (
	stat = "stat"
	line = "timeseries"

	count   = "short"
	rate    = "cps"
	bytesIn = "bytes"
	bytesPS = "Bps"
	seconds = "s"
	percent = "percentunit"
)

// ready excludes streams, whose stored messages RabbitMQ's metric counts as ready.
const ready = `sum(rabbitmq_queue_messages_ready{i}) - sum(firemq_stream_messages{i})`

const (
	owner         = "{{vhost}}{{user}}" // a series has only one of these labels
	usersNeedAuth = "Vhosts, and also users unless metrics.auth is off"
)

var rows = []row{
	{"Overview", []panel{
		{stat, "Ready", count, "Messages waiting for a consumer, excluding streams", one("", ready)},
		{stat, "Unacknowledged", count, "Messages delivered but not yet acknowledged", one("", `sum(rabbitmq_queue_messages_unacked{i})`)},
		{stat, "Published", rate, "", one("", `sum(rate(rabbitmq_global_messages_received_total{i}[$__rate_interval]))`)},
		{stat, "Delivered", rate, "", one("", `sum(rate(rabbitmq_global_messages_delivered_total{i}[$__rate_interval]))`)},
		{stat, "Connections", count, "", one("", `sum(rabbitmq_connections{i})`)},
		{stat, "Queues", count, "", one("", `sum(rabbitmq_queues{i})`)},
		{stat, "Consumers", count, "", one("", `sum(rabbitmq_consumers{i})`)},
		{stat, "Alarms", count, "An active alarm blocks publishers", one("",
			`sum(rabbitmq_alarms_memory_used_watermark{i}) + sum(rabbitmq_alarms_free_disk_space_watermark{i})`)},
	}},
	{"Messages", []panel{
		{line, "Published", rate, "Messages received from publishers, and confirms sent", []query{
			{"published {{protocol}}", `sum by (protocol) (rate(rabbitmq_global_messages_received_total{i}[$__rate_interval]))`},
			{"confirmed {{protocol}}", `sum by (protocol) (rate(rabbitmq_global_messages_confirmed_total{i}[$__rate_interval]))`},
		}},
		{line, "Delivered", rate, "", []query{
			{"manual ack", `sum(rate(rabbitmq_global_messages_delivered_consume_manual_ack_total{i}[$__rate_interval]))`},
			{"no ack", `sum(rate(rabbitmq_global_messages_delivered_consume_auto_ack_total{i}[$__rate_interval]))`},
			{"basic.get, manual ack", `sum(rate(rabbitmq_global_messages_delivered_get_manual_ack_total{i}[$__rate_interval]))`},
			{"basic.get, no ack", `sum(rate(rabbitmq_global_messages_delivered_get_auto_ack_total{i}[$__rate_interval]))`},
		}},
		{line, "Delivered by protocol and queue type", rate, "", one("{{protocol}} {{queue_type}}",
			`sum by (protocol, queue_type) (rate(rabbitmq_global_messages_delivered_total{i}[$__rate_interval])) > 0`)},
		{line, "Settled", rate, "Redelivered counts deliveries of requeued messages", []query{
			{"acknowledged", `sum(rate(rabbitmq_global_messages_acknowledged_total{i}[$__rate_interval]))`},
			{"redelivered", `sum(rate(rabbitmq_global_messages_redelivered_total{i}[$__rate_interval]))`},
		}},
		{line, "In queues", count, "", []query{
			{"ready", ready},
			{"stored in streams", `sum(firemq_stream_messages{i})`},
			{"unacknowledged", `sum(rabbitmq_queue_messages_unacked{i})`},
			{"delayed", `sum(firemq_queue_messages_delayed{q})`},
		}},
		{line, "Unroutable", rate, "Messages that matched no binding. Mandatory messages are returned, and others are dropped.", []query{
			{"dropped", `sum(rate(rabbitmq_global_messages_unroutable_dropped_total{i}[$__rate_interval]))`},
			{"returned", `sum(rate(rabbitmq_global_messages_unroutable_returned_total{i}[$__rate_interval]))`},
		}},
		{line, "Dead letters", rate, "By reason, including dropped messages", []query{
			{"queue full", `sum(rate(rabbitmq_global_messages_dead_lettered_maxlen_total{i}[$__rate_interval]))`},
			{"expired", `sum(rate(rabbitmq_global_messages_dead_lettered_expired_total{i}[$__rate_interval]))`},
			{"rejected", `sum(rate(rabbitmq_global_messages_dead_lettered_rejected_total{i}[$__rate_interval]))`},
			{"delivery limit", `sum(rate(rabbitmq_global_messages_dead_lettered_delivery_limit_total{i}[$__rate_interval]))`},
		}},
		{line, "Average size", bytesIn, "Average body size of published messages", one("{{protocol}}",
			`sum by (protocol) (rate(rabbitmq_message_size_bytes_sum{i}[$__rate_interval])) / sum by (protocol) (rate(rabbitmq_message_size_bytes_count{i}[$__rate_interval]))`)},
		{line, "Duplicates", rate, "Duplicates dropped by deduplicating queues", one("{{vhost}} {{queue}}",
			`topk(10, rate(firemq_queue_messages_deduplicated_total{q}[$__rate_interval]))`)},
	}},
	{"Top ten queues", []panel{
		{line, "Ready", count, "Excludes streams. Steady growth means that consumers are too slow.", one("{{vhost}} {{queue}}",
			`topk(10, firemq_queue_messages_ready{q} {noStreams})`)},
		{line, "Unacknowledged", count, "", one("{{vhost}} {{queue}}", `topk(10, firemq_queue_messages_unacked{q})`)},
		{line, "Published", rate, "", one("{{vhost}} {{queue}}", `topk(10, rate(firemq_queue_messages_published_total{q}[$__rate_interval]))`)},
		{line, "Delivered", rate, "", one("{{vhost}} {{queue}}", `topk(10, rate(firemq_queue_messages_delivered_total{q}[$__rate_interval]))`)},
		{line, "Acknowledged", rate, "", one("{{vhost}} {{queue}}", `topk(10, rate(firemq_queue_messages_acked_total{q}[$__rate_interval]))`)},
		{line, "Oldest message", seconds, "Time that the oldest ready message has waited. Excludes streams.", one("{{vhost}} {{queue}}",
			`topk(10, firemq_queue_oldest_message_age_seconds{q} {noStreams})`)},
		{line, "Redelivered", rate, "Redeliveries without acknowledgements indicate a poison message", one("{{vhost}} {{queue}}",
			`topk(10, rate(firemq_queue_messages_redelivered_total{q}[$__rate_interval]))`)},
		{line, "Consumers", count, "", one("{{vhost}} {{queue}}", `topk(10, firemq_queue_consumers{q})`)},
	}},
	{"Usage and limits", []panel{
		{line, "Disk by use", bytesIn, "The files of the journal and the streams", one("{{use}}", `sum by (use) (firemq_disk_used_bytes{i})`)},
		{line, "Disk by vhost", bytesIn, "", one("{{vhost}}", `topk(10, firemq_vhost_disk_bytes{q})`)},
		{line, "Stored by state", bytesIn, "The bytes that count toward max-bytes", one("{{state}}", `sum by (state) (firemq_vhost_stored_bytes{q})`)},
		{line, "Fastest growth", bytesPS, "Queues, streams and exchanges", one("{{vhost}} {{kind}} {{name}}",
			`topk(10, deriv(firemq_object_stored_bytes{q}[$__rate_interval]))`)},
		{line, "Memory by vhost", bytesIn, "An estimate for messages, definitions and clients", one("{{vhost}}", `topk(10, firemq_vhost_memory_bytes{q})`)},
		{line, "Objects by vhost", count, "Queues, exchanges and bindings", one("{{vhost}}",
			`topk(10, firemq_vhost_queues{q} + firemq_vhost_exchanges{q} + firemq_vhost_bindings{q})`)},
		{line, "Connections by owner", count, usersNeedAuth, one(owner, `topk(10, firemq_vhost_connections{q}) or topk(10, firemq_user_connections{i})`)},
		{line, "Published by owner", bytesPS, usersNeedAuth, one(owner,
			`topk(10, rate(firemq_vhost_published_bytes_total{q}[$__rate_interval])) or topk(10, rate(firemq_user_published_bytes_total{i}[$__rate_interval]))`)},
		{line, "Limit use", percent, "Clients wait or are refused at 100%", []query{
			{owner + " {{limit}}", `topk(10, firemq_vhost_limit_used{q} / (firemq_vhost_limit_max{q} > 0) or firemq_user_limit_used{i} / (firemq_user_limit_max{i} > 0))`},
			{"definitions of all vhosts", `firemq_definitions_memory_bytes{i} / (firemq_definitions_memory_limit_bytes{i} > 0)`},
		}},
		{line, "Publishers waiting at a limit", count, "Connections that are blocked, or throttled on average", []query{
			{"{{vhost}} {{limit}}", `topk(10, firemq_vhost_limit_blocked_connections{q})`},
			{owner + " {{limit}}", `topk(10, rate(firemq_vhost_limit_throttled_seconds_total{q}[$__rate_interval]) or rate(firemq_user_limit_throttled_seconds_total{i}[$__rate_interval]))`},
		}},
	}},
	{"Streams", []panel{
		{line, "Consumer lag", count, "Stored messages not yet sent to a consumer, for the ten slowest consumers",
			one("{{vhost}} {{queue}} {{consumer}}", `topk(10, firemq_stream_consumer_lag{q})`)},
		{line, "Stored messages", count, "The ten longest streams", one("{{vhost}} {{queue}}",
			`topk(10, firemq_queue_messages_ready{q} and on (instance, vhost, queue) firemq_queue_info{type="stream"})`)},
	}},
	{"Kafka", []panel{
		{line, "Group lag", count, "Stored records that a consumer group has not committed, for the ten largest lags",
			one("{{vhost}} {{group}} {{topic}}", `topk(10, firemq_kafka_group_lag{q})`)},
		{line, "Group members", count, "Members of the ten groups with the largest lag", one("{{vhost}} {{group}}",
			`firemq_kafka_group_members{q} and on (instance, vhost, group) topk(10, sum by (instance, vhost, group) (firemq_kafka_group_lag{q}))`)},
	}},
	{"Shovels", []panel{
		{line, "Running", count, "0 while a shovel is disconnected or blocked", one("{{vhost}} {{shovel}}", `firemq_shovel_up{q}`)},
		{line, "Forwarded", rate, "", one("{{vhost}} {{shovel}}", `rate(firemq_shovel_forwarded_total{q}[$__rate_interval])`)},
		{line, "Unconfirmed", count, "Messages not yet confirmed by the destination", one("{{vhost}} {{shovel}}", `firemq_shovel_pending{q}`)},
	}},
	{"Federation", []panel{
		{line, "Links up", count, "0 while a link is disconnected or blocked", one("{{vhost}} {{name}} from {{upstream}}", `firemq_federation_link_up{q}`)},
		{line, "Forwarded from upstreams", rate, "", one("{{vhost}} {{upstream}}",
			`sum by (vhost, upstream) (rate(firemq_federation_link_forwarded_total{q}[$__rate_interval]))`)},
		{line, "Unconfirmed link messages", count, "Messages that links have published and this broker has not yet confirmed",
			one("{{vhost}} {{upstream}}", `sum by (vhost, upstream) (firemq_federation_link_pending{q})`)},
	}},
	{"MQTT", []panel{
		{line, "Sessions", count, "", []query{
			{"online", `sum(firemq_mqtt_sessions{i}) - sum(firemq_mqtt_offline_sessions{i})`},
			{"offline", `sum(firemq_mqtt_offline_sessions{i})`},
		}},
		{line, "Offline backlog", count, "The ten offline sessions with the most queued messages", one("{{vhost}} {{queue}}",
			`topk(10, firemq_mqtt_offline_session_messages{q})`)},
		{line, "Retained messages", count, "", one("{{instance}}", `firemq_mqtt_retained_messages{i}`)},
		{line, "Quota use", percent, "The broker refuses further retained messages or persistent sessions at 100%", []query{
			{"retained {{vhost}}", `firemq_mqtt_vhost_retained_bytes{q} / firemq_mqtt_vhost_retained_limit_bytes{q}`},
			{"retained, all vhosts", `firemq_mqtt_retained_bytes{i} / (firemq_mqtt_retained_limit_bytes{i} > 0)`},
			{"sessions {{vhost}}", `firemq_mqtt_vhost_persistent_sessions{q} / firemq_mqtt_vhost_persistent_sessions_limit{q}`},
		}},
	}},
	{"Security", []panel{
		{line, "Certificate expiry", seconds, "Time until the first certificate of each chain expires", one("{{instance}} {{use}} {{subject}}",
			`min by (instance, use, subject) (firemq_certificate_expiry_timestamp_seconds{i}) - time()`)},
		{line, "Authentication backend failures", rate, "Failed LDAP and HTTP requests, excluding refused logins", one("{{instance}} {{backend}}",
			`rate(firemq_auth_backend_failures_total{i}[$__rate_interval])`)},
	}},
	{"Clients", []panel{
		{line, "Connections", count, "A connection in flow is briefly throttled. A blocked connection is paused by an alarm or by its vhost's limit.", one("{{state}}", `sum by (state) (firemq_connections{i})`)},
		{line, "Connections opened and closed", rate, "", []query{
			{"opened", `sum(rate(rabbitmq_connections_opened_total{i}[$__rate_interval]))`},
			{"closed", `sum(rate(rabbitmq_connections_closed_total{i}[$__rate_interval]))`},
		}},
		{line, "Channels", count, "", []query{
			{"open", `sum(rabbitmq_channels{i})`},
			{"publishing", `sum(rabbitmq_global_publishers{i})`},
		}},
		{line, "Logins", rate, "", []query{
			{"succeeded", `sum(rate(rabbitmq_auth_attempts_succeeded_total{i}[$__rate_interval]))`},
			{"failed", `sum(rate(rabbitmq_auth_attempts_failed_total{i}[$__rate_interval]))`},
		}},
		{line, "Network", bytesPS, "", []query{
			{"received", `sum(rate(rabbitmq_connection_incoming_bytes_total{i}[$__rate_interval]))`},
			{"sent", `sum(rate(rabbitmq_connection_outgoing_bytes_total{i}[$__rate_interval]))`},
		}},
		{line, "Pauses", rate, "Connection throttling events by reason", one("{{reason}}",
			`sum by (reason) (rate(firemq_connection_pauses_total{i}[$__rate_interval]))`)},
		{line, "Network, all connections", bytesPS, "Includes closed connections", []query{
			{"received", `sum(rate(firemq_network_received_bytes_total{i}[$__rate_interval]))`},
			{"sent", `sum(rate(firemq_network_sent_bytes_total{i}[$__rate_interval]))`},
		}},
		{line, "Bytes per write", bytesIn, "Larger writes mean better batching", one("{{instance}}",
			`rate(firemq_network_sent_bytes_total{i}[$__rate_interval]) / rate(firemq_network_writes_total{i}[$__rate_interval])`)},
		{line, "Queues declared", rate, "", []query{
			{"created", `sum(rate(rabbitmq_queues_created_total{i}[$__rate_interval]))`},
			{"deleted", `sum(rate(rabbitmq_queues_deleted_total{i}[$__rate_interval]))`},
		}},
	}},
	{"Journal", []panel{
		{line, "Written", bytesPS, "", one("{{instance}}", `rate(firemq_journal_appended_bytes_total{i}[$__rate_interval])`)},
		{line, "Commits and fsyncs", rate, "Confirms wait for an fsync, which covers a whole group commit", []query{
			{"commits {{instance}}", `rate(firemq_journal_commits_total{i}[$__rate_interval])`},
			{"fsyncs {{instance}}", `rate(firemq_journal_syncs_total{i}[$__rate_interval])`},
		}},
		{line, "Records per commit", count, "Average batch size of group commits", one("{{instance}}",
			`rate(firemq_journal_records_total{i}[$__rate_interval]) / rate(firemq_journal_commits_total{i}[$__rate_interval])`)},
		{line, "Last fsync duration", seconds, "", one("{{instance}}", `firemq_journal_last_sync_seconds{i}`)},
		{line, "Commit latency", seconds, "Group commit latency, including fsync", []query{
			{"p50 {{instance}}", `histogram_quantile(0.5, rate(firemq_journal_commit_seconds_bucket{i}[$__rate_interval]))`},
			{"p99 {{instance}}", `histogram_quantile(0.99, rate(firemq_journal_commit_seconds_bucket{i}[$__rate_interval]))`},
			{"fsync p99 {{instance}}", `histogram_quantile(0.99, rate(firemq_journal_sync_seconds_bucket{i}[$__rate_interval]))`},
		}},
		{line, "Commit size", bytesIn, "", []query{
			{"p50 {{instance}}", `histogram_quantile(0.5, rate(firemq_journal_commit_bytes_bucket{i}[$__rate_interval]))`},
			{"p99 {{instance}}", `histogram_quantile(0.99, rate(firemq_journal_commit_bytes_bucket{i}[$__rate_interval]))`},
		}},
		{line, "On disk", bytesIn, "", []query{
			{"total {{instance}}", `firemq_journal_bytes{i}`},
			{"live {{instance}}", `firemq_journal_live_bytes{i}`},
			{"reclaimable {{instance}}", `firemq_journal_reclaimable_bytes{i}`},
		}},
		{line, "Largest queues on disk", bytesIn, "Includes streams, and exchanges that hold delayed messages",
			one("{{vhost}} {{kind}} {{name}}", `topk(10, firemq_object_disk_bytes{q})`)},
		{line, "Live messages", count, "", []query{
			{"unsettled {{instance}}", `firemq_journal_live_records{i}`},
			{"segments {{instance}}", `firemq_journal_segments{i}`},
		}},
	}},
	{"Continuous backup", []panel{
		{line, "Backup age", seconds, "The changes of this period would be lost together with all disks", []query{
			{"age {{instance}}", `firemq_bucket_age_seconds{i}`},
			{"interval {{instance}}", `firemq_bucket_interval_seconds{i}`},
		}},
		{line, "Backup size", bytesIn, "", []query{
			{"stored {{instance}}", `firemq_bucket_stored_bytes{i}`},
			{"pending {{instance}}", `firemq_bucket_pending_bytes{i}`},
		}},
		{line, "Uploaded", bytesPS, "", one("{{instance}}", `rate(firemq_bucket_uploaded_bytes_total{i}[$__rate_interval])`)},
		{line, "Bucket requests", rate, "", []query{
			{"{{operation}}", `sum by (operation) (rate(firemq_bucket_requests_total{i}[$__rate_interval]))`},
			{"failed", `sum(rate(firemq_bucket_request_failures_total{i}[$__rate_interval]))`},
		}},
	}},
	{"Tiered storage", []panel{
		{line, "Stream size", bytesIn, "", []query{
			{"on disk", `sum(firemq_stream_local_bytes{i})`},
			{"offloaded", `sum(firemq_stream_offloaded_bytes{i})`},
		}},
		{line, "Cold reads", bytesPS, "Downloads far above reads mean that the cache is too small", []query{
			{"read", `sum(rate(firemq_offload_read_bytes_total{i}[$__rate_interval]))`},
			{"downloaded", `sum(rate(firemq_offload_downloaded_bytes_total{i}[$__rate_interval]))`},
		}},
	}},
	{"Cluster", []panel{
		{line, "Leader", count, "1 on the leader. A standalone broker always leads.", one("{{instance}}",
			`firemq_cluster_is_leader{i}`)},
		{line, "Reachable voters", count, "Confirms need a majority", one("{{instance}}",
			`firemq_cluster_reachable_voters{i}`)},
		{line, "Replication lag", count, "Committed log entries that a member lacks", one("{{member}}",
			`max by (member) (firemq_cluster_member_lag_entries{i})`)},
		{line, "Commit delay", seconds, "Time that a recent commit waited for a slow member", one("{{member}}",
			`max by (member) (firemq_cluster_member_commit_delay_seconds{i})`)},
		{line, "Members that hold back publishers", count, "1 while a member slows or blocks the publishers of all nodes", []query{
			{"{{member}} catching up", `max by (member) (firemq_cluster_member_throttling{i})`},
			{"{{member}} low on disk space", `max by (member) (firemq_cluster_member_blocks_publishers{i})`},
			{"{{member}} disk full", `max by (member) (firemq_cluster_member_disk_full{i})`},
		}},
		{line, "Leader changes", count, "Each change disconnects all clients", one("{{instance}}",
			`increase(firemq_cluster_leader_changes_total{i}[$__rate_interval])`)},
		{line, "Catch-up traffic", bytesPS, "Snapshots and repairs", one("{{instance}}",
			`rate(firemq_cluster_catch_up_bytes_total{i}[$__rate_interval])`)},
		{line, "Forwarded connections", count, "Clients that reach the leader through a follower", one("{{instance}}",
			`firemq_cluster_forwarded_connections{i}`)},
	}},
	{"Resources", []panel{
		{line, "Memory", bytesIn, "Publishers are blocked when used memory reaches the limit. Resident memory also includes mapped journal pages.", []query{
			{"used {{instance}}", `firemq_memory_used_bytes{i}`},
			{"resident {{instance}}", `rabbitmq_process_resident_memory_bytes{i}`},
			{"limit {{instance}}", `rabbitmq_resident_memory_limit_bytes{i}`},
		}},
		{line, "Memory by use", bytesIn, "", one("{{kind}}", `sum by (kind) (firemq_memory_bytes{i})`)},
		{line, "Disk", bytesIn, "Publishers are blocked when free space falls to the limit", []query{
			{"free {{instance}}", `firemq_disk_free_bytes{i}`},
			{"limit {{instance}}", `rabbitmq_disk_space_available_limit_bytes{i}`},
		}},
		{line, "Open files", percent, "Share of the open-file limit", one("{{instance}}", `rabbitmq_process_open_fds{i} / rabbitmq_process_max_fds{i}`)},
		{line, "CPU", count, "Cores in use", one("{{instance}}", `rate(process_cpu_seconds_total{i}[$__rate_interval])`)},
		{line, "Event loops", percent, "CPU utilization per event loop", one("{{instance}} {{loop}}",
			`rate(firemq_loop_busy_seconds_total{i}[$__rate_interval])`)},
		{line, "Event loop iterations", rate, "", one("{{instance}} {{loop}}", `rate(firemq_loop_turns_total{i}[$__rate_interval])`)},
		{line, "Buffers in use", count, "", one("{{use}}", `sum by (use) (firemq_pool_lent_buffers{i})`)},
		{line, "Buffers allocated", rate, "Pool misses and buffers too large for the pool", one("{{reason}}",
			`sum by (reason) (rate(firemq_pool_misses_total{i}[$__rate_interval]))`)},
		{line, "Garbage collection", percent, "Share of CPU time", one("{{instance}}",
			`rate(go_gc_cpu_seconds_total{i}[$__rate_interval]) / rate(process_cpu_seconds_total{i}[$__rate_interval])`)},
		{line, "Goroutines", count, "", one("{{instance}}", `go_goroutines{i}`)},
		{line, "Firehose", rate, "Messages copied to amq.rabbitmq.trace", []query{
			{"copied", `sum(rate(firemq_firehose_messages_total{i}[$__rate_interval]))`},
			{"dropped", `sum(rate(firemq_firehose_messages_dropped_total{i}[$__rate_interval]))`},
		}},
		{line, "Spans", rate, "Message spans exported to the OpenTelemetry collector", []query{
			{"exported", `sum(rate(firemq_trace_spans_exported_total{i}[$__rate_interval]))`},
			{"dropped", `sum(rate(firemq_trace_spans_dropped_total{i}[$__rate_interval]))`},
		}},
	}},
}

// Panel sizes in Grafana's grid of 24 columns.
const (
	width      = 24
	statWidth  = 3
	statHeight = 4
	lineWidth  = 12
	lineHeight = 8
)

type object = map[string]any

var source = object{"type": "prometheus", "uid": "${datasource}"}

var labels = strings.NewReplacer(
	"{i}", `{instance=~"$instance"}`,
	"{q}", `{instance=~"$instance", vhost=~"$vhost"}`,
	"{noStreams}", `unless on (instance, vhost, queue) firemq_queue_info{type="stream"}`,
)

// dashboard lays the rows out.
func dashboard(rows []row) object {
	var panels []object
	id, y := 0, 0
	add := func(p object, x, w, h int) {
		id++
		p["id"], p["gridPos"] = id, object{"x": x, "y": y, "w": w, "h": h}
		panels = append(panels, p)
	}
	for _, r := range rows {
		add(object{"type": "row", "title": r.title, "collapsed": false, "panels": []object{}}, 0, width, 1)
		y++
		x, high := 0, 0
		for _, p := range r.panels {
			w, h := lineWidth, lineHeight
			if p.kind == stat {
				w, h = statWidth, statHeight
			}
			if x+w > width {
				x, y = 0, y+high
			}
			add(p.object(), x, w, h)
			x, high = x+w, h
		}
		y += high
	}
	variable := func(name, query string) object {
		return object{
			"name": name, "type": "query", "datasource": source, "query": query, "definition": query,
			"multi": true, "includeAll": true, "allValue": ".*", "current": object{"text": "All", "value": "$__all"},
			"refresh": 2, "sort": 1,
		}
	}
	// Without allValue, "All" means the listed instances. A wildcard would also match RabbitMQ's.
	instance := variable("instance", "label_values(firemq_memory_used_bytes, instance)")
	delete(instance, "allValue")
	return object{
		"uid": "firemq", "title": "FireMQ", "tags": []string{"firemq"}, "schemaVersion": 39, "version": 1,
		"editable": true, "graphTooltip": 1, "refresh": "15s", "time": object{"from": "now-1h", "to": "now"},
		"templating": object{"list": []object{
			{"name": "datasource", "type": "datasource", "query": "prometheus"},
			instance,
			variable("vhost", `label_values(firemq_queue_messages_ready{instance=~"$instance"}, vhost)`),
		}},
		"panels": panels,
	}
}

func (p *panel) object() object {
	var targets []object
	for i, q := range p.queries {
		targets = append(targets, object{
			"refId": string(rune('A' + i)), "datasource": source, "expr": labels.Replace(q.expr), "legendFormat": q.legend,
		})
	}
	o := object{
		"type": p.kind, "title": p.title, "description": p.help, "datasource": source, "targets": targets,
		"fieldConfig": object{"defaults": object{"unit": p.unit}, "overrides": []object{}},
	}
	if p.kind == stat {
		o["options"] = object{"reduceOptions": object{"calcs": []string{"lastNotNull"}}}
	} else {
		o["options"] = object{"legend": object{"displayMode": "list", "placement": "bottom"}, "tooltip": object{"mode": "multi"}}
	}
	return o
}

// render is the file's content.
func render() ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	err := e.Encode(dashboard(rows))
	return b.Bytes(), err
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: grafana FILE")
		os.Exit(2)
	}
	content, err := render()
	if err == nil {
		err = os.WriteFile(os.Args[1], content, 0o644)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
