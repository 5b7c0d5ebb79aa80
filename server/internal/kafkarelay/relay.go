// Package kafkarelay keeps a Kafka client's connection to a follower open across a leader change.
//
// A client that loses its connections to all brokers at once can forget them, and then depends on its
// bootstrap servers. The follower therefore repeats the client's login to the next leader, which checks
// it again. A connection that has carried records closes instead, as it would to a failed Kafka broker.
package kafkarelay

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/loop"
)

// Session relays one connection. It implements loop.Session.
type Session struct {
	conn   *loop.Conn
	node   *cluster.Node
	origin forwarded.Origin
	local  func(forwarded.Resumption) loop.Handler

	transcript transcript
	relay      atomic.Pointer[loop.Session] // to the current leader
}

// New starts to relay c. local serves the client if this node becomes the leader.
func New(c *loop.Conn, node *cluster.Node, origin forwarded.Origin, maxFormat int, local func(forwarded.Resumption) loop.Handler) *Session {
	s := &Session{conn: c, node: node, origin: origin, local: local, transcript: transcript{maxFormat: maxFormat}}
	s.connect(0)
	return s
}

// connect relays the client to the leader of a later term than the given one.
func (s *Session) connect(after uint64) {
	s.relay.Store(new(loop.Relay(s.conn, func(ctx context.Context) (net.Conn, loop.Handler, error) {
		tunnel, term, err := s.node.Resume(ctx, after, s.describe, s.answer)
		switch {
		case err != nil && after > 0: // the client still needs the previous leader's last bytes
			s.conn.CloseAfterFlush()
			<-ctx.Done()
			return nil, nil, err
		case err != nil:
			return nil, nil, err
		case tunnel == nil:
			s.transcript.end()
			return nil, s.local(s.transcript.resumption()), nil
		}
		return &upstream{Conn: tunnel, s: s, term: term}, nil, nil
	})))
}

func (s *Session) describe() forwarded.Origin {
	o := s.origin
	o.Resumption = s.transcript.resumption()
	return o
}

// answer responds to what it can while there is no leader.
func (s *Session) answer(format int) {
	output := s.transcript.answer(format)
	if len(output) == 0 {
		return
	}
	s.conn.Lock()
	s.conn.Put(append(s.conn.Tail(len(output)), output...))
	s.conn.Unlock()
	s.conn.Flush()
}

// reconnect runs on the connection's reader, after the tunnel of a term has ended.
func (s *Session) reconnect(term uint64) {
	input, ok := s.transcript.replay()
	if !ok {
		s.conn.CloseAfterFlush()
		return
	}
	previous := s.current()
	s.connect(term)
	previous.OnClose(nil)
	s.current().OnData(input)
}

func (s *Session) current() loop.Session { return *s.relay.Load() }

// OnData passes the client's bytes on.
func (s *Session) OnData(b []byte) (n, want int) {
	s.transcript.fromClient(b)
	return s.current().OnData(b)
}

// OnTick implements loop.Session.
func (s *Session) OnTick(now int64) { s.current().OnTick(now) }

// OnDrained implements loop.Session.
func (s *Session) OnDrained() { s.current().OnDrained() }

// OnClose implements loop.Session.
func (s *Session) OnClose(err error) { s.current().OnClose(err) }

// upstream is the tunnel to the leader of one term.
type upstream struct {
	net.Conn
	s    *Session
	term uint64
}

func (u *upstream) Read(p []byte) (int, error) {
	n, err := u.Conn.Read(p)
	u.s.transcript.fromLeader(p[:n])
	if n > 0 || err == nil {
		return n, nil // the next call has the error again, when the client's outbox has these bytes
	}
	u.s.conn.Do(func() { u.s.reconnect(u.term) })
	return 0, loop.ErrDetached
}

func (u *upstream) CloseWrite() error { return u.Conn.(interface{ CloseWrite() error }).CloseWrite() }
