package metrics

import (
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/journal"
	"github.com/firemq/firemq/mgmt/internal/stats"
	"github.com/firemq/firemq/pool"
)

func (g *Registry) has(family string) bool {
	return g.Families == nil || slices.Contains(g.Families, family)
}

func (g *Registry) hasVHost(v string) bool { return g.VHosts == nil || slices.Contains(g.VHosts, v) }

func (s *Source) writeMetrics(e *exposition, g *Registry) {
	s.writeIdentity(e, g)
	if g.Endpoint == "memory-breakdown" {
		s.writeMemory(e)
		return
	}
	detailed := g.Families != nil
	if !detailed || g.has("connection_churn_metrics") {
		s.writeChurn(e, g.Prefix)
	}
	if !detailed || g.has("node_coarse_metrics") || g.has("node_metrics") || g.has("node_persister_metrics") {
		s.writeNode(e, g.Prefix)
	}
	if !detailed || g.has("auth_attempt_metrics") {
		s.writeLogins(e, g.Prefix)
	}
	if g.Objects && g.has("auth_attempt_detailed_metrics") {
		writeLoginSources(e, g.Prefix)
	}
	if !detailed {
		s.writeTotals(e)
		s.writeGlobal(e)
		s.writeOwn(e)
		var account *usage.Report
		if s.Serving > 0 {
			account = s.Broker.Usage().Report()
			writeUsage(e, g, account)
		}
		s.writeHealth(e, account)
		s.writeReplication(e)
		s.writeBucket(e)
		writeOffload(e, s.Bucket.Offload)
		writeTrash(e, s.Broker.Trash().Stats())
		s.writeShovels(e, g)
		s.writeFederation(e, g)
		s.writeMQTT(e)
		s.writeMQTTQuotas(e, g)
		s.writeKafkaGroups(e, g)
		s.writeKafkaCoordinator(e)
		s.writeCertificates(e, g)
		s.writeAuthBackends(e)
	}
	s.writeQueues(e, g)
	s.writeChannels(e, g)
	s.writeConnections(e, g)
	s.writeExchanges(e, g)
	if detailed {
		s.writeCluster(e, g)
	}
}

func (s *Source) writeIdentity(e *exposition, g *Registry) {
	e.family("rabbitmq_identity_info", "untyped", "Always 1, with the node and cluster names as labels")
	e.int("rabbitmq_identity_info", labels("rabbitmq_node", s.Node, "rabbitmq_cluster", s.ClusterName,
		"rabbitmq_cluster_permanent_id", s.ClusterID, "rabbitmq_endpoint", g.Endpoint), 1)
	e.family("rabbitmq_build_info", "untyped", "Always 1, with the versions as labels; erlang_version is the Go version")
	e.int("rabbitmq_build_info", labels("rabbitmq_version", s.RabbitMQVersion, "prometheus_plugin_version", s.RabbitMQVersion,
		"prometheus_client_version", s.Version, "erlang_version", runtime.Version(),
		"product_name", "FireMQ", "product_version", s.Version), 1)
}

func (s *Source) writeChurn(e *exposition, p string) {
	n := s.Broker.Counters()
	e.one(p+"connections_opened_total", "counter", "Total number of connections opened", int64(n.ConnectionsOpened.Load()))
	e.one(p+"connections_closed_total", "counter", "Total number of connections closed or terminated", int64(n.ConnectionsClosed.Load()))
	e.one(p+"channels_opened_total", "counter", "Total number of channels opened", int64(n.ChannelsOpened.Load()))
	e.one(p+"channels_closed_total", "counter", "Total number of channels closed", int64(n.ChannelsClosed.Load()))
	e.one(p+"queues_declared_total", "counter", "Total number of queues declared", int64(n.QueuesDeclared.Load()))
	e.one(p+"queues_created_total", "counter", "Total number of queues created", int64(n.QueuesCreated.Load()))
	e.one(p+"queues_deleted_total", "counter", "Total number of queues deleted", int64(n.QueuesDeleted.Load()))
}

