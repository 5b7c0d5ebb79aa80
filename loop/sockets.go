package loop

import (
	"errors"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/firemq/firemq/internal/forwarded"
)

var errSocketLimit = errors.New("the open-file limit allows no more connections; clients wait; raise it with LimitNOFILE or ulimit -Hn")

// socketUse says what a new connection means for Options.MaxSockets.
type socketUse uint8

const (
	countedSocket socketUse = iota // it has passed awaitSocket
	newSocket                      // another server accepted it
	noSocket                       // it shares a connection between nodes, or is in memory
)

// socketUseOf classifies a connection that no listener of ours accepted.
func socketUseOf(nc net.Conn) socketUse {
	if wrapper, ok := nc.(interface{ NetConn() net.Conn }); ok {
		nc = wrapper.NetConn()
	}
	if tunnel, ok := nc.(*forwarded.Conn); ok && !tunnel.HasSocket() {
		return noSocket
	}
	return newSocket
}

// Causes of a refusal.
const (
	causeClosed      = "the server is shutting down"
	causeNotServing  = "this node is not serving clients"
	causeConnections = "connection limit reached; see limits.connections"
	causeSockets     = "open-file limit reached; raise it with LimitNOFILE or ulimit -Hn"
)

// sockets returns the number of descriptors in use. mu is held, as for the next two methods.
func (s *Server) sockets() int { return s.live - s.socketless + s.reserved + len(s.handshakes) }

// outOfSockets reports whether Options.MaxSockets is reached and no slow client can be evicted.
func (s *Server) outOfSockets() bool {
	return s.opt.MaxSockets > 0 && s.sockets() >= s.opt.MaxSockets && !s.gate.Evict()
}

// refusal returns why a new connection cannot be served, or "".
func (s *Server) refusal(use socketUse) string {
	switch {
	case s.noListen:
		return causeClosed
	case s.maxConns > 0 && s.live >= s.maxConns:
		return causeConnections
	case use == newSocket && s.outOfSockets():
		return causeSockets
	}
	return ""
}

func (s *Server) refuse(remote net.Addr, cause string) {
	s.rejected.Add(1)
	s.gate.Refuse(remote, cause)
}

// admitReader counts a connection and the goroutine that reads it, or refuses the client.
func (s *Server) admitReader(remote net.Addr, use socketUse) bool {
	s.mu.Lock()
	cause := s.refusal(use)
	if cause == "" {
		s.live++
		if use == noSocket {
			s.socketless++
		}
		s.readers.Add(1) // before noListen, and so before Shutdown waits for them
	}
	s.mu.Unlock()
	if cause != "" {
		s.refuse(remote, cause)
	}
	return cause == ""
}

// ReserveSocket counts the descriptor of a client that another server keeps open, until release is
// called. It returns nil if the client must be refused. Any goroutine.
func (s *Server) ReserveSocket(remote net.Addr) (release func()) {
	s.mu.Lock()
	cause := s.refusal(newSocket)
	if cause == "" {
		s.reserved++
	}
	s.mu.Unlock()
	if cause != "" {
		s.refuse(remote, cause)
		return nil
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.reserved--
	}
}

// borrowSockets counts up to n descriptors until release is called. It takes at most a quarter of the
// free ones, so that no client has to wait for them.
func (s *Server) borrowSockets(n int) (borrowed int, release func()) {
	if s.opt.MaxSockets == 0 {
		return n, func() {}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n = min(n, max(s.opt.MaxSockets-s.sockets(), 0)/4)
	s.reserved += n
	return n, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.reserved -= n
	}
}

// Sockets returns the number of descriptors that count against Options.MaxSockets. Any goroutine.
func (s *Server) Sockets() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sockets()
}

// awaitSocket holds an accepted connection until there are descriptors to serve it. Later clients
// wait in the listen queue. It reports false if the listener was closed meanwhile.
func (s *Server) awaitSocket(ln net.Listener, nc net.Conn) bool {
	for {
		s.mu.Lock()
		listening, limited := slices.Contains(s.listeners, ln), s.outOfSockets()
		s.mu.Unlock()
		if !listening {
			return false
		}
		err := errSocketLimit
		if !limited {
			if err = s.checkSpareDescriptor(nc); err == nil {
				return true
			}
		}
		s.logAccept("cannot accept connection; retrying", "listener", ln.Addr(), "err", err)
		select {
		case <-s.accepting:
		case <-time.After(acceptPause):
		}
	}
}

// checkSpareDescriptor fails if nc cannot be duplicated. The engine duplicates each socket, and
// closes it if that fails.
func (s *Server) checkSpareDescriptor(nc net.Conn) error {
	tcp, ok := socketOf(nc).(*net.TCPConn)
	if !ok || s.engine == nil {
		return nil
	}
	f, err := tcp.File()
	if errors.Is(err, syscall.EMFILE) {
		return err
	}
	if err == nil {
		f.Close()
	}
	return nil
}
