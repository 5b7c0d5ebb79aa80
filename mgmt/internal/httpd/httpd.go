// Package httpd serves HTTP within fixed resource limits. It knows nothing of the API.
//
// Invariants:
//   - Connections are limited in total and per address. A new one evicts a connection that is idle
//     or slow, never one whose request is being served. Otherwise it waits.
//   - Until its first request, a connection holds a ticket of the server's own admission.Gate, so
//     it never waits behind messaging clients.
//   - A request body is read only when the handler asks for it, so after authentication.
//   - Bodies and responses above FreeBytes count against budgets until the request ends. No user
//     or address can use more than half of a budget.
package httpd

import (
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/internal/admission"
)

const (
	maxHeader   = 16 << 10
	acceptRetry = 50 * time.Millisecond
	// GarbageBytes is the volume of large requests after which memory is returned to the system.
	GarbageBytes = 16 << 20
)

// Timeouts limit how long a client may take.
type Timeouts struct {
	Header   time.Duration // from the first byte
	Body     time.Duration // for each 512 KiB
	Response time.Duration
	Idle     time.Duration // between requests
}

// DefaultTimeouts are the timeouts outside tests.
var DefaultTimeouts = Timeouts{10 * time.Second, 10 * time.Second, 30 * time.Second, time.Minute}

// Options configure a Server. MaxSockets, Charge, IsProxy and HandshakeTimeout are optional.
type Options struct {
	Timeouts
	Log         *slog.Logger
	MaxSockets  int               // further clients wait; 0 is no limit
	MemoryLimit func() int64      // from which the budgets derive
	Charge      func(bytes int64) // reports reservations to the broker's flow budget
	// IsProxy exempts a peer from the connection limit per address.
	IsProxy func(net.Addr) bool
	// HandshakeTimeout can give a TLS handshake more time than the header timeout.
	HandshakeTimeout func() time.Duration

	Handle fasthttp.RequestHandler
	// Expect decides whether a client that sent "Expect: 100-continue" may send its body. If not,
	// it writes the response.
	Expect func(*fasthttp.RequestCtx) bool
	// Malformed writes the response to a request that cannot be read.
	Malformed func(*fasthttp.RequestCtx, error)
}

// Server serves any number of listeners.
type Server struct {
	options           Options
	http              fasthttp.Server
	gate              *admission.Gate
	quit, collect     chan struct{}
	bodies, responses budget
	garbage           atomic.Int64   // bytes of large requests since the last collection
	running           sync.WaitGroup // goroutines
	open              sync.WaitGroup // connections, hijacked ones included

	mu               sync.Mutex
	listeners        []net.Listener
	conns            map[*Conn]struct{} // without hijacked ones
	byAddress        map[netip.Prefix]int
	servingByAddress map[netip.Prefix]int
	descriptors      int // of conns
	closed           bool
}

// New returns a server without listeners.
func New(o Options) *Server {
	limit := func() int64 { return o.MemoryLimit() / budgetShare }
	s := &Server{
		options: o, quit: make(chan struct{}), collect: make(chan struct{}, 1), bodies: newBudget(limit), responses: newBudget(limit),
		conns: make(map[*Conn]struct{}), byAddress: make(map[netip.Prefix]int),
		servingByAddress: make(map[netip.Prefix]int), gate: admission.New(admission.Options{Log: o.Log}),
	}
	s.bodies.charge, s.responses.charge = o.Charge, o.Charge
	s.http = fasthttp.Server{
		Name: "FireMQ", Logger: slog.NewLogLogger(o.Log.Handler(), slog.LevelDebug), SecureErrorLogMessage: true,
		Handler: s.handle, ExpectHandler: s.expect, ErrorHandler: o.Malformed, ConnState: s.trackState,
		ReadBufferSize: maxHeader, ReadTimeout: o.Header, WriteTimeout: o.Response, IdleTimeout: o.Idle,
		MaxRequestBodySize: 1, StreamRequestBody: true, DisablePreParseMultipartForm: true, // see ReadBody
	}
	s.running.Go(s.collectGarbage)
	return s
}

// sleep returns false if the server closes first.
func (s *Server) sleep(d time.Duration) bool {
	select {
	case <-s.quit:
		return false
	case <-time.After(d):
		return true
	}
}

// Close closes listeners and connections and waits for handlers. Hijacked connections stay open.
func (s *Server) Close() {
	s.mu.Lock()
	if !s.closed {
		close(s.quit)
	}
	s.closed = true
	conns, listeners := slices.Collect(maps.Keys(s.conns)), s.listeners
	s.mu.Unlock()
	for _, c := range conns {
		c.abort()
	}
	for _, l := range listeners {
		l.Close()
	}
	s.running.Wait()
}

// Wait waits, after Close, until hijacked connections are closed too.
func (s *Server) Wait() { s.open.Wait() }

func (s *Server) handle(ctx *fasthttp.RequestCtx) {
	if !s.beginRequest(ctx) {
		return
	}
	if s.options.Handle(ctx); ctx.Hijacked() {
		s.mu.Lock()
		s.forget(ConnOf(ctx)) // before the response, so that Close cannot abort the new protocol
		s.mu.Unlock()
	}
}

func (s *Server) expect(ctx *fasthttp.RequestCtx) int {
	c := ConnOf(ctx)
	if s.beginRequest(ctx) && s.options.Expect(ctx) {
		return fasthttp.StatusContinue
	}
	c.linger = true // some clients send the body without waiting
	return ctx.Response.StatusCode()
}

// collectGarbage frees memory after large requests, because an idle broker might not collect for
// minutes. It uses at most a tenth of the time.
func (s *Server) collectGarbage() {
	for pause := time.Second; ; {
		select {
		case <-s.quit:
		case <-s.collect:
		}
		if !s.sleep(pause) {
			return
		}
		s.garbage.Store(0)
		began := time.Now()
		debug.FreeOSMemory()
		pause = max(time.Second, min(10*time.Since(began), 5*time.Minute))
	}
}

// Usage is the server's current use of its limits.
type Usage struct {
	Connections, Serving       int
	Bodies, Responses, Garbage int64 // bytes
}

// Usage returns the current usage.
func (s *Server) Usage() Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Usage{
		Connections: len(s.conns), Serving: s.serving(),
		Bodies: s.bodies.total(), Responses: s.responses.total(), Garbage: s.garbage.Load(),
	}
}

// Admission describes the connections that have not sent a request yet.
func (s *Server) Admission() admission.Stats {
	s.mu.Lock()
	listeners := s.listeners
	s.mu.Unlock()
	return s.gate.Stats(listeners...)
}
