// Package server assembles a broker: it opens the data directory, recovers, binds the listeners and
// joins sessions to connections. It alone knows all parts.
package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	amqpframes "github.com/firemq/firemq/frames/amqp"
	fmq1frames "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/shovel"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/loop"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/amqp"
	"github.com/firemq/firemq/session/fmq1"
	"github.com/firemq/firemq/session/stream"
	"github.com/firemq/firemq/tracing"
)

// Options configure a Server. The zero value of a field is its documented default, except the
// listeners, whose defaults are the command's.
type Options struct {
	// AMQP, Fire and HTTP are listener addresses: "host:port", a bare port (all interfaces) or
	// "off" ("" too).
	// Port 0 is any free one, which AMQPAddr, FireAddr and HTTPAddr tell.
	AMQP, Fire, HTTP string
	// Metrics is an additional listener that serves only /metrics and /healthz.
	Metrics string
	// MetricsPerObject serves the series of /metrics/per-object at /metrics.
	MetricsPerObject bool
	// AdminSocket serves the management API without a password on a Unix socket in Data.
	AdminSocket bool

	// AMQPS and Fires are the listeners inside TLS; they need TLSCert and TLSKey.
	AMQPS, Fires string
	Stream       Stream
	MQTT         MQTT
	STOMP        ProtocolListeners
	// TLSCert and TLSKey are PEM files: the certificate with its chain, and its key. They are read again
	// when they change, and by ReloadTLS.
	TLSCert, TLSKey string
	// HTTPS serves the same as HTTP, over TLS.
	HTTPS     string
	ClientTLS ClientTLS
	OAuth     OAuth
	Proxy     Proxy
	// AuthBackends and AuthMechanisms restrict logins, like the auth settings; nil: all.
	AuthBackends, AuthMechanisms []string

	NoQueueMetrics bool // serve no series that name an object
	EventExchange  bool // publish to amq.rabbitmq.event in DefaultVHost

	// Origins are the origins of web pages that may connect over WebSocket, "https://app.example.com",
	// or "*" for all; nil: those of the host that they connect to.
	Origins []string

	Data      string // data directory; not used with Ephemeral
	Ephemeral bool   // keep everything in memory
	NoSync    bool   // confirm after the write to the OS, without waiting for the disk
	// Import is a file or directory of definitions that the start loads before it listens; "": none. If anything in it is
	// wrong the start fails and nothing is changed.
	Import string
	// NoExtensions restricts delays to x-delayed-message exchanges, and policies with delivery-limit
	// to quorum queues, as in RabbitMQ.
	NoExtensions bool
	// Product is the product name that AMQP clients and the HTTP API see; "": FireMQ.
	Product string

	// DefaultUser and DefaultPass are the first user, made when there are no users; "": guest.
	DefaultUser, DefaultPass string
	// DefaultTags are that user's tags; nil: administrator.
	DefaultTags []string
	// DefaultConfigure, DefaultWrite and DefaultRead are that user's permissions; "": ".*".
	DefaultConfigure, DefaultWrite, DefaultRead string
	// DefaultVHost is created at the first start; "": "/".
	DefaultVHost string
	// LoopbackUsers may log in from this machine only; nil: guest, empty but not nil: nobody.
	LoopbackUsers []string
	// NoLoginThrottle turns off the throttling of logins after repeated wrong passwords.
	NoLoginThrottle bool

	// MemoryLimit is the resident memory of this process from which on publishers are paused; the Go
	// runtime's own limit is set from it, unless GOMEMLIMIT did. The zero value is no limit: a program
	// that runs a broker inside has memory of its own.
	MemoryLimit MemoryLimit
	// DiskFreeLimit is the free space in bytes of the data directory's file system below which
	// publishers are paused; 0: no limit.
	DiskFreeLimit int64

	// Limits of a connection, and of their number. Zero values are the defaults of the settings.
	MaxConnections   int // 0: no limit
	MaxMessageSize   int // bytes of a body
	MaxFrame         int // bytes of a FireMQ protocol frame
	AMQPFrameMax     int // frame_max offered to AMQP clients; 0: derived from MaxFrame
	ChannelMax       uint16
	Heartbeat        time.Duration // whole seconds; negative: none is offered
	HandshakeTimeout time.Duration
	// ConsumerTimeout is how long a message may wait for its acknowledgement where neither the consumer nor the
	// queue says otherwise; 0: 30 minutes, negative: for ever.
	ConsumerTimeout time.Duration

	NodeName string // "": the host name
	Cluster  Cluster

	Tracing Tracing // the export of spans

	// OnStop is called when an administrator stops the broker over the API; whoever has started it shuts it down.
	// nil: that is refused. It must not wait.
	OnStop func()

	// Log gets the log, with the part it comes from as "module": amqp, broker, cluster, fire, http, loop, tracing; nil: discarded.
	Log     *slog.Logger
	Version string // shown to clients and operators
	// OnReplay is told how far the recovery is, some times a second: the bytes of the journal that are
	// read, of those that are to be, and the records in them.
	OnReplay func(read, of, records int64)

	fs vfs.FS // of the journal, a seam for tests; nil: the system's
}

