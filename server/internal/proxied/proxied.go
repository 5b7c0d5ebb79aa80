// Package proxied accepts PROXY protocol headers, versions 1 and 2, from trusted proxies.
package proxied

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	proxyproto "github.com/pires/go-proxyproto"

	"github.com/firemq/firemq/internal/forwarded"
)

const (
	headerTimeout = 5 * time.Second
	maxV1Header   = 107
	v2FixedPart   = 16
)

type listener struct {
	*net.TCPListener
	trusted forwarded.Proxies
	log     *slog.Logger
}

// Listener wraps a TCP listener. A trusted peer must send a header, so its connection is an
// admission.Proxied. Any other peer is a direct client, and a header from it fails as invalid input
// of the application protocol.
func Listener(tcp *net.TCPListener, trusted forwarded.Proxies, log *slog.Logger) net.Listener {
	return &listener{tcp, trusted, log}
}

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	if !l.trusted.Trusts(c.RemoteAddr()) {
		return c, nil
	}
	return &unidentified{conn{c, c.RemoteAddr()}, l.log}, nil
}

// unidentified is a proxy's connection whose header has not been read.
type unidentified struct {
	conn
	log *slog.Logger
}

// ReadHeader implements admission.Proxied.
func (u *unidentified) ReadHeader() (net.Conn, error) {
	c := u.TCPConn
	c.SetReadDeadline(time.Now().Add(headerTimeout))
	header, err := readHeader(c)
	if err != nil {
		if err != io.EOF && !errors.Is(err, net.ErrClosed) { // TCP health checks send nothing
			u.log.Warn("connection refused: invalid PROXY protocol header", "peer", c.RemoteAddr().String(), "error", err)
		}
		return nil, err
	}
	c.SetReadDeadline(time.Time{})
	peer := c.RemoteAddr().(*net.TCPAddr).IP
	source, ok := header.SourceAddr.(*net.TCPAddr)
	// Loopback-only users are admitted only if both the proxy and its client are known to be local.
	switch unknown := !ok || header.Command.IsLocal(); {
	case unknown && peer.IsLoopback():
		source = &net.TCPAddr{IP: net.IPv4zero, Port: c.RemoteAddr().(*net.TCPAddr).Port}
	case unknown, source.IP.IsLoopback() && !peer.IsLoopback():
		return c, nil
	}
	return &conn{c, source}, nil
}

// readHeader reads no byte beyond the header, so that an event loop can take over the socket.
func readHeader(r io.Reader) (*proxyproto.Header, error) {
	var b bytes.Buffer
	_, err := io.CopyN(&b, r, 4)
	switch {
	case err != nil:
	case bytes.HasPrefix(proxyproto.SIGV1, b.Bytes()):
		for err == nil && b.Len() < maxV1Header && b.Bytes()[b.Len()-1] != '\n' {
			_, err = io.CopyN(&b, r, 1)
		}
	case bytes.HasPrefix(proxyproto.SIGV2, b.Bytes()):
		if _, err = io.CopyN(&b, r, v2FixedPart-4); err == nil {
			_, err = io.CopyN(&b, r, int64(binary.BigEndian.Uint16(b.Bytes()[v2FixedPart-2:])))
		}
	default:
		err = errors.New("a trusted proxy must send the header; enable the PROXY protocol there")
	}
	if err != nil {
		return nil, err
	}
	return proxyproto.Read(bufio.NewReaderSize(&b, b.Len()))
}

type conn struct {
	*net.TCPConn
	client net.Addr
}

func (c *conn) RemoteAddr() net.Addr { return c.client }

// Socket returns the connection for an event loop.
func (c *conn) Socket() *net.TCPConn { return c.TCPConn }
