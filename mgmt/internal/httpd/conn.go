package httpd

import (
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/internal/admission"
)

// Connection limits. An IPv6 /64 counts as one address.
const (
	MaxConns           = 1024
	MaxConnsPerAddress = MaxConns / 4
)

const (
	lingerTime  = time.Second
	lingerBytes = 20 << 20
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
	s              *Server
	socket         net.Conn // as accepted; any goroutine may close it
	usesDescriptor bool
	once           sync.Once

	// Guarded by Server.mu.
	address        netip.Prefix
	addressCounted bool              // false until the PROXY header has been read
	ticket         *admission.Ticket // nil from the first request on, and for a forwarded connection
	afterClose     func()
	stage          stage
	since          time.Time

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
		err = c.socket.Close()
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
	c.setStage(next)
}

// setStage needs Server.mu.
func (c *Conn) setStage(next stage) {
	_, counted := c.s.conns[c]
	if counted && c.stage == serving {
		addTo(c.s.servingByAddress, c.address, -1)
	}
	if counted && next == serving {
		addTo(c.s.servingByAddress, c.address, 1)
	}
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