// Tracing says where the spans of messages go. The zero value is nowhere.
type Tracing struct {
	Endpoint    string        // of an OpenTelemetry collector, http://localhost:4318/v1/traces; "": nothing is traced
	SampleRatio float64       // of the messages that bring no context of their own
	Service     string        // service.name; "": firemq
	Timeout     time.Duration // of a request; 0: 10 s
	Headers     http.Header   // of every request
}

// Recovery says what the start found on disk.
type Recovery struct {
	Queues, Messages int
	Damaged          int // places in the journal that could not be read
	Took             time.Duration
}

// Server is a running broker. Any goroutine may call its methods.
type Server struct {
	opt     Options
	log     *slog.Logger
	current atomic.Pointer[instance]
	member  *member // nil if standalone
	loop    *loop.Server
	http    *mgmt.Server
	lock    io.Closer
	spans   *tracing.Exporter // nil: nothing is traced
	certs   *certificates     // nil: no TLS
	tls     *tls.Config       // of certs
	sockets socketBudget
	alarms  *alarms // nil before the broker is open

	limits atomic.Pointer[limits] // of connections accepted from now on
	pauses session.Pauses         // of all connections

	listeners []clientPort // of clients, in the order in which they are bound; their addresses are guarded by control
	control   sync.Mutex   // one change by Suspend, Resume or Shutdown at a time; a leaf
	suspended atomic.Bool  // the listeners of clients are closed

	httpAddr, httpsAddr net.Addr

	shovels   shovel.Manager
	login     broker.LoginOptions
	clientCAs *caFile // nil: no mutual TLS

	fatal     chan struct{} // closed when nothing can be confirmed any more
	fatalOnce sync.Once
	stop      sync.Once
	stopped   error // the result of Shutdown, set by stop
	err       error // set before fatal is closed
}

// Start recovers the data and binds every listener; clients can connect when it returns. The end of ctx is
// seen between the two: a recovery is not cut short, and a running Server does not depend on it. An error
// is one line that names the cause and what to do about it.
func Start(ctx context.Context, o Options) (*Server, error) {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.DefaultUser == "" {
		o.DefaultUser = "guest"
	}
	if o.DefaultPass == "" {
		o.DefaultPass = "guest"
	}
	if o.LoopbackUsers == nil {
		o.LoopbackUsers = []string{"guest"}
	}
	s := &Server{opt: o, log: o.Log, fatal: make(chan struct{})}
	if err := s.openSecurity(); err != nil {
		return nil, err
	}
	if err := s.open(ctx); err != nil {
		s.abandon()
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		s.abandon()
		return nil, err
	}
	if err := s.listen(); err != nil {
		s.abandon()
		return nil, err
	}
	if s.member != nil {
		s.member.start()
	} else {
		s.startShovels()
	}
	return s, nil
}

