package loop

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	relayPause  = 1 << 31          // the relay's reason for Conn.Pause
	relayBuffer = 128 << 10        // bytes from the client at which reading pauses
	relayRead   = 16 << 10         // one TLS record
	relayLinger = 30 * time.Second // for the last bytes of a client that has disconnected
)

// Route finds the destination of a client: a connection to another node, or a local Handler. It may
// block until ctx ends.
type Route func(ctx context.Context) (upstream net.Conn, local Handler, err error)

// Relay returns a session that copies bytes between c and its destination, with back-pressure in
// both directions.
func Relay(c *Conn, route Route) Session {
	r := &relay{conn: c, input: make(chan struct{}, 1), drained: make(chan struct{}, 1)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	c.srv.readers.Go(func() {
		switch upstream, local, err := route(r.ctx); {
		case err != nil:
			c.srv.logAccept("cannot forward client", "peer", c.RemoteAddr(), "error", err)
			c.Abort(err)
		case local != nil:
			c.Do(func() { r.serveLocally(local) })
		default:
			r.forward(upstream)
		}
	})
	return r
}

type relay struct {
	conn           *Conn
	ctx            context.Context // ends with conn
	cancel         context.CancelFunc
	local          atomic.Pointer[Session]
	input, drained chan struct{} // hold one token

	mu      sync.Mutex
	pending []byte // from the client
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (r *relay) OnData(b []byte) (n, want int) {
	if s := r.local.Load(); s != nil {
		return (*s).OnData(b)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = append(r.pending, b...)
	if signal(r.input); len(r.pending) >= relayBuffer {
		r.conn.Pause(relayPause)
	}
	return len(b), 0
}

// take returns the pending input, and collects further input in spare.
func (r *relay) take(spare []byte) (b []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b, r.pending = r.pending, spare[:0]
	r.conn.Resume(relayPause)
	return b
}

func (r *relay) OnTick(now int64) {
	if s := r.local.Load(); s != nil {
		(*s).OnTick(now)
	}
}

func (r *relay) OnDrained() {
	if signal(r.drained); r.local.Load() != nil {
		(*r.local.Load()).OnDrained()
	}
}

func (r *relay) OnClose(err error) {
	if r.cancel(); r.local.Load() != nil {
		(*r.local.Load()).OnClose(err)
	}
}

// serveLocally runs on the connection's reader.
func (r *relay) serveLocally(h Handler) {
	received := r.take(nil)
	if s := h(r.conn); s == nil {
		r.conn.Abort(nil)
	} else {
		r.local.Store(&s)
		r.conn.feed(received)
	}
}

func (r *relay) forward(upstream net.Conn) {
	defer upstream.Close()
	ended := make(chan struct{})
	r.conn.srv.readers.Go(func() { r.copyUp(upstream) })
	r.conn.srv.readers.Go(func() {
		defer close(ended)
		r.copyDown(upstream)
	})
	<-r.ctx.Done()
	select {
	case <-ended:
	case <-r.conn.srv.accepting:
	case <-time.After(relayLinger):
	}
}

func (r *relay) copyUp(upstream net.Conn) {
	var b []byte
	for last := false; !last; {
		select {
		case <-r.input:
		case <-r.ctx.Done():
			last = true
		}
		b = r.take(b)
		if _, err := upstream.Write(b); err != nil {
			return // copyDown ends the connection, after the upstream's last bytes
		}
		if len(b) < smallRead && cap(b) > relayRead {
			b = nil // a burst is over
		}
	}
	if half, ok := upstream.(interface{ CloseWrite() error }); ok {
		half.CloseWrite()
	}
}

func (r *relay) copyDown(upstream net.Conn) {
	c, buf := r.conn, make([]byte, relayRead)
	defer c.CloseAfterFlush()
	for {
		n, err := upstream.Read(buf)
		if n > 0 && r.ctx.Err() == nil {
			c.Lock()
			c.Put(append(c.Tail(n), buf[:n]...))
			c.Unlock()
			c.Flush()
		}
		if err != nil {
			return
		}
		for !c.Writable() && r.ctx.Err() == nil {
			select {
			case <-r.drained:
			case <-r.ctx.Done():
			}
		}
	}
}
