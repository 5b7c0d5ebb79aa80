package loop

import (
	"bytes"
	"context"
	"errors"
	"math"
	"net"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/pool"
)

const (
	relayPause  = 1 << 31   // the relay's reason for Conn.Pause
	relayBuffer = 128 << 10 // bytes from the client at which reading pauses
	relayIdle   = 512       // bytes of the buffer in which an idle relay waits
)

// Route finds the destination of a client: a connection to another node, or a local Handler. It may
// block until ctx ends.
type Route func(ctx context.Context) (upstream net.Conn, local Handler, err error)

// ErrDetached is for the Read method of a destination. It ends a relay's output without closing the
// client's connection, which the caller of Relay may then pass to another relay.
var ErrDetached = errors.New("the relay's destination is detached")

// Relay returns a session that copies bytes between c and its destination, with back-pressure in
// both directions. An idle one has a single goroutine, which waits for the destination.
func Relay(c *Conn, route Route) Session {
	r := &relay{conn: c, drained: make(chan struct{}, 1)}
	r.drain.relay = r
	r.ctx, r.cancel = context.WithCancel(context.Background())
	c.Ticket().Busy() // a client that waits for a leader is not slow
	c.srv.readers.Go(func() {
		switch upstream, local, err := route(r.ctx); {
		case err != nil:
			if r.ctx.Err() == nil {
				c.srv.gate.Refuse(c.remote, "cannot forward client", "error", err)
			}
			c.Abort(err)
		case local != nil:
			c.Do(func() { r.serveLocally(local) })
		default:
			// The destination has a ticket of its own.
			c.EndAdmission()
			c.srv.readers.Go(func() { r.forward(upstream) }) // without the stack that routing has grown
		}
	})
	return r
}

type relay struct {
	conn    *Conn
	ctx     context.Context // ends with conn
	cancel  context.CancelFunc
	local   atomic.Pointer[Session]
	drained chan struct{} // holds one token
	drain   relayDrain

	mu      sync.Mutex    // guards the remaining fields
	pending *bytes.Buffer // from the client; nil while there is nothing
	upload  func()        // copyUp; nil before there is a destination, and after its end
	busy    bool          // upload runs
}

var relayBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (r *relay) OnData(b []byte) (n, want int) {
	if s := r.local.Load(); s != nil {
		return (*s).OnData(b)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending == nil {
		r.pending = relayBuffers.Get().(*bytes.Buffer)
	}
	r.pending.Write(b)
	if r.pending.Len() >= relayBuffer && !r.drain.closed.Load() {
		r.conn.Pause(relayPause)
	}
	if r.upload != nil {
		r.conn.keepInput(&r.drain)
	}
	r.startUpload()
	return len(b), 0
}

// startUpload runs copyUp unless it is running. r.mu must be held, as for take.
func (r *relay) startUpload() {
	if r.upload != nil && !r.busy {
		r.busy = true
		r.conn.srv.readers.Add(1) // forward, counted as well, clears upload before it ends
		go r.upload()
	}
}

// take returns the pending input, or nil.
func (r *relay) take() (b *bytes.Buffer) {
	b, r.pending = r.pending, nil
	r.conn.Resume(relayPause)
	return b
}

func (r *relay) OnTick(now int64) {
	if s := r.local.Load(); s != nil {
		(*s).OnTick(now)
		return
	}
	r.conn.SkipTicks(math.MaxInt64) // the leader has the session's timers
}

func (r *relay) OnDrained() {
	select {
	case r.drained <- struct{}{}:
	default:
	}
	if s := r.local.Load(); s != nil {
		(*s).OnDrained()
	}
}

func (r *relay) OnClose(err error) {
	r.cancel()
	if s := r.local.Load(); s != nil {
		(*s).OnClose(err)
	}
}

// serveLocally runs on the connection's reader.
func (r *relay) serveLocally(h Handler) {
	defer r.conn.Ticket().Idle()
	s := h(r.conn)
	if s == nil {
		r.conn.srv.gate.Refuse(r.conn.remote, causeNotServing)
		r.conn.Abort(nil)
		return
	}
	r.local.Store(&s)
	r.mu.Lock()
	received := r.take()
	r.mu.Unlock()
	if received != nil {
		r.conn.feed(received.Bytes())
	}
}

// forward returns when both the client and upstream have ended.
func (r *relay) forward(upstream net.Conn) {
	defer upstream.Close()
	r.setUpload(func() { r.copyUp(upstream) })
	defer r.setUpload(nil)
	ended, lingered := make(chan struct{}), make(chan struct{})
	context.AfterFunc(r.ctx, func() {
		defer close(lingered)
		r.mu.Lock()
		r.startUpload() // for the end of the stream
		r.mu.Unlock()
		r.drain.linger(ended)
		upstream.Close()
	})
	r.copyDown(upstream)
	close(ended)
	<-lingered
}

func (r *relay) setUpload(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.upload = f
	r.startUpload()
}

// copyUp writes the pending input. After an error or the client's end, the relay stays busy.
func (r *relay) copyUp(upstream net.Conn) {
	defer r.conn.srv.readers.Done()
	for {
		r.mu.Lock()
		b, last := r.take(), r.ctx.Err() != nil
		r.busy = b != nil || last
		r.mu.Unlock()
		if b == nil {
			if half, ok := upstream.(interface{ CloseWrite() error }); ok && last {
				half.CloseWrite()
			}
			r.drain.finished.Store(last)
			return
		}
		var err error
		for b.Len() > 0 && err == nil {
			_, err = upstream.Write(b.Next(r.writeSize()))
			r.drain.moved.Store(true)
		}
		b.Reset()
		relayBuffers.Put(b)
		if err != nil {
			return // copyDown ends the connection, after the upstream's last bytes
		}
	}
}

func (r *relay) writeSize() int {
	if r.ctx.Err() != nil {
		return relayStep
	}
	return math.MaxInt
}

func (r *relay) copyDown(upstream net.Conn) {
	c, buf := r.conn, pool.Get(relayIdle, pool.Receiving)
	defer func() { buf.Release() }()
	for {
		n, err := upstream.Read(buf.B)
		if n > 0 && r.ctx.Err() == nil {
			c.Lock()
			c.Put(append(c.Tail(n), buf.B[:n]...))
			c.Unlock()
			c.Flush()
		} else if n > 0 {
			r.drain.answered.Store(true)
		}
		if err != nil {
			if err != ErrDetached {
				c.CloseAfterFlush()
			}
			return
		}
		buf = fitBuffer(buf, n == len(buf.B), n, relayIdle)
		for !c.Writable() && r.ctx.Err() == nil {
			select {
			case <-r.drained:
			case <-r.ctx.Done():
			}
		}
	}
}