// codecs are those of all messages that a journal may hold.
var codecs = map[message.Encoding]message.Codec{
	message.AMQP: amqpframes.PropertyCodec{},
	message.FMQ1: fmq1frames.Codec{},
}

// trace starts the export of spans, if there is somebody to send them to.
func (s *Server) trace() {
	t := s.opt.Tracing
	if t.Endpoint == "" {
		return
	}
	if t.Service == "" {
		t.Service = "firemq"
	}
	if t.Timeout == 0 {
		t.Timeout = 10 * time.Second
	}
	s.spans = tracing.New(tracing.Options{
		Endpoint: t.Endpoint, Headers: t.Headers, Timeout: t.Timeout, Ratio: t.SampleRatio,
		Service: t.Service, Instance: s.nodeName(), Version: s.opt.Version, Log: s.part("tracing"),
	})
}

// spanStats are what the metrics show of the export.
func (s *Server) spanStats() mgmt.SpanStats {
	if s.spans == nil {
		return mgmt.SpanStats{}
	}
	return mgmt.SpanStats(s.spans.Stats())
}

// pauseReasons name why publishes wait, or connections are not read at all.
var pauseReasons = [...]struct {
	name string
	bit  uint32
}{
	{"memory", uint32(broker.PauseMemory)},
	{"disk", uint32(broker.PauseDisk)},
	{"growth", uint32(broker.PauseGrowth)},
	{"journal", uint32(broker.PauseJournal)},
	{"throttle", session.PauseThrottle},
	{"room", uint32(broker.PauseRoom)},
	{"large_message", uint32(flow.Large)},
	{"backlog", session.PauseBacklog},
	{"held", session.PauseHeld},
	{"closing", uint32(broker.PauseClosing)},
}

// network is what the metrics show of the event loops.
func (s *Server) network() (n mgmt.Network) {
	st := s.loop.Stats()
	for i, l := range st.Loops {
		name := "goroutines"
		if i < len(st.Loops)-1 {
			name = strconv.Itoa(i)
		}
		n.Loops = append(n.Loops, mgmt.Loop{Name: name, Turns: l.Turns, Busy: l.Busy})
	}
	n.Received, n.Sent, n.Writes = st.Received, st.Sent, st.Writes
	for _, r := range pauseReasons {
		n.Pauses = append(n.Pauses, mgmt.Pauses{Reason: r.name, Count: s.pauses.Count(r.bit)})
	}
	return n
}

// part is the log of one part of the broker, which --log-level addresses by this name.
func (s *Server) part(name string) *slog.Logger { return s.log.With("module", name) }

// tick is how often sessions look at their clocks. The shortest heartbeat interval is a second, and half
// of it without a frame calls for one.
const tick = 250 * time.Millisecond

