package loop

import (
	"crypto/tls"
	"net"
	"time"
)

// Serve is Listen, or ListenTLS if config is not nil, for a TCP listener that is already bound. It
// takes ownership of ln. A connection that wraps a *net.TCPConn must return it from a method Socket.
func (s *Server) Serve(ln net.Listener, config *tls.Config, h Handler) (net.Addr, error) {
	if config == nil {
		return s.startAccepting(ln, func(nc net.Conn) error { return s.serve(nc, h) }, s.admitted)
	}
	config = config.Clone()
	// Small first records help browsers render early. Here they only cost system calls.
	config.DynamicRecordSizingDisabled = true
	return s.startAccepting(ln, func(nc net.Conn) error {
		s.serveTLS(nc, config, h)
		return nil
	}, func() time.Duration { return max(s.admitted(), s.shook(0)) })
}

func socketOf(nc net.Conn) net.Conn {
	if wrapper, ok := nc.(interface{ Socket() *net.TCPConn }); ok {
		return wrapper.Socket()
	}
	return nc
}
