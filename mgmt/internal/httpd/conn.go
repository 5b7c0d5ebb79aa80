package httpd

import (
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/valyala/fasthttp"
)

// Connection limits. An IPv6 /64 counts as one address.
const (
	MaxConns           = 1024
	MaxConnsPerAddress = MaxConns / 4
)

const (
	lingerTime  = time.Second
	lingerBytes = 20 << 20
	evictAfter  = time.Second // of waiting for a request, when file descriptors are short

	tooManyConnections = "HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: close\r\n" +
		"Content-Length: 21\r\n\r\ntoo many connections\n"
)

// stage is a connection's state. Idle connections are evicted before those that send a header.
type stage uint8

const (
	readingHeader stage = iota
	idle
	serving
)

// Conn is a client connection. Only its handler may call its methods.
type Conn struct {
	net.Conn
	s       *Server
	address netip.Prefix
	once    sync.Once

	// Guarded by Server.mu.
	afterClose func()
	stage      stage
	since      time.Time

	client         netip.Prefix // of the current request; differs from address behind a proxy
	afterRequest   func()
	body, response reservation
	linger         bool // the client may still be sending a body that nobody reads
}

// ConnOf returns the connection of a request.
func ConnOf(ctx *fasthttp.RequestCtx) *Conn { return ctx.Conn().(*Conn) }

// AfterClose makes the connection call f once it is closed.
func (c *Conn) AfterClose(f func()) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.afterClose = f
}

// AfterRequest makes the connection call f once the response has been written or has failed.
func (c *Conn) AfterRequest(f func()) { c.afterRequest = f }

// NetConn returns the socket, so that a hijacker can use vectored writes.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// CloseWrite shuts down the sending side if the transport supports that.
func (c *Conn) CloseWrite() error { return closeWrite(c.Conn) }

func closeWrite(c net.Conn) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// Close first drains an unread body, because a reset could destroy the response.
func (c *Conn) Close() error {
	if c.linger {
		c.linger = false
		c.CloseWrite()
		c.SetReadDeadline(time.Now().Add(lingerTime))
		io.CopyN(io.Discard, c.Conn, lingerBytes)
	}
	return c.abort()
}

// abort closes the connection immediately, from any goroutine.
func (c *Conn) abort() (err error) {
	c.once.Do(func() {
		err = c.Conn.Close()
		c.s.mu.Lock()
		c.s.forget(c)
		after := c.afterClose
		c.s.mu.Unlock()
		if c.s.open.Done(); after != nil {
			after()
		}
	})
	return err
}

func (c *Conn) enter(next stage) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.stage, c.since = next, time.Now()
}

func addressOf(a net.Addr) (p netip.Prefix) {
	tcp, err := netip.ParseAddrPort(a.String())
	if err == nil {
		ip := tcp.Addr().Unmap()
		p, _ = ip.Prefix(min(ip.BitLen(), 64))
	}
	return p
}

// ServeConn serves a connection in the background, or refuses it if no other can be evicted.
func (s *Server) ServeConn(socket net.Conn) {
	c := &Conn{Conn: socket, s: s, address: addressOf(socket.RemoteAddr())}
	proxy := s.options.IsProxy != nil && s.options.IsProxy(socket.RemoteAddr())
	stale := func(o *Conn) bool { return time.Since(o.since) >= evictAfter }
	s.mu.Lock()
	defer s.mu.Unlock()
	for limit := s.options.MaxSockets; !s.closed && limit > 0 && len(s.conns) >= limit && !s.evict(stale); {
		s.mu.Unlock()
		s.sleep(acceptRetry)
		s.mu.Lock()
	}
	if s.closed {
		socket.Close()
		return
	}
	if !proxy && s.byAddress[c.address] >= MaxConnsPerAddress && !s.evict(func(o *Conn) bool { return o.address == c.address }) ||
		len(s.conns) >= MaxConns && !s.evict(func(*Conn) bool { return true }) {
		s.options.Log.Warn("too many HTTP connections: a client was refused", "peer", socket.RemoteAddr())
		if _, secure := socket.(*tlsConn); !secure { // a handshake would block
			io.WriteString(socket, tooManyConnections) // fits the empty socket buffer
			c.CloseWrite()
		}
		socket.Close()
		return
	}
	s.conns[c], c.since = struct{}{}, time.Now()
	s.byAddress[c.address]++
	s.open.Add(1)
	s.running.Go(func() {
		if err := s.http.ServeConn(c); err != nil { // closes c unless it is hijacked
			s.options.Log.Debug("HTTP connection failed", "peer", c.RemoteAddr(), "error", err)
		}
	})
}

// evict closes the eligible connection that has waited longest for its client. s.mu must be held.
func (s *Server) evict(eligible func(*Conn) bool) bool {
	var victim *Conn
	for c := range s.conns {
		if c.stage != serving && eligible(c) &&
			(victim == nil || c.stage > victim.stage || c.stage == victim.stage && c.since.Before(victim.since)) {
			victim = c
		}
	}
	if victim != nil {
		s.options.Log.Warn("too many HTTP connections: an idle connection was closed", "peer", victim.RemoteAddr())
		s.forget(victim)
		victim.Conn.Close() // its goroutine cleans up
	}
	return victim != nil
}

// forget stops counting a connection. s.mu must be held.
func (s *Server) forget(c *Conn) {
	if _, counted := s.conns[c]; counted {
		delete(s.conns, c)
		addTo(s.byAddress, c.address, -1)
	}
}

// trackState runs on the connection's goroutine and releases reservations after each request.
func (s *Server) trackState(socket net.Conn, state fasthttp.ConnState) {
	c := socket.(*Conn)
	switch state {
	case fasthttp.StateActive:
		c.enter(readingHeader)
	case fasthttp.StateIdle:
		c.enter(idle)
	}
	if n := c.body.bytes + c.response.bytes; n > FreeBytes && s.garbage.Add(n) >= GarbageBytes {
		select {
		case s.collect <- struct{}{}:
		default:
		}
	}
	s.bodies.release(&c.body)
	s.responses.release(&c.response)
	c.SetUser("")
	if after := c.afterRequest; after != nil {
		c.afterRequest = nil
		after()
	}
}