// listen binds every listener.
func (s *Server) listen() error {
	s.sockets = divideFiles(openFileLimit(), runtime.GOMAXPROCS(0))
	if s.member != nil {
		s.sockets = s.sockets.forCluster()
	}
	l, err := loop.New(loop.Options{
		Log: s.part("loop"), Tick: tick, MaxConns: s.opt.MaxConnections, MaxSockets: s.sockets.clients,
		Admitted:  func() time.Duration { return s.Broker().Admitted() },
		Handshake: func(took time.Duration) time.Duration { return s.Broker().Handshake(took) },
		MaxWant:   maxFrame + fmq1frames.Overhead, // whatever a reload makes of MaxFrame
	})
	if err != nil {
		return fmt.Errorf("start the event loops: %w", err)
	}
	s.loop = l
	s.listeners = s.protocols()
	if s.tls, err = s.secure(); err != nil {
		return err
	}
	for i := range s.listeners {
		p := &s.listeners[i]
		if addr, on := address(p.value); on {
			if p.bound, err = s.bind(p, addr); err != nil {
				return bindError(p.name, p.flag, addr, err)
			}
		}
	}
	ws := l.WebSocket(loop.WebSocketOptions{Origins: s.opt.Origins}, func(query func(string) string) loop.Handler {
		o := s.limits.Load().fmq1
		o.Framed, o.VHost = true, query("vhost")
		return s.localHandler(func(c *loop.Conn, in *instance) loop.Session { return fmq1.New(c, in.broker, o) })
	})
	data := s.opt.Data
	if s.opt.Ephemeral {
		data = ""
	}
	return s.listenHTTP(mgmt.Options{
		Broker: s.Broker(), Version: s.opt.Version, Log: s.part("http"), Fire: ws, Data: data, Listeners: s.ports, Resources: s.resources,
		Spans: s.spanStats, Network: s.network, Control: s, Storage: s.storage, MaxSockets: s.sockets.http,
	})
}

// ports lists the protocol listeners for operators.
func (s *Server) ports() (list []mgmt.Listener) {
	if s.suspended.Load() {
		return nil
	}
	for _, l := range s.listeners {
		if l.bound == nil {
			continue
		}
		m := mgmt.Listener{Protocol: l.protocol, Addr: l.bound, TLS: l.secure}
		if l.secure {
			m.Certificate = s.certs.leaf
		}
		list = append(list, m)
	}
	if s.httpsAddr != nil {
		list = append(list, mgmt.Listener{Protocol: "https", Addr: s.httpsAddr, TLS: true, Certificate: s.certs.leaf})
	}
	return list
}

// resources are what the management API shows of Resources.
func (s *Server) resources() mgmt.Resources {
	r := s.Resources()
	m := mgmt.Resources{MemoryLimit: r.MemoryLimit, DiskFreeLimit: r.DiskFreeLimit, MemoryAlarm: r.MemoryAlarm, DiskAlarm: r.DiskAlarm}
	m.Connections, m.MaxConnections = s.loop.Connections()
	m.MaxSockets = s.sockets.clients
	return m
}

// limits are what sessions are made with. Immutable.
type limits struct {
	amqp   amqp.Options
	fmq1   fmq1.Options
	stream stream.Options

	mqtt, stomp [len(transports)]session.Options

	loginThrottle   bool
	consumerTimeout time.Duration
}

func (s *Server) limitsOf(o *Options) *limits {
	l := &limits{
		loginThrottle: !o.NoLoginThrottle, consumerTimeout: consumerTimeout(o.ConsumerTimeout),
		amqp: amqp.Options{
			ChannelMax: o.ChannelMax, Heartbeat: o.Heartbeat, MaxMessageSize: o.MaxMessageSize, HandshakeTimeout: o.HandshakeTimeout,
			Version: s.opt.Version, Pauses: &s.pauses, Log: s.part("amqp"), DefaultVHost: s.opt.DefaultVHost,
		},
		fmq1: fmq1.Options{
			MaxFrame: uint32(o.MaxFrame), MaxMessageSize: o.MaxMessageSize, Heartbeat: o.Heartbeat, HandshakeTimeout: o.HandshakeTimeout,
			Version: s.opt.Version, Pauses: &s.pauses, Log: s.part("fire"),
		},
		mqtt: s.endpointOptions("mqtt", &s.opt.MQTT.ProtocolListeners, o), stomp: s.endpointOptions("stomp", &s.opt.STOMP, o),
		stream: stream.Options{
			FrameMax: s.opt.Stream.FrameMax, MaxMessageSize: o.MaxMessageSize, Heartbeat: o.Heartbeat, HandshakeTimeout: o.HandshakeTimeout,
			Version: s.opt.Version, Pauses: &s.pauses, Log: s.part("stream"),
		},
	}
	if o.AMQPFrameMax > 0 {
		l.amqp.FrameMax = uint32(o.AMQPFrameMax)
	} else if 0 < o.MaxFrame && o.MaxFrame < amqpFrameMax {
		l.amqp.FrameMax = uint32(o.MaxFrame)
	}
	return l
}

