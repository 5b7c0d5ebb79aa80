package httpd

import (
	"crypto/tls"
	"log/slog"
	"net"
	"strings"
	"sync"
)

// ServeTLS is Serve for HTTPS. The handshake runs in the first read, within the header timeout.
func (s *Server) ServeTLS(l net.Listener, config *tls.Config) {
	s.Serve(&tlsListener{l, config, s.options.Log})
}

type tlsListener struct {
	net.Listener
	config *tls.Config
	log    *slog.Logger
}

func (l *tlsListener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &tlsConn{Conn: tls.Server(socket, l.config)}
	c.handshake = sync.OnceValue(func() error {
		err := c.Handshake()
		if err != nil && strings.Contains(err.Error(), "certificate") {
			l.log.Warn("TLS handshake failed", "remote", socket.RemoteAddr().String(), "err", err)
		}
		return err
	})
	return c, nil
}

type tlsConn struct {
	*tls.Conn
	handshake func() error
}

func (c *tlsConn) Read(p []byte) (int, error) {
	if err := c.handshake(); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// Close sends no close_notify alert, because that write could block while Server.mu is held.
func (c *tlsConn) Close() error { return c.NetConn().Close() }
