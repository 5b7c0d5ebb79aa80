package loop

import (
	"errors"
	"net"
	"slices"
	"syscall"
	"time"
)

var errSocketLimit = errors.New("the open-file limit allows no more connections; clients wait")

// outOfSockets reports whether Options.MaxSockets plus margin is reached. mu is held.
func (s *Server) outOfSockets(margin int) bool {
	return s.opt.MaxSockets > 0 && s.live+len(s.handshakes) >= s.opt.MaxSockets+margin
}

// awaitSocket holds an accepted connection until there are descriptors to serve it. Later clients
// wait in the listen queue. It reports false if the listener was closed meanwhile.
func (s *Server) awaitSocket(ln net.Listener, nc net.Conn) bool {
	for {
		s.mu.Lock()
		listening, limited := slices.Contains(s.listeners, ln), s.outOfSockets(0)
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
