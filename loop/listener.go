package loop

import (
	"crypto/tls"
	"net"

	"github.com/firemq/firemq/internal/admission"
)

// Serve is Listen, or ListenTLS if config is not nil, for a TCP listener that is already bound. It
// takes ownership of ln. A connection that wraps a *net.TCPConn must return it from a method Socket.
func (s *Server) Serve(ln net.Listener, config *tls.Config, h Handler) (net.Addr, error) {
	if config != nil {
		config = config.Clone()
		// Small first records help browsers render early. Here they only cost system calls.
		config.DynamicRecordSizingDisabled = true
	}
	return s.startAccepting(ln, config, h)
}

// admit waits until the gate and the open-file limit allow nc, and starts to serve it. Later clients
// stay in the listen queue meanwhile.
func (s *Server) admit(ln net.Listener, nc net.Conn, config *tls.Config, h Handler) error {
	t := s.gate.Enter(nc.RemoteAddr(), s.accepting)
	if t == nil || !s.awaitSocket(ln, nc) {
		t.Done()
		nc.Close()
		return nil
	}
	a := &newcomer{srv: s, ticket: t, handler: h}
	if _, proxied := nc.(admission.Proxied); config == nil && !proxied {
		defer a.finish()
		return s.serve(nc, a.open)
	}
	if !s.beginHandshake(nc) {
		t.Done()
		nc.Close()
		return nil
	}
	s.acceptors.Go(func() { // counted on top of the acceptor, which lives
		defer a.finish()
		err := s.handshake(nc, config, a)
		if err != nil {
			s.logAccept("cannot accept connection", "remote", nc.RemoteAddr(), "err", err)
		}
	})
	return nil
}

// beginHandshake counts the socket of a client that has no Conn yet, or refuses the client.
func (s *Server) beginHandshake(nc net.Conn) bool {
	s.mu.Lock()
	cause := s.refusal(countedSocket)
	if cause == "" {
		s.handshakes[nc] = struct{}{}
	}
	s.mu.Unlock()
	if cause != "" {
		s.refuse(nc.RemoteAddr(), cause)
	}
	return cause == ""
}

func (s *Server) endHandshake(nc net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.handshakes, nc)
}

// handshake reads the PROXY header and completes TLS, where they apply, and serves the connection.
func (s *Server) handshake(socket net.Conn, config *tls.Config, a *newcomer) error {
	defer s.endHandshake(socket)
	a.ticket.OnEvict(func() { socket.Close() })
	nc, err := a.ticket.Identify(socket)
	if err != nil {
		socket.Close()
		return nil
	}
	open := func(c *Conn) Session {
		s.endHandshake(socket) // the Conn is counted instead
		return a.open(c)
	}
	if config == nil {
		return s.serve(nc, open)
	}
	return s.serveTLS(nc, config, a, open)
}

// Admission describes the clients that have not logged in yet. Any goroutine.
func (s *Server) Admission() admission.Stats {
	s.mu.Lock()
	listeners := s.listeners
	s.mu.Unlock()
	return s.gate.Stats(listeners...)
}

func socketOf(nc net.Conn) net.Conn {
	if wrapper, ok := nc.(interface{ Socket() *net.TCPConn }); ok {
		return wrapper.Socket()
	}
	return nc
}
