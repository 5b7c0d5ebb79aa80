package shovel

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	socketBuffer = 64 << 10
	// closeGrace is how long a link stays usable after its context ends, for confirms and acks.
	closeGrace = 2 * time.Second
)

// Link is a connection with one channel.
type Link struct {
	Conn *amqp.Connection
	*amqp.Channel

	socket  *socket
	closed  chan *amqp.Error
	unwatch func() bool
}

func (u *URI) timeout() time.Duration {
	return time.Duration(u.number("connection_timeout", 30_000)) * time.Millisecond
}

// DialTCP connects to the URI's host.
func (u *URI) DialTCP(ctx context.Context) (net.Conn, error) {
	d := net.Dialer{Timeout: u.timeout()}
	return d.DialContext(ctx, "tcp", net.JoinHostPort(u.parsed.Host, strconv.Itoa(u.parsed.Port)))
}

// Open logs in over nc and takes ownership of it. name is the connection name.
func (u *URI) Open(ctx context.Context, nc net.Conn, name string) (_ *Link, err error) {
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	stream := nc
	if u.parsed.Scheme == "amqps" && !u.Local {
		config, err := u.tlsConfig()
		if err != nil {
			nc.Close()
			return nil, err
		}
		stream = tls.Client(nc, config)
	}
	s := &socket{raw: nc, in: bufio.NewReaderSize(stream, socketBuffer), out: bufio.NewWriterSize(stream, socketBuffer)}
	s.budget.room.L = &s.budget.mu
	s.timeout.Store(int64(u.timeout()))
	nc.SetReadDeadline(time.Now().Add(u.timeout())) // a write can run the TLS handshake
	l := &Link{socket: s}
	l.Conn, err = amqp.Open(s, amqp.Config{
		SASL: []amqp.Authentication{u.mechanism()}, Vhost: u.VHost, Locale: "en_US",
		Heartbeat: time.Duration(u.number("heartbeat", 10)) * time.Second,
		FrameSize: u.number("frame_max", 128<<10), ChannelMax: u.parsed.ChannelMax,
		Properties: amqp.Table{"product": "FireMQ shovel", "connection_name": name},
	})
	if err == nil {
		s.timeout.Store(int64(3 * l.Conn.Config.Heartbeat))
		err = l.openChannel()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	l.unwatch = context.AfterFunc(ctx, func() { time.AfterFunc(closeGrace, func() { s.Close() }) })
	return l, nil
}

func (l *Link) openChannel() error {
	ch, err := l.Conn.Channel()
	if err == nil {
		l.Channel, l.closed = ch, ch.NotifyClose(make(chan *amqp.Error, 1))
	}
	return err
}

// Inspect returns the counts of an existing queue.
func (l *Link) Inspect(queue string) (amqp.Queue, error) {
	return l.QueueDeclarePassive(queue, false, false, false, false, nil)
}

// ensureQueue declares the endpoint's queue unless it exists, with whatever arguments.
func (l *Link) ensureQueue(e *endpoint) error {
	if e.queue == "" || e.predeclared {
		return nil
	}
	_, err := l.Inspect(e.queue)
	refusal, ok := errors.AsType[*amqp.Error](err)
	if !ok || refusal.Code != amqp.NotFound && refusal.Code != amqp.AccessRefused {
		return err
	}
	// A user that may not inspect the queue may still be allowed to use it.
	if err = l.openChannel(); err == nil && refusal.Code == amqp.NotFound {
		_, err = l.QueueDeclare(e.queue, true, false, false, false, e.queueArgs)
	}
	return err
}

func (l *Link) isRabbitMQ() bool {
	platform, _ := l.Conn.Properties["platform"].(string) // FireMQ's product name is configurable
	return strings.HasPrefix(platform, "Erlang")
}

// failure returns the reason for which the channel was closed, or else fallback.
func (l *Link) failure(fallback error) error {
	if l.IsClosed() {
		if e := <-l.closed; e != nil {
			return e
		}
	}
	return fallback
}

// Close waits up to closeGrace for the peer to process what was sent.
func (l *Link) Close() {
	defer time.AfterFunc(closeGrace, func() { l.socket.Close() }).Stop()
	l.unwatch()
	l.socket.budget.lift()
	l.Channel.Close()
	l.Conn.Close()
	l.socket.Close()
}

// socket adds batching and a memory bound to the client library, which flushes every message and
// buffers deliveries without limit. It is not a net.Conn, so the library sets no deadlines on it.
type socket struct {
	raw     net.Conn
	in      *bufio.Reader
	timeout atomic.Int64 // of a read, in nanoseconds
	budget  budget

	mu     sync.Mutex
	out    *bufio.Writer
	corked bool
}

func (s *socket) Read(p []byte) (int, error) {
	if s.in.Buffered() == 0 {
		s.budget.wait()
		s.raw.SetReadDeadline(time.Now().Add(time.Duration(s.timeout.Load())))
	}
	n, err := s.in.Read(p)
	if err != nil {
		s.raw.Close() // ends a blocked write, which holds the library's locks
	}
	return n, err
}

func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, err := s.out.Write(p)
	if err == nil && !s.corked {
		err = s.out.Flush()
	}
	return n, err
}

// cork delays writes while it is on.
func (s *socket) cork(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.corked = on; !on && s.out.Flush() != nil {
		s.Close() // the reader reports the failure
	}
}

func (s *socket) Close() error {
	s.budget.lift()
	return s.raw.Close()
}

// maxHeld is the size of unacknowledged messages at which a shovel stops reading its source.
// Otherwise a window of large messages could raise the memory alarm that blocks their destination.
const maxHeld = 8 << 20

// budget counts only complete messages, so one that exceeds maxHeld still passes.
type budget struct {
	mu    sync.Mutex
	room  sync.Cond
	held  int
	lifts int
}

func (b *budget) add(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held += n; n < 0 {
		b.room.Signal()
	}
}

func (b *budget) wait() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.held >= maxHeld && b.lifts == 0 {
		b.room.Wait()
	}
}

// lift suspends the limit until restore is called.
func (b *budget) lift() (restore func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lifts++
	b.room.Signal()
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.lifts--
	}
}
