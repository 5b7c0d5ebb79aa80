// Package mgmt serves RabbitMQ's management API, the UI, metrics and health checks over HTTP.
//
// Package internal/ops declares the operations, and endpoints.go binds a handler to each. This
// package holds the routing (routes.go) and the handlers, one file per resource. A handler
// that changes something acts through a broker.Conn of the requesting user, so permissions apply.
// Handlers run on their connection's goroutine and may wait for the disk.
//
// Its internal packages are httpd (connections and limits), jsonview (responses), stats (rates
// and memory), metrics (Prometheus) and findings (the health report).
package mgmt

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/findings"
	"github.com/firemq/firemq/mgmt/internal/httpd"
	"github.com/firemq/firemq/mgmt/internal/metrics"
	"github.com/firemq/firemq/mgmt/internal/stats"
	"github.com/firemq/firemq/session/kafka"
	"github.com/firemq/firemq/session/mqtt"
)

// Options configure the listener.
type Options struct {
	has[Options, optionsView]

	Broker  *broker.Broker
	Version string
	Log     *slog.Logger // nil: discarded
	// Fire serves /fire, the WebSocket endpoint, by hijacking; nil: there is none. What it has hijacked is
	// its own: Close leaves it alone, and Wait waits for it.
	Fire fasthttp.RequestHandler

	Node      string            // the node's name: "firemq@" and the host's
	Data      string            // data directory; "": everything is in memory
	Listeners func() []Listener // the broker's ports beside this one; nil: none
	Resources func() Resources  // limits and alarms; nil: none
	Spans     func() SpanStats  // what became of spans; nil: there are none
	Network   func() Network    // what connections did; nil: not known
	Control   Control           // changes how the broker runs; nil: nobody may
	Storage   func() Storage    // the state of the data directory; nil: not known
	Cluster   Cluster           // nil: standalone. Otherwise see SetBroker.

	// rabbitMQName, if set, replaces Node in responses. Requests may use either name.
	rabbitMQName string
	// amqpPorts, unless nil, refuses a request whose header FireMQ-AMQP-Port names another port.
	amqpPorts []int

	// Transfer moves the cluster's leadership to a node, or to the best one for "", and returns the
	// new leader. It is called on any node. nil: standalone.
	Transfer func(ctx context.Context, node string) (leader string, err error)
	// AwaitStop returns "" when the cluster no longer needs this node. If ctx ends first, it returns the
	// reason. nil: standalone.
	AwaitStop func(ctx context.Context) (reason string)
	// Provisional reports that a cluster node has only its default user, not the replicated ones. That
	// user may have been deleted from the cluster, so it may only read the cluster status. nil: never.
	Provisional func() bool

	// Backup returns an archive of b's data, and the size of the files in it; nil: there is no data.
	Backup func(b *broker.Broker) (archive io.ReadCloser, size int64, err error)
	// Archive takes precedence over Backup. It reads offloaded stream segments until ctx ends, or omits them.
	Archive func(ctx context.Context, b *broker.Broker, localOnly bool) (archive io.ReadCloser, size int64, err error)
	// Bucket is the continuous backup; nil: it is off.
	Bucket Bucket
	// Offload returns the state of tiered storage without blocking. It and its result may be nil.
	Offload func() *api.OffloadStatus

	// Admin is a Unix socket on which a request without credentials has every right. Metrics is a TCP
	// listener for /metrics and /healthz only. Either may be nil. Close closes them.
	Admin, Metrics   net.Listener
	MetricsPerObject bool // serve /metrics/per-object at /metrics
	NoQueueMetrics   bool // serve no series that name an object

	// MetricsTLS is Metrics with TLS, which MetricsTLSConfig configures.
	MetricsTLS       net.Listener
	MetricsTLSConfig *tls.Config

	Exposure
	Monitoring

	// HTTPS, if not nil, is a TCP listener that is served with TLS. Close closes it.
	HTTPS       net.Listener
	TLS         *tls.Config
	WrapHTTP    func(net.Listener) net.Listener // applied to the plain listener; may be nil
	PathPrefix  string                          // removed from paths that start with it
	SetLogLevel func(levels string) error       // nil: the level is fixed

	SSO SSO

	Shovels links            // runs shovels and federation links; nil: none run
	MQTT    func() MQTTStats // may be nil

	// MQTTHub returns the MQTT state of a broker, or nil if that broker has been replaced.
	MQTTHub func(*broker.Broker) *mqtt.Hub // may be nil
	// KafkaHub does the same for Kafka consumer groups.
	KafkaHub func(*broker.Broker) *kafka.Hub
	// KafkaVHost is the vhost of Kafka clients.
	KafkaVHost string
	// KafkaPermissionPrefixes is kafka.Options.PermissionPrefixes.
	KafkaPermissionPrefixes bool
	// KafkaOptions returns the options of Kafka sessions, which have the defaults of topics.
	KafkaOptions func() kafka.Options // may be nil
	// EntryNode returns the cluster node that forwards the client with this local address, or "".
	EntryNode func(local net.Addr) string // may be nil

	// MaxSockets is the listener's share of the open-file limit; further clients wait. 0: no limit.
	MaxSockets int
	// HandshakeTimeout, if set, is called for each TLS handshake, from any goroutine. A result above
	// 10 s extends the time that the handshake may wait for its client.
	HandshakeTimeout func() time.Duration
	// ReserveSocket counts a WebSocket that this node relays to the leader, until release is called.
	// It returns nil to refuse the client. nil: no limit.
	ReserveSocket func(remote net.Addr) (release func())
	// Admission describes the messaging clients that have not logged in yet. nil: not known.
	Admission func() admission.Stats

	// FailingBackends names the authentication backends whose last request failed. nil: none.
	FailingBackends func() []string
}

