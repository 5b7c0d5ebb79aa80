package httpd

import (
	"crypto/tls"
	"net"
	"strings"

	"github.com/firemq/firemq/internal/admission"
)

// handshake returns socket inside TLS. The client has at least the header timeout for its part.
func (s *Server) handshake(socket net.Conn, config *tls.Config, ticket *admission.Ticket) (net.Conn, error) {
	transport := &admission.Socket{Conn: socket}
	secure := tls.Server(transport, config)
	timeout := s.options.Header
	if s.options.HandshakeTimeout != nil {
		timeout = max(timeout, s.options.HandshakeTimeout())
	}
	err := transport.Handshake(ticket, secure, timeout)
	if err != nil && strings.Contains(err.Error(), "certificate") {
		s.options.Log.Warn("TLS handshake failed", "remote", socket.RemoteAddr().String(), "err", err)
	}
	return tlsConn{secure}, err
}

type tlsConn struct{ *tls.Conn }

// Close sends no close_notify alert, because that write could block.
func (c tlsConn) Close() error { return c.NetConn().Close() }
