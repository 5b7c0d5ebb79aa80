package loop

import (
	"cmp"
	"crypto/tls"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/pool"
)

// handshakeTimeout is how long a TLS handshake may wait for its client in total, unless
// Options.HandshakeTimeout is longer.
const handshakeTimeout = 10 * time.Second

// ListenTLS is Listen for connections inside TLS. Until its handshake is done, a client has no
// Conn, no session and no place among MaxConns. The addresses of a Conn are those of TCP, and its TLS
// method tells what was negotiated. config needs a certificate, or a way to get one for each client.
func (s *Server) ListenTLS(network, addr string, config *tls.Config, h Handler) (net.Addr, error) {
	return s.listen(network, addr, cmp.Or(config, new(tls.Config)), h)
}

// shook is Options.Handshake.
func (s *Server) shook(took time.Duration) time.Duration {
	if s.opt.Handshake == nil {
		return 0
	}
	return s.opt.Handshake(took)
}

// serveTLS makes nc a connection once it is encrypted, or closes it.
func (s *Server) serveTLS(nc net.Conn, config *tls.Config, a *newcomer, h Handler) error {
	socket := &admission.Socket{Conn: nc, OnTurn: a.charge}
	cork := &corked{Conn: socket}
	secure := tls.Server(cork, config)
	timeout := handshakeTimeout
	if s.opt.HandshakeTimeout != nil {
		timeout = max(timeout, s.opt.HandshakeTimeout())
	}
	err := socket.Handshake(a.ticket, secure, timeout)
	cork.Conn = nc
	if err != nil {
		nc.Close()
		log := s.opt.Log.Debug
		if config.ClientAuth != tls.NoClientCert && strings.Contains(err.Error(), "certificate") { // a missing one has no error type
			log = s.opt.Log.Warn
		}
		log("TLS handshake failed", "remote", nc.RemoteAddr(), "err", err)
		return nil
	}
	if !s.admitReader(nc.RemoteAddr(), countedSocket) {
		nc.Close()
		return nil
	}
	if s.suitsEngine(nc) {
		defer s.readers.Done()
		return s.engine.enrollTLS(secure, cork, h)
	}
	t := &tlsStream{stream: stream{in: secure, out: secure, socket: nc}, secure: secure, cork: cork}
	t.prepare(s, t)
	ok := t.openLocked(h)
	go func() { // a new stack: the handshake needed a large one
		defer s.readers.Done()
		t.read(ok, 0, t.received)
	}()
	return nil
}

// tlsStream is a stream inside TLS.
type tlsStream struct {
	stream
	secure *tls.Conn // immutable
	cork   *corked   // below it; immutable
}

// TLS is what was negotiated; ok is false if the connection is not inside TLS. Any goroutine.
func (c *Conn) TLS() (state tls.ConnectionState, ok bool) {
	if t, ok := c.tr.(*tunnelStream); ok && t.origin.TLS != nil {
		return *t.origin.TLS, true
	}
	if t, ok := c.tr.(interface {
		tlsState() (tls.ConnectionState, bool)
	}); ok {
		return t.tlsState()
	}
	return state, false
}

func (t *tlsStream) tlsState() (tls.ConnectionState, bool) { return t.secure.ConnectionState(), true }

// tlsState omits the verified chains, because a client of the HTTPS listener cannot log in by certificate.
func (t *webSocket) tlsState() (state tls.ConnectionState, ok bool) {
	for _, socket := range []net.Conn{t.socket, t.out} { // out is the socket without its wrapper
		if secure, ok := socket.(interface{ ConnectionState() tls.ConnectionState }); ok {
			state = secure.ConnectionState()
			state.VerifiedChains = nil
			return state, true
		}
	}
	return state, false
}

// writev fills records: pieces are copied together, and the records go out in one system call.
func (t *tlsStream) writev(s []seg) (n int, full bool, err error) {
	p := s[0].p
	if len(s) > 1 && len(p) < largeRead {
		room := join(s)
		defer room.Release()
		p, n = room.B, len(room.B)
	} else {
		p = p[:min(len(p), largeRead)]
		n = len(p)
	}
	t.cork.hold()
	_, err = t.secure.Write(p)
	if e := t.cork.send(); err == nil {
		err = e
	}
	return n, false, err
}

// closeWrite also ends the TCP stream, because Netty does not report close_notify as a disconnect.
func (t *tlsStream) closeWrite() {
	t.stream.closeWrite()
	if w, ok := t.socket.(interface{ CloseWrite() error }); ok {
		w.CloseWrite() // fails only if the connection is broken, which the reader sees
	}
}

// corked is a socket that can collect what is written to it.
type corked struct {
	net.Conn
	mu   sync.Mutex
	held *pool.Buf // guarded by mu; nil: what is written goes out at once
}

// recordRoom is more than what TLS adds to the records of largeRead bytes.
const recordRoom = 1 << 10

func (c *corked) hold() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = pool.Get(largeRead+recordRoom, pool.Sending)
	c.held.B = c.held.B[:0]
}

func (c *corked) send() error {
	c.mu.Lock() // also while it writes: records have an order
	defer c.mu.Unlock()
	held := c.held
	c.held = nil
	defer held.Release()
	_, err := c.Conn.Write(held.B)
	return err
}

// Write is called by the tls.Conn: with the records of its Write, and with alerts and answers of its
// Read in between.
func (c *corked) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held == nil {
		return c.Conn.Write(p)
	}
	c.held.B = append(c.held.B, p...)
	return len(p), nil
}