func (s *Source) writeNode(e *exposition, p string) {
	m := s.Machine
	e.one(p+"process_open_fds", "gauge", "Open file descriptors", int64(m.FilesOpen))
	e.one(p+"process_max_fds", "gauge", "Maximum number of open file descriptors", int64(m.FilesMax))
	if m.SocketsMax == 0 {
		m.Sockets, m.SocketsMax = s.Broker.ConnectionCount(), m.FilesMax
	}
	e.one(p+"process_open_tcp_sockets", "gauge", "Open TCP sockets", int64(m.Sockets))
	e.one(p+"process_max_tcp_sockets", "gauge", "Maximum number of open sockets", int64(m.SocketsMax))
	e.one(p+"process_resident_memory_bytes", "gauge", "Resident memory, including mapped journal pages", int64(m.Resident))
	e.one(p+"resident_memory_limit_bytes", "gauge", "Memory limit at which publishers are blocked, or 0 for none", int64(m.MemoryLimit))
	e.one(p+"disk_space_available_bytes", "gauge", "Free space on the data directory's file system", int64(m.DiskFree))
	e.one(p+"disk_space_available_limit_bytes", "gauge", "Free disk space below which publishers are blocked", int64(m.DiskLimit))
	if m.InodesFree != nil {
		e.one("firemq_disk_free_inodes", "gauge", "Free inodes on the data directory's file system", *m.InodesFree)
	}
	e.family(p+"erlang_uptime_seconds", "gauge", "Node uptime")
	e.float(p+"erlang_uptime_seconds", nil, time.Since(s.Started).Seconds())
	e.one(p+"erlang_processes_used", "gauge", "Number of goroutines", int64(runtime.NumGoroutine()))
	// RabbitMQ has it as a gauge, which linters take for a part of a histogram.
	e.one(p+"unreachable_cluster_peers_count", "untyped", "Cluster members that this node cannot reach", s.unreachablePeers())
	j, _ := s.Broker.JournalStats() // 0 for a broker in memory
	e.one(p+"io_write_bytes_total", "counter", "Total number of bytes appended to the journal", j.Appended)
	e.one(p+"io_sync_ops_total", "counter", "Total number of journal fsyncs", j.Syncs)
	e.one(p+"alarms_file_descriptor_limit", "untyped", "Always 0, because the open-file limit raises no alarm", 0)
	e.one(p+"alarms_free_disk_space_watermark", "untyped", "1 if the disk alarm is active", bit(m.DiskAlarm))
	e.one(p+"alarms_memory_used_watermark", "untyped", "1 if the memory alarm is active", bit(m.MemoryAlarm))
}

func (s *Source) writeLogins(e *exposition, p string) {
	logins := s.Broker.Logins()
	for _, f := range []struct {
		name, help string
		value      func(*broker.LoginAttempts) uint64
	}{
		{"auth_attempts_total", "Total number of authentication attempts",
			func(n *broker.LoginAttempts) uint64 { return n.Succeeded.Load() + n.Failed.Load() }},
		{"auth_attempts_succeeded_total", "Total number of successful authentication attempts",
			func(n *broker.LoginAttempts) uint64 { return n.Succeeded.Load() }},
		{"auth_attempts_failed_total", "Total number of failed authentication attempts",
			func(n *broker.LoginAttempts) uint64 { return n.Failed.Load() }},
	} {
		e.family(p+f.name, "counter", f.help)
		for _, protocol := range slices.Sorted(maps.Keys(logins)) {
			e.int(p+f.name, labels("protocol", stats.ProtocolLabel(protocol)), int64(f.value(logins[protocol])))
		}
	}
}

// writeLoginSources writes the families of logins by their source. They have no series, as with a RabbitMQ that was
// not told to track sources.
func writeLoginSources(e *exposition, p string) {
	e.family(p+"auth_attempts_detailed_total", "counter", "Total number of authentication attempts by source; has no series")
	e.family(p+"auth_attempts_detailed_succeeded_total", "counter", "Total number of successful authentication attempts by source; has no series")
	e.family(p+"auth_attempts_detailed_failed_total", "counter", "Total number of failed authentication attempts by source; has no series")
}

func (s *Source) writeTotals(e *exposition) {
	t := s.Broker.Objects()
	e.one("rabbitmq_connections", "gauge", "Connections currently open", int64(t.Connections))
	e.one("rabbitmq_channels", "gauge", "Channels currently open", int64(t.Channels))
	e.one("rabbitmq_consumers", "gauge", "Consumers currently connected", int64(t.Consumers))
	e.one("rabbitmq_queues", "gauge", "Number of queues and streams", int64(t.Queues))
}

