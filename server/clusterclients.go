package server

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/loop"
	"github.com/firemq/firemq/server/internal/kafkarelay"
)

// handler returns the handler of a client listener. A cluster node that does not lead relays the
// client to the leader.
func (s *Server) handler(p *clientPort) loop.Handler {
	local := s.localHandler(p.session)
	if s.member == nil {
		return local
	}
	return func(c *loop.Conn) loop.Session {
		if session := local(c); session != nil {
			return session
		}
		origin := forwarded.Origin{Protocol: p.protocol, Local: c.LocalAddr(), Remote: c.RemoteAddr()}
		if state, ok := c.TLS(); ok {
			origin.TLS = &state
		}
		if p.speaksKafka() {
			return kafkarelay.New(c, s.member.Node, origin, s.opt.Kafka.maxFormat(), func(r forwarded.Resumption) loop.Handler {
				return s.localHandler(resuming(p.session, r))
			})
		}
		return loop.Relay(c, func(ctx context.Context) (net.Conn, loop.Handler, error) {
			tunnel, err := s.member.Forward(ctx, origin)
			if tunnel == nil && err == nil {
				return nil, local, nil
			}
			return tunnel, nil, err
		})
	}
}

// localHandler starts sessions on the current broker. It refuses clients if this node does not lead.
func (s *Server) localHandler(start sessionFactory) loop.Handler {
	return func(c *loop.Conn) loop.Session {
		in := s.current.Load()
		if s.member == nil {
			return start(c, in)
		}
		if !in.clients.add(c) {
			return nil
		}
		return &trackedSession{start(c, in), c, &in.clients}
	}
}

// ackWithin is well below the time that a follower waits for the leader to accept a client.
const ackWithin = 2 * time.Second

// enqueueForwarded implements cluster.Clients.Enqueue. The follower's own ticket stays busy until this
// returns, so followers accept clients only as fast as the leader admits them. After ackWithin, the
// client keeps its place in the queue and the follower stops waiting.
func (m *member) enqueueForwarded(o forwarded.Origin) *admission.Ticket {
	if isManagement(o) {
		return nil
	}
	t := m.s.gate.Enqueue(o.Remote)
	select {
	case <-t.Admitted():
	case <-time.After(ackWithin):
	}
	return t
}

func isManagement(o forwarded.Origin) bool {
	return o.Protocol == forwarded.HTTP || o.Protocol == forwarded.Admin
}

// serveForwarded takes over a client of another node, even if its listener is off on this one.
func (m *member) serveForwarded(c *forwarded.Conn) {
	if isManagement(c.Origin) {
		m.s.http.ServeForwarded(c)
		return
	}
	for i := range m.s.listeners {
		if p := &m.s.listeners[i]; p.protocol == c.Origin.Protocol {
			m.s.loop.ServeForwarded(c, m.s.localHandler(resuming(p.session, c.Origin.Resumption)))
			return
		}
	}
	c.Ticket.Done()
	m.s.gate.Refuse(c.RemoteAddr(), "the leader does not know the protocol; complete the rolling upgrade", "protocol", c.Origin.Protocol)
	c.Close()
}

// clientSet tracks the connections of one broker, including those that have not logged in.
type clientSet struct {
	mu        sync.Mutex
	accepting bool
	conns     map[*loop.Conn]struct{}
	active    sync.WaitGroup
}

func (s *clientSet) open() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accepting, s.conns = true, map[*loop.Conn]struct{}{}
}

func (s *clientSet) refuse() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accepting = false
}

func (s *clientSet) add(c *loop.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.accepting {
		s.conns[c] = struct{}{}
		s.active.Add(1)
	}
	return s.accepting
}

func (s *clientSet) each(f func(*loop.Conn)) {
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		f(c)
	}
}

// disconnect closes all connections and waits for their sessions. Output is flushed until ctx ends.
func (s *clientSet) disconnect(ctx context.Context) {
	s.each((*loop.Conn).CloseAfterFlush)
	s.awaitClosed(ctx)
}

// awaitClosed waits for all sessions, and aborts those that outlast ctx.
func (s *clientSet) awaitClosed(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { s.each(func(c *loop.Conn) { c.Abort(loop.ErrServerClosed) }) })()
	s.active.Wait()
}

type trackedSession struct {
	loop.Session
	conn *loop.Conn
	set  *clientSet
}

// MaxMessage implements loop.MessageSession. Only WebSocket connections call it.
func (t *trackedSession) MaxMessage() int { return t.Session.(loop.MessageSession).MaxMessage() }

func (t *trackedSession) OnClose(err error) {
	defer t.set.active.Done()
	t.Session.OnClose(err)
	t.set.mu.Lock()
	defer t.set.mu.Unlock()
	delete(t.set.conns, t.conn)
}