// Control changes how the broker runs, until its next start. Any goroutine.
type Control interface {
	// SetMemoryLimit and SetDiskFreeLimit replace the limits of the alarms. size is as in the settings, or it is
	// "" and fraction counts, of the machine's memory.
	SetMemoryLimit(size string, fraction float64) error
	SetDiskFreeLimit(size string, fraction float64) error
	CheckLimit(size string, fraction float64) error // what they would say
	// ForceAlarm raises the alarm of memory or of the disk, or lets the limits decide again.
	ForceAlarm(which broker.Reason, on bool)
	// Suspend closes the listeners of clients, with close their connections, too; Resume opens them again.
	Suspend(close bool)
	Resume() error
	Suspended() bool
	// Stop gives what stops the broker, in the background, once the answer is on its way.
	Stop() (stop func(), err error)
}

// Resources are the limits of memory, disk and connections, the alarms, and the connections of clients that count.
type Resources struct {
	MemoryLimit, DiskFreeLimit  int64 // bytes, 0: none
	MemoryAlarm, DiskAlarm      bool
	Connections, MaxConnections int // MaxConnections 0: no limit
	MaxSockets                  int // connections that the open-file limit allows, 0: no limit
	Socketless                  int // Connections minus the descriptors that count against MaxSockets

	MemoryUsed   int64 // bytes that the memory alarm compares with its limit
	DiskReserved int64 // free bytes that the disk alarm does not count

	InodeAlarm bool   // DiskAlarm is raised for lack of inodes
	InodesFree *int64 // nil if the file system has no limit
}

// The statistics that Options supplies for /metrics.
type (
	SpanStats = metrics.SpanStats
	Network   = metrics.Network
	Loop      = metrics.Loop
	Pauses    = metrics.Pauses
)

// Server is a running HTTP listener.
type Server struct {
	opt     Options
	started time.Time
	addr    net.Addr
	http    *httpd.Server
	router  *router
	ctx     context.Context // ends at Close or, for handlers, with their tenure

	// Set in the Server that Listen returns.
	cancel    context.CancelFunc
	switching sync.RWMutex // orders a tenure's new requests before its end
	current   atomic.Pointer[Server]

	// Set in the Server of a tenure.
	tenure   *tenure
	sampler  *stats.Sampler
	findings *findingCounter

	grantFindings    findings.GrantCache
	passwordFindings findings.PasswordCache
	groupPositions   stats.PositionCache

	checkingPolicy sync.Mutex // held from the check of a policy change against Denies to its end
}

// Listen binds addr and serves it. Errors are those of the bind.
// With "off" it serves only the listeners in o, and Addr is nil.
func Listen(addr string, o Options) (*Server, error) { return listen(addr, o, httpd.DefaultTimeouts) }

func listen(addr string, o Options, timeouts httpd.Timeouts) (*Server, error) {
	var l net.Listener
	var bound net.Addr
	if addr != "off" {
		var err error
		if l, err = net.Listen("tcp", addr); err != nil {
			return nil, err
		}
		if bound = l.Addr(); o.WrapHTTP != nil {
			l = o.WrapHTTP(l)
		}
	}
	if o.Shovels == nil {
		o.Shovels = noLinks{}
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Node == "" {
		o.Node = NodeName()
	}
	s := &Server{opt: o, started: time.Now(), addr: bound, router: newRouter(operations())}
	s.opt.Broker = nil // it belongs to a tenure
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.http = httpd.New(httpd.Options{
		Timeouts: timeouts, Log: o.Log, MaxSockets: o.MaxSockets, MemoryLimit: s.memoryLimit,
		Charge: func(n int64) { s.current.Load().opt.Broker.Budget().Charge(n) },
		Handle: s.dispatch, Expect: s.dispatchExpect, Malformed: unreadable, IsProxy: o.Proxies.Trusts,
		HandshakeTimeout: o.HandshakeTimeout,
	})
	s.SetBroker(o.Broker, o.Cluster == nil)
	for _, l := range []net.Listener{l, o.Admin, o.Metrics} {
		if l != nil {
			s.http.Serve(l)
		}
	}
	if o.HTTPS != nil {
		s.http.ServeTLS(o.HTTPS, o.TLS)
	}
	if o.MetricsTLS != nil {
		s.http.ServeTLS(o.MetricsTLS, o.MetricsTLSConfig)
	}
	return s, nil
}

// NodeName is the name of a broker on this machine.
func NodeName() string {
	host, err := os.Hostname()
	if err != nil || host == "" {
		host = "localhost"
	}
	return "firemq@" + host
}

// unreadable answers a request that could not be read.
func unreadable(c *fasthttp.RequestCtx, err error) {
	f := badRequest("Malformed request")
	var small *fasthttp.ErrSmallBuffer
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		f = failed(ops.RequestTimeout, fasthttp.StatusRequestTimeout, "bad_request", "Request timed out")
	case errors.As(err, &small):
		f = failed(ops.TooLarge, fasthttp.StatusRequestHeaderFieldsTooLarge, "bad_request", "Exceeded HTTP header size limit")
	}
	r := &request{RequestCtx: c}
	r.write(f)
	c.SetConnectionClose()
}