// writeOwn writes what RabbitMQ does not have.
func (s *Source) writeOwn(e *exposition) {
	if j, ok := s.Broker.JournalStats(); ok {
		e.one("firemq_journal_segments", "gauge", "Journal segment files", int64(j.Segments))
		e.one("firemq_journal_bytes", "gauge", "Disk space used by the journal", j.Bytes)
		e.one("firemq_journal_live_bytes", "gauge", "Disk space used by unsettled messages", j.LiveSize)
		e.one("firemq_journal_reclaimable_bytes", "gauge", "Disk space of the journal that compaction can free", j.Reclaimable)
		e.one("firemq_journal_live_records", "gauge", "Unsettled messages in the journal", j.Live)
		e.one("firemq_journal_records_total", "counter", "Records appended to the journal", j.Records)
		e.one("firemq_journal_appended_bytes_total", "counter", "Bytes appended to the journal", j.Appended)
		e.one("firemq_journal_commits_total", "counter", "Group commits", j.Commits)
		e.one("firemq_journal_backlog_target_bytes", "gauge", "Uncommitted bytes above which bulk publishers are throttled", s.Broker.Usage().CommitBacklog())
		e.one("firemq_journal_syncs_total", "counter", "Journal fsyncs", j.Syncs)
		e.family("firemq_journal_last_sync_seconds", "gauge", "Duration of the last fsync")
		e.float("firemq_journal_last_sync_seconds", nil, j.LastSync.Seconds())
		seconds := make([]float64, len(journal.TimeBounds))
		for i, b := range journal.TimeBounds {
			seconds[i] = b.Seconds()
		}
		e.histogram("firemq_journal_commit_seconds", "Group commit latency, including fsync", seconds, &j.CommitTime, time.Duration.Seconds)
		e.histogram("firemq_journal_sync_seconds", "Journal fsync latency", seconds, &j.SyncTime, time.Duration.Seconds)
		e.histogram("firemq_journal_commit_bytes", "Bytes per group commit", floats(journal.ByteBounds[:]), &j.CommitBytes, units)
		e.histogram("firemq_journal_commit_records", "Records per group commit", floats(journal.RecordBounds[:]), &j.CommitRecords, units)
	}
	e.one("firemq_memory_used_bytes", "gauge", "Memory that the memory alarm compares with its limit", int64(s.Machine.AlarmUsed()))
	e.one("firemq_disk_free_bytes", "gauge", "Free disk space that the disk alarm compares with its limit", int64(s.Machine.DiskUsable()))
	s.writeNetwork(e)
	s.writeAdmission(e)
	writePool(e)
	c := s.Broker.Counters()
	const removed = "firemq_messages_removed_total"
	e.family(removed, "counter", "Messages removed from queues, by reason")
	for reason, n := range s.Broker.Removed() {
		e.int(removed, labels("reason", broker.Removal(reason).String()), int64(n))
	}
	e.one("firemq_message_read_errors_total", "counter", "Deliveries postponed because the message could not be read from disk", int64(c.ReadErrors.Load()))
	e.one("firemq_acknowledgement_timeouts_total", "counter", "Deliveries that exceeded the acknowledgement timeout", int64(c.AckTimeouts.Load()))
	e.one("firemq_closed_connection_messages_dropped_total", "counter", "Messages that waited in a connection's input and were dropped at its end", s.Broker.Budget().Unstored())
	e.one("firemq_firehose_messages_total", "counter", "Messages copied to amq.rabbitmq.trace", int64(c.Traced.Load()))
	e.one("firemq_firehose_messages_dropped_total", "counter", "Firehose copies skipped because of an alarm or a limit on bytes", int64(c.TraceDropped.Load()))
	if s.Spans != nil {
		x := s.Spans()
		e.one("firemq_trace_spans_exported_total", "counter", "Spans exported", int64(x.Exported))
		e.one("firemq_trace_spans_dropped_total", "counter", "Spans dropped because the buffer was full or the export failed", int64(x.Dropped))
		e.one("firemq_trace_export_failures_total", "counter", "Failed span export requests", int64(x.Failures))
		e.one("firemq_trace_spans_waiting", "gauge", "Spans buffered for export", int64(x.Waiting))
	}
	e.writeRuntime()
}

// units is the sum of a histogram that has no unit of its own.
func units(sum time.Duration) float64 { return float64(sum) }

func floats(bounds []int64) []float64 {
	list := make([]float64, len(bounds))
	for i, b := range bounds {
		list[i] = float64(b)
	}
	return list
}