// amqpFrameMax is what AMQP sessions offer by themselves: MaxFrame lowers it only.
const amqpFrameMax = 131072

// Reload takes those options of o that may change while the broker runs: the limits. Those of a connection
// count for connections accepted from now on. Any goroutine.
func (s *Server) Reload(o Options) {
	s.limits.Store(s.limitsOf(&o))
	s.loop.SetMaxConns(o.MaxConnections)
	s.alarms.setLimits(o.MemoryLimit, o.DiskFreeLimit)
	s.configureBroker()
}

// configureBroker applies the reloadable settings to the current broker.
func (s *Server) configureBroker() {
	l, b := s.limits.Load(), s.Broker()
	b.SetLoginThrottle(l.loginThrottle)
	b.SetConsumerTimeout(l.consumerTimeout)
}

// consumerTimeout is an option's as the broker has it.
func consumerTimeout(d time.Duration) time.Duration {
	if d == 0 {
		return 30 * time.Minute
	}
	return d
}

// Resources are the latest readings of memory and disk, their limits and the alarms. Any goroutine.
func (s *Server) Resources() Resources { return s.alarms.resources() }

// secure loads the certificate, if there is a listener that needs one or files that should be one.
func (s *Server) secure() (*tls.Config, error) {
	cert, key := s.opt.TLSCert, s.opt.TLSKey
	if cert == "" && key == "" {
		for _, l := range s.listeners {
			if _, on := address(l.value); on && l.secure {
				return nil, fmt.Errorf("%s requires a certificate: set --tls-cert and --tls-key", l.flag)
			}
		}
		return nil, nil
	}
	if cert == "" || key == "" {
		return nil, errors.New("TLS requires both a certificate and a key: set --tls-cert and --tls-key")
	}
	var err error
	if s.certs, err = openCertificates(cert, key, certPoll, s.log); err != nil {
		return nil, err
	}
	return s.certs.config(), nil
}

// ReloadTLS reads the files of the certificate again, for new connections. When they cannot be used the old
// certificate stays. Any goroutine.
func (s *Server) ReloadTLS() error {
	if s.certs == nil {
		return errors.New("no TLS certificate to reload: set --tls-cert and --tls-key")
	}
	return s.certs.reload()
}

// address makes "host:port" of a listener value; ok is false when it is off.
func address(value string) (addr string, ok bool) {
	switch {
	case value == "" || value == "off":
		return "", false
	case isPort(value):
		return ":" + value, true
	}
	return value, true
}

func isPort(s string) bool {
	for _, r := range s {
		if r < '0' || r > '9' {
			return false
		}
	}
	return true
}

func bindError(name, flag, addr string, err error) error {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%s port %s is in use: stop the program that listens there, or choose another port with %s", name, addr, flag)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("%s address %s cannot be bound: permission denied; choose a port above 1023 with %s", name, addr, flag)
	}
	return fmt.Errorf("%s address %s cannot be bound: %w; specify host:port, a port, or off with %s", name, addr, err, flag)
}

// AMQPAddr, AMQPSAddr, FireAddr, FiresAddr and HTTPAddr are the bound addresses; nil when the listener is
// off.
func (s *Server) AMQPAddr() net.Addr  { return s.addr("--amqp") }
func (s *Server) AMQPSAddr() net.Addr { return s.addr("--amqps") }
func (s *Server) FireAddr() net.Addr  { return s.addr("--fire") }
func (s *Server) FiresAddr() net.Addr { return s.addr("--fires") }
func (s *Server) HTTPAddr() net.Addr  { return s.httpAddr }

