// Package server assembles a broker: it opens the data directory, recovers, binds the listeners and
// joins sessions to connections. It alone knows all parts.
package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	amqpframes "github.com/firemq/firemq/frames/amqp"
	fmq1frames "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/internal/listeners"
	"github.com/firemq/firemq/loop"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/server/internal/authbackend"
	"github.com/firemq/firemq/server/internal/link"
	"github.com/firemq/firemq/server/internal/oauth"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/amqp"
	"github.com/firemq/firemq/session/fmq1"
	"github.com/firemq/firemq/session/kafka"
	"github.com/firemq/firemq/session/stream"
	"github.com/firemq/firemq/tracing"
)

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
	gate    *admission.Gate // of messaging clients
	http    *mgmt.Server
	lock    io.Closer
	spans   *tracing.Exporter // nil: nothing is traced
	certs   *certificates     // nil: no TLS
	sockets fileBudget
	alarms  *alarms // nil before the broker is open
	bucket  *continuousBackup

	notPersistent string // the result of checkVolume; set before the listeners open

	inheritedFiles int // descriptors of the parent process or of an embedding program; immutable

	limits atomic.Pointer[limits] // of connections accepted from now on
	pauses session.Pauses         // of all connections

	listeners []clientPort // of clients, in the order in which they are bound; their addresses are guarded by control
	control   sync.Mutex   // one change by Suspend, Resume or Shutdown at a time; a leaf
	suspended atomic.Bool  // the listeners of clients are closed

	httpAddr, httpsAddr         net.Addr
	metricsAddr, metricsTLSAddr net.Addr

	links        link.Manager
	login        broker.LoginOptions
	backends     map[string]*authbackend.Limited // LDAP and HTTP, by name
	backendCerts []mgmt.Certificate              // the backends' client certificates; immutable once those are open
	signOn       mgmt.SSO
	tokens       *oauth.Verifier // nil without OAuth 2
	clientCAs    *caFile         // nil: no mutual TLS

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
	s := &Server{opt: o, log: o.Log, fatal: make(chan struct{}), inheritedFiles: countOpenFiles()}
	if o.Rules.NoExpiry {
		s.log.Warn("TTLs, queue expiry, retention and compaction are disabled by --no-expiry; the disk can fill up")
	}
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
		s.bucket.start(s.current.Load(), time.Now)
		s.startLinks()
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

// part is the log of one part of the broker, which --log-level addresses by this name.
func (s *Server) part(name string) *slog.Logger { return s.log.With("module", name) }

// listen binds every listener.
func (s *Server) listen() error {
	s.listeners = s.protocols()
	err := s.startLoops()
	if err != nil {
		return err
	}
	if err = s.secure(); err != nil {
		return err
	}
	// A script that has seen the AMQP port open may run a tool at once, so the socket comes first.
	admin := s.listenAdmin()
	err = s.bindClientPorts()
	if err != nil {
		if admin != nil {
			admin.Close()
		}
		return err
	}
	ws := s.loop.WebSocket(loop.WebSocketOptions{Origins: s.opt.Origins}, func(query func(string) string) loop.Handler {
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
		ReserveSocket: s.loop.ReserveSocket, Admission: s.loop.Admission, Admin: admin,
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
			m.Certificate = s.certificateOf(l.flag)
		}
		list = append(list, m)
	}
	if s.httpsAddr != nil {
		list = append(list, mgmt.Listener{Protocol: "https", Addr: s.httpsAddr, TLS: true, Certificate: s.certificateOf("--https")})
	}
	return list
}

// resources are what the management API shows of Resources.
func (s *Server) resources() mgmt.Resources {
	r := s.Resources()
	m := mgmt.Resources{MemoryLimit: r.MemoryLimit, DiskFreeLimit: r.DiskFreeLimit, MemoryAlarm: r.MemoryAlarm, DiskAlarm: r.DiskAlarm}
	m.Connections, m.MaxConnections = s.loop.Connections()
	m.MaxSockets = s.sockets.clients
	m.Socketless = m.Connections - s.loop.Sockets()
	m.MemoryUsed, m.DiskReserved = r.Memory, s.diskReserved()
	m.InodeAlarm, m.InodesFree = r.InodeAlarm, s.reportedInodes()
	return m
}

