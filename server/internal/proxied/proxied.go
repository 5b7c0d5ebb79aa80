// Package proxied accepts PROXY protocol headers, versions 1 and 2, from trusted proxies.
package proxied

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	proxyproto "github.com/pires/go-proxyproto"
)

const (
	headerTimeout = 5 * time.Second
	maxPending    = 32 // further connections wait in the listen queue
	maxV1Header   = 107
	v2FixedPart   = 16
)

type listener struct {
	net.Listener
	trusted []netip.Prefix
	log     *slog.Logger
	ready   chan accepted
	ctx     context.Context
	cancel  context.CancelFunc
	workers sync.WaitGroup
}

type accepted struct {
	conn net.Conn
	err  error
}

// Listener wraps a TCP listener. A trusted peer must send a header. Any other peer is a direct
// client, so a header from it fails as invalid input of the application protocol.
func Listener(tcp net.Listener, trusted []netip.Prefix, log *slog.Logger) net.Listener {
	l := &listener{Listener: tcp, trusted: trusted, log: log, ready: make(chan accepted)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	for range maxPending {
		l.workers.Go(l.work)
	}
	return l
}

func (l *listener) work() {
	for l.ctx.Err() == nil {
		c, err := l.Listener.Accept()
		if err == nil {
			if c = l.identify(c.(*net.TCPConn)); c == nil {
				continue
			}
		}
		select {
		case l.ready <- accepted{c, err}:
		case <-l.ctx.Done():
			if err == nil {
				c.Close()
			}
		}
	}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.ready:
		return a.conn, a.err
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	defer l.workers.Wait()
	l.cancel()
	return l.Listener.Close()
}

// identify returns c with the client's address, or closes it and returns nil.
func (l *listener) identify(c *net.TCPConn) net.Conn {
	peer := c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("")
	if !slices.ContainsFunc(l.trusted, func(p netip.Prefix) bool { return p.Contains(peer) }) {
		return c
	}
	defer context.AfterFunc(l.ctx, func() { c.Close() })()
	c.SetReadDeadline(time.Now().Add(headerTimeout))
	header, err := readHeader(c)
	if err != nil {
		if err != io.EOF && l.ctx.Err() == nil { // TCP health checks send nothing
			l.log.Warn("connection refused: invalid PROXY protocol header", "peer", c.RemoteAddr().String(), "error", err)
		}
		c.Close()
		return nil
	}
	c.SetReadDeadline(time.Time{})
	source, ok := header.SourceAddr.(*net.TCPAddr)
	// Loopback-only users are admitted only if both the proxy and its client are known to be local.
	switch unknown := !ok || header.Command.IsLocal(); {
	case unknown && peer.IsLoopback():
		source = &net.TCPAddr{IP: net.IPv4zero, Port: c.RemoteAddr().(*net.TCPAddr).Port}
	case unknown, source.IP.IsLoopback() && !peer.IsLoopback():
		return c
	}
	return &conn{c, source}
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
