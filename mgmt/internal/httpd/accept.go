package httpd

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/internal/forwarded"
)

const (
	evictAfter = time.Second // of waiting for the next request, when file descriptors are short

	causeTooMany       = "too many HTTP connections"
	tooManyConnections = "HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: close\r\n" +
		"Content-Length: 21\r\n\r\ntoo many connections\n"
)

// Serve accepts connections from l in the background, until Close closes it.
func (s *Server) Serve(l net.Listener) { s.ServeTLS(l, nil) }

// ServeTLS is Serve for HTTPS, unless config is nil.
func (s *Server) ServeTLS(l net.Listener, config *tls.Config) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listeners = append(s.listeners, l)
	// fasthttp's own accept loop leaves a goroutine behind for ten seconds.
	s.running.Go(func() {
		for {
			switch c, err := l.Accept(); {
			case errors.Is(err, net.ErrClosed):
				return
			case err != nil:
				s.options.Log.Warn("cannot accept HTTP connection; retrying", "error", err)
				s.sleep(acceptRetry)
			default:
				s.start(c, config, s.gate.Enter(c.RemoteAddr(), s.quit))
			}
		}
	})
}

// ServeConn serves a connection that another node has admitted, in the background.
func (s *Server) ServeConn(socket net.Conn) { s.start(socket, nil, nil) }

// start waits for room and serves the connection in the background, or refuses it.
func (s *Server) start(socket net.Conn, config *tls.Config, ticket *admission.Ticket) {
	tunnel, isTunnel := socket.(*forwarded.Conn)
	c := &Conn{Conn: socket, s: s, socket: socket, usesDescriptor: !isTunnel || tunnel.HasSocket(), ticket: ticket}
	ticket.OnEvict(func() { socket.Close() })
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.awaitRoom(c) {
		if !s.closed {
			s.refuse(socket, config != nil)
		}
		ticket.Done()
		socket.Close()
		return
	}
	s.conns[c], c.since = struct{}{}, time.Now()
	if c.usesDescriptor {
		s.descriptors++
	}
	s.open.Add(1)
	s.running.Go(func() {
		defer ticket.Done()
		if !s.establish(c, config, ticket) {
			c.abort()
			return
		}
		ticket.Idle()
		began := time.Now()
		err := s.http.ServeConn(c) // closes c unless it is hijacked
		if time.Since(began) >= s.options.Header {
			ticket.TimedOut() // no effect after a request
		}
		if err != nil {
			s.options.Log.Debug("HTTP connection failed", "peer", c.RemoteAddr(), "error", err)
		}
	})
}

// awaitRoom returns false if the server has closed, or if all connections are serving requests.
// s.mu must be held, and is released while it waits.
func (s *Server) awaitRoom(c *Conn) bool {
	stale := func(o *Conn) bool { return o.usesDescriptor && time.Since(o.since) >= evictAfter }
	for !s.closed {
		evicted := false
		switch limit := s.options.MaxSockets; {
		case c.usesDescriptor && limit > 0 && s.descriptors >= limit:
			evicted = s.evict(stale)
		case len(s.conns) < MaxConns:
			return true
		case s.serving() == len(s.conns):
			return false
		default:
			evicted = s.evict(func(*Conn) bool { return true })
		}
		if !evicted {
			s.mu.Unlock()
			s.sleep(acceptRetry)
			s.mu.Lock()
		}
	}
	return false
}

// establish reads the PROXY header, applies the limit per address and completes the TLS handshake.
func (s *Server) establish(c *Conn, config *tls.Config, ticket *admission.Ticket) bool {
	socket, err := ticket.Identify(c.socket)
	if err != nil {
		return false
	}
	c.Conn = socket
	if !s.countAddress(c) {
		s.refuse(socket, config != nil)
		return false
	}
	if config != nil {
		c.Conn, err = s.handshake(socket, config, ticket)
	}
	return err == nil
}

// countAddress returns false if the client's address has its share of requests in progress. An
// address may exceed its share with connections that are too new to be called slow. Waiting for
// them instead would make every other address wait too.
func (s *Server) countAddress(c *Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, counted := s.conns[c]; !counted {
		return true // it is closed already
	}
	address := addressOf(c.RemoteAddr())
	for evicted := !s.isProxy(c); evicted && s.byAddress[address] >= MaxConnsPerAddress; {
		evicted = s.evict(func(o *Conn) bool { return o.addressCounted && o.address == address })
	}
	c.address = address
	s.byAddress[address]++
	c.addressCounted = true
	return !s.addressFull(c)
}

// beginRequest marks c as serving, or writes the refusal if its address has too many requests.
func (s *Server) beginRequest(ctx *fasthttp.RequestCtx) bool {
	c := ConnOf(ctx)
	s.mu.Lock()
	c.ticket.Done()
	c.ticket = nil
	full := c.stage != serving && s.addressFull(c)
	if !full {
		c.setStage(serving)
	}
	s.mu.Unlock()
	if full {
		s.gate.Refuse(c.RemoteAddr(), causeTooMany)
		ctx.Error("too many connections\n", fasthttp.StatusServiceUnavailable)
		ctx.Response.Header.Set("Retry-After", "1")
		ctx.SetConnectionClose()
		c.linger = true
	}
	return !full
}

func (s *Server) isProxy(c *Conn) bool {
	return s.options.IsProxy != nil && s.options.IsProxy(c.RemoteAddr())
}

// refuse responds with 503, unless that would need a handshake.
func (s *Server) refuse(socket net.Conn, secure bool) {
	s.gate.Refuse(socket.RemoteAddr(), causeTooMany)
	if !secure {
		io.WriteString(socket, tooManyConnections) // fits the empty socket buffer
		closeWrite(socket)
	}
}

// addressFull needs s.mu, as do the remaining functions.
func (s *Server) addressFull(c *Conn) bool {
	return s.servingByAddress[c.address] >= MaxConnsPerAddress && !s.isProxy(c)
}

func (s *Server) serving() (n int) {
	for _, requests := range s.servingByAddress {
		n += requests
	}
	return n
}

// evict closes the eligible connection that has waited longest for its client, if that client is
// idle between requests or slow.
func (s *Server) evict(eligible func(*Conn) bool) bool {
	var victim *Conn
	for c := range s.conns {
		better := victim == nil || c.stage > victim.stage || c.stage == victim.stage && c.since.Before(victim.since)
		if better && eligible(c) && c.dispensable() {
			victim = c
		}
	}
	if victim == nil {
		return false
	}
	if victim.ticket == nil {
		s.options.Log.Warn("too many HTTP connections: an idle connection was closed", "peer", victim.socket.RemoteAddr())
	}
	victim.ticket.Evict()
	s.forget(victim)
	victim.socket.Close() // its goroutine cleans up
	return true
}

func (c *Conn) dispensable() bool {
	switch {
	case c.stage != readingHeader:
		return c.stage == idle
	case c.ticket != nil:
		return c.ticket.Slow()
	}
	return time.Since(c.since) >= admission.SlowAfter
}

// forget stops counting a connection.
func (s *Server) forget(c *Conn) {
	if _, counted := s.conns[c]; !counted {
		return
	}
	c.setStage(idle)
	delete(s.conns, c)
	if c.addressCounted {
		addTo(s.byAddress, c.address, -1)
	}
	if c.usesDescriptor {
		s.descriptors--
	}
}