// limits are what sessions are made with. Immutable.
type limits struct {
	amqp   amqp.Options
	fmq1   fmq1.Options
	stream stream.Options
	kafka  kafka.Options

	mqtt, stomp [4]session.Options

	loginThrottle    bool
	consumerTimeout  time.Duration
	handshakeTimeout time.Duration
}

// handshakeTimeout returns the current value of the setting, which a reload can change.
func (s *Server) handshakeTimeout() time.Duration { return s.limits.Load().handshakeTimeout }

func (s *Server) limitsOf(o *Options) *limits {
	l := &limits{
		loginThrottle: !o.NoLoginThrottle, consumerTimeout: consumerTimeout(o.ConsumerTimeout),
		handshakeTimeout: o.HandshakeTimeout,
		amqp: amqp.Options{
			ChannelMax: o.ChannelMax, Heartbeat: o.Heartbeat, MaxMessageSize: o.MaxMessageSize, HandshakeTimeout: o.HandshakeTimeout,
			Version: s.opt.Version, Pauses: &s.pauses, Log: s.part("amqp"), DefaultVHost: s.opt.DefaultVHost,
		},
		fmq1: fmq1.Options{
			MaxFrame: uint32(o.MaxFrame), MaxMessageSize: o.MaxMessageSize, Heartbeat: o.Heartbeat, HandshakeTimeout: o.HandshakeTimeout,
			Version: s.opt.Version, Pauses: &s.pauses, Log: s.part("fire"), NoCompression: o.NoCompression,
		},
		mqtt: s.endpointOptions("mqtt", &s.opt.MQTT.ProtocolListeners, o), stomp: s.endpointOptions("stomp", &s.opt.STOMP, o),
		kafka: s.kafkaOptions(o),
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
	if s.bucket != nil {
		s.bucket.reload(o.Bucket)
	}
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
	case errors.Is(err, syscall.EADDRINUSE) && flag != "--fire" && strings.HasSuffix(addr, ":"+listeners.Named("fire").Port):
		return fmt.Errorf("%s port %s is in use: stop the program that listens there, or choose another port with %s; "+
			"another FireMQ on this host uses that port unless it has FIREMQ_FIRE=off", name, addr, flag)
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
	defer s.flushSpans(ctx)
	s.loop.CloseListeners()
	if s.member != nil {
		s.member.leave(ctx)
	} else {
		s.links.Stop()
	}
	s.Broker().Hurry() // requests over HTTP may wait for the disk
	if s.http != nil {
		s.http.Close()
	}
	defer time.AfterFunc(time.Second, s.closeBackends).Stop() // a hung backend must not delay the shutdown
	s.Broker().Stop(ctx, broker.ErrShutdown)
	left := s.loop.Len()
	if err := s.loop.Shutdown(ctx); err != nil {
		// Nothing is lost by it: what they were promised is written below.
		s.log.Warn("shutdown timeout reached; remaining connections closed", "connections", left)
	}
	s.bucket.writeFinalPoint(ctx)
	least := time.NewTimer(diskLeast)
	defer least.Stop()
	finished := make(chan error, 1)
	go func() {
		if s.http != nil {
			s.http.Wait()
		}
		finished <- s.finish()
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

// finish stops what is behind the sessions.
func (s *Server) finish() error {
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
	if s.bucket != nil {
		s.bucket.client.Close()
	}
	s.closeBackends()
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
	s.finish()
	s.flushSpans(ctx)
}

// flushSpans ends tracing. It follows the wait for the disk, so that a silent collector cannot pass for
// a hung disk, and it has a limit of its own, so that it cannot delay a restart for long.
func (s *Server) flushSpans(ctx context.Context) {
	const limit = 3 * time.Second
	if s.spans == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s.spans.Shutdown(ctx)
}