// memoryLimit returns the broker's memory limit, or 1 GiB if it has none.
func (s *Server) memoryLimit() int64 {
	if s.opt.Resources == nil {
		return 1 << 30
	}
	return cmp.Or(s.opt.Resources().MemoryLimit, 1<<30)
}

// Addr is the bound address.
func (s *Server) Addr() net.Addr { return s.addr }

// Close stops the listener, cuts off its connections and waits for their goroutines. No request is
// served any more when it returns; hijacked connections live on.
func (s *Server) Close() {
	s.cancel()
	s.http.Close()
	s.current.Load().tenure.users.Wait()
}

// Wait waits, after Close, until hijacked connections are closed, too: by those who hijacked them.
func (s *Server) Wait() { s.http.Wait() }

// handler compresses what clients accept compressed; /fire takes the connection as it is, and metrics write to it.
func (s *Server) handler() fasthttp.RequestHandler {
	rest := fasthttp.CompressHandlerLevel(s.serve, fasthttp.CompressBestSpeed)
	return func(c *fasthttp.RequestCtx) {
		path := string(c.Path())
		if _, isAPI := apiPath(c); isAPI || !c.IsGet() && !c.IsHead() {
			path = ""
		}
		scrape := path == "/metrics" || strings.HasPrefix(path, "/metrics/")
		if !scrape && path != "/healthz" && s.onMetricsListener(c) {
			c.Error("not found\n", fasthttp.StatusNotFound)
			c.SetConnectionClose() // a body is not read
			return
		}
		if path == "/fire" && s.opt.Fire != nil && c.IsGet() {
			if s.refusesClient(c) || !s.tenure.leading {
				c.Error("not accepting clients\n", fasthttp.StatusServiceUnavailable)
				return
			}
			s.opt.Fire(c)
			return
		}
		if scrape {
			s.serveMetrics(c, strings.TrimSuffix(strings.TrimPrefix(path, "/metrics"), "/"))
			return
		}
		rest(c)
	}
}

func (s *Server) serve(c *fasthttp.RequestCtx) {
	if segments, isAPI := apiPath(c); isAPI {
		s.serveAPI(c, segments)
		return
	}
	if s.serveSSO(c) {
		return
	}
	if !c.IsGet() && !c.IsHead() {
		c.Error("method not allowed\n", fasthttp.StatusMethodNotAllowed)
		return
	}
	switch path := string(c.Path()); {
	case path == "/healthz" && c.QueryArgs().Has("ready") && s.opt.Control != nil && s.opt.Control.Suspended():
		c.Error("client listeners are suspended\n", fasthttp.StatusServiceUnavailable)
	case path == "/healthz" && c.QueryArgs().Has("ready") && s.leaderless():
		c.Error(noLeader+"\n", fasthttp.StatusServiceUnavailable)
	case path == "/healthz" && c.QueryArgs().Has("ready") && s.catchingUp():
		c.Error("this node has not caught up with the cluster yet\n", fasthttp.StatusServiceUnavailable)
	case path == "/healthz" && c.QueryArgs().Has("ready") && s.unstableFollower():
		c.Error("this node's disk stalls repeatedly\n", fasthttp.StatusServiceUnavailable)
	case path == "/healthz" && c.QueryArgs().Has("ready") && s.forwardingFails():
		c.Error(notForwarding+"\n", fasthttp.StatusServiceUnavailable)
	case path == "/healthz":
		c.SetContentType("text/plain; charset=utf-8")
		c.WriteString("ok\n")
	case path == "/cli/rabbitmqadmin":
		// Any other status would make a download script install this text as a program.
		c.Error("FireMQ does not serve rabbitmqadmin; link the firemq binary under that name, "+
			"or run 'firemq rabbitmqadmin'\n", fasthttp.StatusNotFound)
	case !serveUI(c, path):
		c.Error("not found\n", fasthttp.StatusNotFound)
	}
}