// Recovered says what the start found on disk.
func (s *Server) Recovered() Recovery { return s.current.Load().recovery }

// FirstUser says whether there is a user Options.DefaultUser, and whether Options.DefaultPass is its password: definitions that
// were imported may have other users, and a password may have been changed since.
func (s *Server) FirstUser() (exists, password bool) {
	_, exists = s.Broker().Users().User(s.opt.DefaultUser)
	_, err := s.Broker().Users().Authenticate(s.opt.DefaultUser, s.opt.DefaultPass)
	return exists, err == nil
}

// Broker is the broker inside, for the management API and tests. In a cluster it changes with the leader.
func (s *Server) Broker() *broker.Broker { return s.current.Load().broker }

// Done is closed on a fatal error, after which nothing is confirmed; Err tells it.
func (s *Server) Done() <-chan struct{} { return s.fatal }

// Err is the fatal error, nil before Done is closed.
func (s *Server) Err() error {
	select {
	case <-s.fatal:
		return s.err
	default:
		return nil
	}
}

func (s *Server) fail(err error) {
	s.fatalOnce.Do(func() {
		s.err = err
		close(s.fatal)
	})
}

// Shutdown stops accepting, sends the confirms that are due, tells every client, writes everything to disk
// and stops. ctx bounds how long clients may take to say goodbye: those that are left then are cut off. The disk has as
// long, and two seconds at least; when it does not answer the goroutines that wait for it are left behind, and the
// program is expected to end. The error says what could not be written. Called again it waits for the first call and
// gives its result.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop.Do(func() { s.stopped = s.shutdown(ctx) })
	return s.stopped
}

func (s *Server) shutdown(ctx context.Context) error {
	s.control.Lock() // for good: nothing resumes a broker that stops
	s.loop.CloseListeners()
	if s.member != nil {
		s.Broker().BeginHandover() // before the shovels return their messages
	}
	s.shovels.Stop()
	if s.member != nil {
		s.member.Resign(ctx)
		s.member.closeOwnClients(ctx)
	}
	s.Broker().Hurry() // requests over HTTP may wait for the disk
	if s.http != nil {
		s.http.Close()
	}
	s.Broker().Stop(ctx, broker.ErrShutdown)
	left := s.loop.Len()
	if err := s.loop.Shutdown(ctx); err != nil {
		// Nothing is lost by it: what they were promised is written below.
		s.log.Warn("shutdown timeout reached; remaining connections closed", "connections", left)
	}
	least := time.NewTimer(diskLeast)
	defer least.Stop()
	finished := make(chan error, 1)
	go func() {
		if s.http != nil {
			s.http.Wait()
		}
		finished <- s.finish(ctx)
	}()
	select {
	case err := <-finished:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-finished:
		return err
	case <-least.C:
		return errDisk
	}
}

// diskLeast is how long a shutdown waits for the disk, at least, when clients have taken all the time there was.
const diskLeast = 2 * time.Second

var errDisk = errors.New("timed out waiting for the disk")

// finish stops what is behind the sessions. ctx bounds how long the last spans are waited for.
func (s *Server) finish(ctx context.Context) error {
	var errs []error
	if s.member != nil {
		errs = append(errs, s.member.close())
	}
	if s.alarms != nil {
		s.alarms.stop()
	}
	if s.certs != nil {
		s.certs.stop()
	}
	if in := s.current.Load(); in != nil {
		errs = append(errs, in.close())
	}
	if s.spans != nil {
		s.spans.Shutdown(ctx)
	}
	if s.lock != nil {
		errs = append(errs, s.lock.Close())
	}
	return errors.Join(errs...)
}

// abandon undoes a start that failed half-way.
func (s *Server) abandon() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if s.http != nil {
		s.http.Close()
	}
	if s.loop != nil {
		s.loop.Shutdown(ctx)
	}
	if s.http != nil {
		s.http.Wait()
	}
	s.finish(ctx)
}
