package mgmt

import (
	"cmp"
	"crypto/x509"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// compatibleVersion is the version of RabbitMQ whose API this is; tools compare it.
func (s *Server) compatibleVersion() string { return s.opt.Broker.Compatibility().Version() }

var exchangeTypes = []api.ExchangeType{
	{Name: "direct", Description: "routes by the whole routing key", Enabled: true},
	{Name: "fanout", Description: "routes to every binding", Enabled: true},
	{Name: "headers", Description: "routes by message headers", Enabled: true},
	{Name: "topic", Description: "routes by patterns of words in the routing key", Enabled: true},
	{Name: "x-consistent-hash", Description: "routes to one binding, by a hash", Enabled: true},
	{Name: "x-jms-topic", Description: "routes by JMS message selectors", Enabled: true},
	{Name: "x-local-random", Description: "routes to one random queue", Enabled: true},
	{Name: "x-modulus-hash", Description: "routes to one binding, by a hash of the routing key modulo their number", Enabled: true},
	{Name: "x-random", Description: "routes to one random binding", Enabled: true},
	{Name: "x-message-deduplication", Description: "routes the first message with a key to every binding", Enabled: true},
	{Name: "x-delayed-message", Description: "delays messages and routes them as its x-delayed-type does", Enabled: true},
}

var authMechanisms = []api.ExchangeType{
	{Name: "AMQPLAIN", Description: "name and password in a field table", Enabled: true},
	{Name: "ANONYMOUS", Description: "SASL ANONYMOUS: local clients, while guest has its default password", Enabled: true},
	{Name: "PLAIN", Description: "SASL PLAIN", Enabled: true},
}

var retention = map[string][]int{"global": {600, 3600}, "basic": {60}, "detailed": {60}}

// platform is what runs the broker, in the place of Erlang's version.
func platform() string { return "Go " + runtime.Version() }

// cryptoVersion is what does the cryptography, in the place of OpenSSL.
func cryptoVersion() string { return "Go crypto " + runtime.Version() }

func overview(r *request, _ input[ops.OverviewQuery]) error {
	w, err := r.rates()
	if err != nil {
		return err
	}
	all := r.seesAll()
	o := api.Overview{
		ManagementVersion: r.s.compatibleVersion(), RabbitMQVersion: r.s.compatibleVersion(),
		ProductName: r.s.opt.Broker.Product(), ProductVersion: r.s.opt.Broker.ProductVersion(r.s.opt.Version),
		RatesMode: "basic", SampleRetention: retention, ExchangeTypes: exchangeTypes,
		ClusterName: r.s.clusterName(), ClusterTags: map[string]any{}, NodeTags: map[string]any{},
		ErlangVersion: runtime.Version(), ErlangFullVersion: platform(), CryptoLibVersion: cryptoVersion(),
		ReleaseSupport: "supported", DefaultQueueType: r.s.opt.Broker.DefaultQueueType(), OpPolicyUpdating: !r.s.opt.LockOperatorPolicies, Node: r.node(),
	}
	var sum stats.Lengths
	retries := 0
	for _, v := range r.vhosts() {
		t := r.s.opt.Broker.VHostTotals(v)
		sum.Ready += t.Ready
		sum.Unacked += t.Unacked
		o.MessagesDLX += t.DeadLetters
		retries += t.Retries
		o.Streams += t.Streams
		o.MessagesStored += t.Stored
		o.ObjectTotals.Queues += t.Queues
		o.ObjectTotals.Consumers += t.Consumers
		o.ObjectTotals.Exchanges += t.Exchanges
	}
	if all {
		n := r.s.opt.Broker.Objects()
		o.ObjectTotals.Connections, o.ObjectTotals.Channels = n.Connections, n.Channels
	} else {
		conns := r.connections()
		o.ObjectTotals.Connections, o.ObjectTotals.Channels = len(conns), len(channelsOf(conns))
	}

	traffic := r.s.opt.Broker.Traffic()
	total := traffic.Total()
	var buf [8]int64
	churn := stats.ChurnRow(buf[:0], r.s.opt.Broker.Counters())
	w.RLock()
	defer w.RUnlock()
	s := &w.Total
	if !all {
		// The rates of the whole are not those of what the user sees.
		s = nil
		total = broker.MessageStats{}
		for _, v := range r.vhosts() {
			if t := traffic.VHosts[v]; t != nil {
				total.Add(t)
			}
		}
	}
	o.QueueTotals = w.LengthsOf(s, sum)
	o.QueueTotals.Messages += retries
	stored := s.Details(stats.StoredField, int64(o.MessagesStored), w.Now, w.Lengths)
	if o.Streams > 0 || slices.ContainsFunc(stored.Samples, func(s api.Sample) bool { return s.Sample > 0 }) {
		o.MessagesStoredDetails = &stored
	}
	o.MessageStats = w.Stats(s, stats.LengthFields, &total, false)
	if len(o.MessageStats) > 0 {
		never := (*stats.Series)(nil).Details(0, 0, w.Now, w.Messages)
		o.MessageStats = append(o.MessageStats, api.Stat{Name: "disk_reads", Details: never}, api.Stat{Name: "disk_writes", Details: never})
	}
	o.ChurnRates = w.Named(&w.Total, stats.LengthFields+len(stats.StatNames), stats.ChurnNames[:], churn, w.Messages)
	if all {
		o.Listeners = r.s.listeners()
		o.Contexts = []api.Context{r.s.context()}
	}
	return r.ok(o)
}

// Listener is one port that the broker listens on.
type Listener struct {
	Protocol string // "amqp", "amqp/ssl", "fire", "fire/ssl"
	Addr     net.Addr
	TLS      bool
	// Certificate is the one that the port shows now; nil for plain ports.
	Certificate func() *x509.Certificate
}

// listeners lists all ports, this one too.
func (s *Server) listeners() []api.Listener {
	var list []api.Listener
	add := func(protocol string, a net.Addr, secure bool) {
		host, port, _ := net.SplitHostPort(a.String())
		n, _ := strconv.Atoi(port)
		list = append(list, api.Listener{
			Node: s.node(), Protocol: protocol, IPAddress: host, Port: n, TLS: secure,
			SocketOpts: map[string]any{"backlog": 128, "nodelay": true},
		})
	}
	if s.opt.Listeners != nil {
		for _, l := range s.opt.Listeners() {
			add(l.Protocol, l.Addr, l.TLS)
		}
	}
	if s.addr != nil {
		add("http", s.addr, false)
	}
	if s.opt.Metrics != nil {
		add("http/prometheus", s.opt.Metrics.Addr(), false)
	} else if s.addr != nil && s.opt.MetricsTLS == nil {
		add("http/prometheus", s.addr, false)
	}
	if s.opt.MetricsTLS != nil {
		add("https/prometheus", s.opt.MetricsTLS.Addr(), true)
	}
	return list
}

func (s *Server) context() api.Context {
	var port string
	if s.addr != nil {
		_, port, _ = net.SplitHostPort(s.addr.String())
	}
	return api.Context{
		SSLOpts: []any{}, Node: s.node(), Description: "FireMQ Management", Path: "/", CowboyOpts: "[{sendfile,false}]", Port: port,
	}
}

func version(r *request) error { return r.ok(r.s.opt.Version) }

// gcQueues are those of RabbitMQ's statistics, which wait to be forgotten; none does here.
var gcQueues = map[string]int{
	"connection_closed": 0, "channel_closed": 0, "consumer_deleted": 0, "exchange_deleted": 0, "queue_deleted": 0,
	"vhost_deleted": 0, "node_node_deleted": 0, "channel_consumer_deleted": 0,
}

// nodeOf describes this node.
func (r *request) nodeOf(w *stats.View) map[string]any {
	s := r.s
	m := s.machine()
	n := map[string]any{
		"name": s.node(), "type": "disc", "running": true, "being_drained": false,
		"os_pid":  strconv.Itoa(os.Getpid()),
		"fd_used": m.FilesOpen, "fd_total": m.FilesMax, "sockets_used": s.opt.Broker.ConnectionCount(), "sockets_total": cmp.Or(m.SocketsMax, m.FilesMax),
		"proc_used": runtime.NumGoroutine(), "proc_total": 1 << 20,
		"mem_used": m.Resident, "mem_limit": m.MemoryLimit, "mem_alarm": m.MemoryAlarm, "mem_calculation_strategy": "rss",
		"disk_free": m.DiskFree, "disk_free_limit": m.DiskLimit, "disk_free_alarm": m.DiskAlarm,
		"uptime": time.Since(s.started).Milliseconds(), "run_queue": 0, "processors": runtime.NumCPU(),
		"rates_mode": "basic", "net_ticktime": 60, "partitions": []any{}, "cluster_links": []any{},
		"exchange_types": exchangeTypes, "auth_mechanisms": authMechanisms,
		"applications": []map[string]string{{"name": "firemq", "description": "FireMQ", "version": s.opt.Version}},
		"contexts": []map[string]string{{
			"description": "FireMQ Management", "path": "/", "cowboy_opts": "[{sendfile,false}]", "port": s.context().Port,
		}},
		"log_files": []string{"<stderr>"}, "db_dir": s.opt.Data, "config_files": []string{}, "enabled_plugins": []string{"rabbitmq_management", "rabbitmq_prometheus"},
		"ra_open_file_metrics":    map[string]int{"ra_log_wal": 0, "ra_log_segment_writer": 0},
		"metrics_gc_queue_length": gcQueues,
		"rabbitmq_version":        s.compatibleVersion(), "erlang_version": runtime.Version(), "erlang_full_version": platform(),
		"crypto_lib_version": cryptoVersion(),
	}
	zero := func(names ...string) {
		for _, k := range names {
			n[k] = 0
			if strings.HasSuffix(k, "_avg_time") {
				n[k] = 0.0
			}
			n[k+"_details"] = api.Details{}
		}
	}
	zero("gc_num", "gc_bytes_reclaimed", "context_switches",
		"io_read_count", "io_read_bytes", "io_read_avg_time", "io_write_count", "io_write_bytes", "io_write_avg_time",
		"io_sync_count", "io_sync_avg_time", "io_seek_count", "io_seek_avg_time", "io_reopen_count",
		"io_file_handle_open_attempt_count", "io_file_handle_open_attempt_avg_time",
		"msg_store_read_count", "msg_store_write_count", "queue_index_read_count", "queue_index_write_count",
		"queue_index_journal_write_count", "mnesia_ram_tx_count", "mnesia_disk_tx_count")
	if j, ok := s.opt.Broker.JournalStats(); ok {
		n["io_write_bytes"], n["io_sync_count"] = j.Appended, j.Syncs
	}
	var mem runtime.MemStats
	runtime.ReadMemStats(&mem)
	n["gc_num"] = mem.NumGC
	for _, k := range [...]string{"mem_used", "fd_used", "sockets_used", "proc_used", "disk_free"} {
		n[k+"_details"] = api.Details{}
	}
	var buf [8]int64
	for _, c := range w.Named(&w.Total, stats.LengthFields+len(stats.StatNames), stats.ChurnNames[:], stats.ChurnRow(buf[:0], s.opt.Broker.Counters()), w.Messages) {
		n[c.Name], n[c.Name+"_details"] = c.Total, c.Details
	}
	return n
}

func listNodes(r *request) error {
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	nodes := []map[string]any{r.nodeOf(w)}
	for _, n := range r.s.peers() {
		nodes = append(nodes, peerView(n))
	}
	slices.SortStableFunc(nodes, func(a, b map[string]any) int { return strings.Compare(a["name"].(string), b["name"].(string)) })
	return plain(r, nodes)
}

// thisNode refuses the name of any other node.
func (r *request) thisNode() error {
	if _, ok := r.s.peer(r.vars["node"]); ok {
		return badRequestf("this is node %s; send the request to the HTTP API of %s", r.node(), r.vars["node"])
	}
	if r.vars["node"] != r.node() {
		return missing(ops.NodeNotFound)
	}
	return nil
}

func getNode(r *request, input input[ops.NodeQuery]) error {
	if n, ok := r.s.peer(r.vars["node"]); ok {
		return r.ok(peerView(n))
	}
	if err := r.thisNode(); err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	n := r.nodeOf(w)
	if in.Memory {
		n["memory"] = r.s.memory().Breakdown()
	}
	if in.Binary {
		n["binary"] = stats.Binaries(r.s.opt.Broker.Memory())
	}
	return r.ok(n)
}

func getNodeMemory(r *request) error {
	if err := r.thisNode(); err != nil {
		return err
	}
	return r.ok(map[string]any{"memory": r.s.memory().Breakdown()})
}

func getNodeMemoryRelative(r *request) error {
	if err := r.thisNode(); err != nil {
		return err
	}
	m := r.s.memory()
	shares := make(map[string]any)
	for _, k := range m.Kinds() {
		shares[k.Name] = k.Bytes * 100 / max(m.Allocated(), 1)
	}
	shares["total"] = 100
	return r.ok(map[string]any{"memory": shares})
}

func reset(r *request) error {
	if _, named := r.vars["node"]; named {
		if err := r.thisNode(); err != nil {
			return err
		}
	}
	r.s.sampler.Reset()
	return r.done(false)
}