func (s *Source) writeNetwork(e *exposition) {
	if s.Network == nil {
		return
	}
	n := s.Network()
	e.family("firemq_loop_turns_total", "counter", "Event loop iterations")
	for _, l := range n.Loops {
		e.int("firemq_loop_turns_total", labels("loop", l.Name), int64(l.Turns))
	}
	e.family("firemq_loop_busy_seconds_total", "counter", "Event loop busy time, sampled from one iteration in 16")
	for _, l := range n.Loops {
		e.float("firemq_loop_busy_seconds_total", labels("loop", l.Name), l.Busy.Seconds())
	}
	e.one("firemq_network_received_bytes_total", "counter", "Bytes received, including on connections that have closed", int64(n.Received))
	e.one("firemq_network_sent_bytes_total", "counter", "Bytes sent, including on connections that have closed", int64(n.Sent))
	e.one("firemq_network_writes_total", "counter", "Socket writes, including on connections that have closed", int64(n.Writes))
	e.family("firemq_connection_pauses_total", "counter", "Connection pauses by reason")
	for _, p := range n.Pauses {
		e.int("firemq_connection_pauses_total", labels("reason", p.Reason), int64(p.Count))
	}
}

func writePool(e *exposition) {
	uses := [...]struct {
		name string
		use  pool.Use
	}{{"messages", pool.Messages}, {"sending", pool.Sending}, {"receiving", pool.Receiving}}
	e.family("firemq_pool_lent_buffers", "gauge", "Pooled buffers in use")
	for _, u := range uses {
		e.int("firemq_pool_lent_buffers", labels("use", u.name), pool.Buffers(u.use))
	}
	e.family("firemq_pool_lent_bytes", "gauge", "Size of the pooled buffers in use")
	for _, u := range uses {
		e.int("firemq_pool_lent_bytes", labels("use", u.name), pool.Lent(u.use))
	}
	empty, large := pool.Misses()
	e.family("firemq_pool_misses_total", "counter", "Buffers allocated because the pool was empty or the buffer was too large to pool")
	e.int("firemq_pool_misses_total", labels("reason", "empty"), int64(empty))
	e.int("firemq_pool_misses_total", labels("reason", "large"), int64(large))
}

// writeCluster writes what exists, for the detailed registry.
func (s *Source) writeCluster(e *exposition, g *Registry) {
	const p = "rabbitmq_cluster_"
	vhosts := slices.DeleteFunc(s.Broker.VHosts(), func(v string) bool { return !g.hasVHost(v) })
	if g.has("vhost_status") {
		e.family(p+"vhost_status", "gauge", "1 if the vhost is running")
		for _, v := range vhosts {
			e.int(p+"vhost_status", labels("vhost", v), 1)
		}
	}
	exchanges := func(write func(labels []byte, x *broker.ExchangeView)) {
		for _, v := range vhosts {
			for _, x := range s.Broker.Exchanges(v) {
				if x.Name != "" && x.Name != "amq.rabbitmq.trace" {
					write(labels("vhost", v, "exchange", x.Name, "type", x.Type), &x)
				}
			}
		}
	}
	if g.has("exchange_names") {
		e.family(p+"exchange_name", "gauge", "Always 1, with the exchange as labels; cheaper than exchange_bindings")
		exchanges(func(labels []byte, _ *broker.ExchangeView) { e.int(p+"exchange_name", labels, 1) })
	}
	if g.has("exchange_bindings") {
		e.family(p+"exchange_bindings", "gauge", "Number of bindings of an exchange")
		exchanges(func(labels []byte, x *broker.ExchangeView) {
			var n int64
			for range s.Broker.ExplicitBindings(x.VHost, broker.BindingFilter{Source: &x.Name}) {
				n++
			}
			e.int(p+"exchange_bindings", labels, n)
		})
	}
}

func (s *Source) writeMemory(e *exposition) {
	m := stats.ReadMemory(s.Broker.Memory(), s.Machine)
	for _, k := range m.Kinds() {
		if k.Metric != "" {
			e.one("rabbitmq_memory_"+k.Metric+"_bytes", "gauge", k.Help, k.Bytes)
		}
	}
}

// writeOwnMemory is the same accounting under FireMQ's names.
func (s *Source) writeOwnMemory(e *exposition, queues broker.QueueMemory) {
	m := stats.ReadMemory(s.Broker.MemoryWith(queues), s.Machine)
	e.family("firemq_memory_bytes", "gauge", "Resident memory by use")
	for _, k := range [...]struct {
		Name  string
		Bytes int64
	}{
		{"messages", m.Messages}, {"sending", m.Sending}, {"receiving", m.Receiving}, {"index", m.Index}, {"queues", m.Queues},
		{"topology", m.Topology}, {"connections", m.Connections}, {"channels", m.Channels}, {"journal", m.Journal},
		{"program", m.Program}, {"mapped", m.Mapped}, {"stacks", m.Stacks}, {"runtime", m.Runtime}, {"unused", m.Unused},
	} {
		e.int("firemq_memory_bytes", labels("kind", k.Name), k.Bytes)
	}
}
