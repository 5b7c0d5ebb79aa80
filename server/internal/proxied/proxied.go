// Package proxied accepts PROXY protocol headers, versions 1 and 2, from trusted proxies.
package proxied

import (
	"bufio"
	"bytes"
	"container/list"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	proxyproto "github.com/pires/go-proxyproto"

	"github.com/firemq/firemq/internal/forwarded"
)

const (
	headerTimeout = 5 * time.Second
	// evictAfter is the least time that a connection gets for its header when all slots are taken.
	evictAfter  = 100 * time.Millisecond
	maxV1Header = 107
	v2FixedPart = 16
)

type listener struct {
	net.Listener
	trusted forwarded.Proxies
	log     *slog.Logger
	slots   chan struct{} // one for each connection that Accept has not returned yet
	ready   chan accepted
	ctx     context.Context
	cancel  context.CancelFunc
	workers sync.WaitGroup

	mu      sync.Mutex
	waiting list.List // of waiter, oldest first; guarded by mu
}

type accepted struct {
	conn net.Conn
	err  error
}

// waiter is a connection whose header has not arrived.
type waiter struct {
	conn  net.Conn
	since time.Time
}

// Listener wraps a TCP listener. A trusted peer must send a header. Any other peer is a direct
// client, so a header from it fails as invalid input of the application protocol. If maxPending
// connections wait for their header, a new one evicts the oldest.
func Listener(tcp net.Listener, trusted forwarded.Proxies, maxPending int, log *slog.Logger) net.Listener {
	l := &listener{Listener: tcp, trusted: trusted, log: log, slots: make(chan struct{}, maxPending), ready: make(chan accepted)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.workers.Go(l.accept)
	return l
}

func (l *listener) accept() {
	for l.ctx.Err() == nil {
		c, err := l.Listener.Accept()
		if err != nil {
			l.offer(accepted{err: err}) // the caller's pause after an error also paces this loop
			continue
		}
		if !l.takeSlot() {
			c.Close()
			return
		}
		place := l.enlist(c)
		l.workers.Go(func() {
			identified := c
			if place != nil {
				identified = l.identify(c.(*net.TCPConn), place)
			}
			if identified != nil {
				l.offer(accepted{conn: identified})
			}
			<-l.slots
		})
	}
}

// takeSlot returns false if the listener closes first. It evicts at most one connection, because
// the evicted one frees its slot only when its goroutine runs, which can take long on a busy machine.
func (l *listener) takeSlot() bool {
	evicted := false
	for {
		if !evicted && len(l.slots) == cap(l.slots) {
			evicted = l.evictOldest()
		}
		select {
		case l.slots <- struct{}{}:
			return true
		case <-l.ctx.Done():
			return false
		case <-time.After(evictAfter / 4):
		}
	}
}

// enlist starts the wait for a trusted proxy's header, and returns nil for any other peer. It runs
// on the accepting goroutine, because new goroutines do not start in the order of their creation.
func (l *listener) enlist(c net.Conn) *list.Element {
	if !l.trusted.Trusts(c.RemoteAddr()) {
		return nil
	}
	c.SetReadDeadline(time.Now().Add(headerTimeout))
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.waiting.PushBack(waiter{c, time.Now()})
}

func (l *listener) evictOldest() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	oldest := l.waiting.Front()
	if oldest == nil || time.Since(oldest.Value.(waiter).since) < evictAfter {
		return false
	}
	l.waiting.Remove(oldest).(waiter).conn.SetReadDeadline(time.Now())
	return true
}

func (l *listener) offer(a accepted) {
	select {
	case l.ready <- a:
	case <-l.ctx.Done():
		if a.conn != nil {
			a.conn.Close()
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

// awaitHeader lets evictOldest and Close interrupt the read.
func (l *listener) awaitHeader(c net.Conn, place *list.Element) (*proxyproto.Header, error) {
	defer context.AfterFunc(l.ctx, func() { c.Close() })()
	header, err := readHeader(c)
	l.mu.Lock()
	l.waiting.Remove(place)
	l.mu.Unlock()
	c.SetReadDeadline(time.Time{})
	return header, err
}

// identify returns c with the client's address, or closes it and returns nil.
func (l *listener) identify(c *net.TCPConn, place *list.Element) net.Conn {
	header, err := l.awaitHeader(c, place)
	if err != nil {
		if err != io.EOF && l.ctx.Err() == nil { // TCP health checks send nothing
			l.log.Warn("connection refused: invalid PROXY protocol header", "peer", c.RemoteAddr().String(), "error", err)
		}
		c.Close()
		return nil
	}
	peer := c.RemoteAddr().(*net.TCPAddr).IP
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
