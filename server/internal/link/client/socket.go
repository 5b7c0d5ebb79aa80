// Package client is the AMQP 0-9-1 and AMQP 1.0 client of shovels and federation links.
//
// A connection either consumes or publishes, and passes messages on as the bytes it received. It
// has one owner goroutine, which calls all methods. Only opening, Call and Close wait for the peer.
// When anything else changes, the connection calls the owner's wake function.
//
// A connection has one goroutine that reads, and one that writes while output is pending. It holds
// large buffers only while it is busy.
package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/firemq/firemq/internal/linkdef"
)

const (
	smallBuffer = 512
	largeBuffer = 132 << 10 // holds a frame of the default size
	maxPooled   = 1 << 20   // larger output buffers are left to the garbage collector

	// CloseTimeout is how long Close waits for the peer to process what was sent.
	CloseTimeout      = 2 * time.Second
	closeReplyTimeout = 100 * time.Millisecond
)

var (
	errClosed     = errors.New("connection closed")
	errHeartbeats = errors.New("no heartbeat from the peer")
	errTimeout    = errors.New("timeout")

	inputBuffers  = sync.Pool{New: func() any { return new([largeBuffer]byte) }}
	outputBuffers = sync.Pool{New: func() any { return new([]byte) }}
)

// Identity is how a connection describes itself to the peer.
type Identity struct{ Product, Name string }

// socket is the part of a connection that both protocols share.
type socket struct {
	raw     net.Conn // closing it never waits
	stream  net.Conn // raw, or TLS over it
	wake    func()
	drainer func()        // s.drain, bound once because a method value allocates
	done    chan struct{} // closed with raw
	running sync.WaitGroup

	// Owned by the reader.
	in      []byte // the input buffer; unread is a part of it
	unread  []byte
	small   [smallBuffer]byte
	more    bool // the last read filled the buffer
	changed bool // the owner has not been woken for the last frames
	checked bool // the budget has been checked since the last read

	mu       sync.Mutex
	room     sync.Cond // the reader waits for held to fall, or for the writer to end
	err      error     // the first failure; the socket can still be open
	closed   bool
	closing  bool // see DiscardDeliveries
	awaiting bool // the owner waits for a reply, which may be behind any amount of deliveries
	inbox    List
	budget
	sizeLimit func() int // see LimitSize

	out             *[]byte     // nil if nothing is pending
	segments        net.Buffers // output that precedes out; see appendBody
	writing         bool
	queued, written int64 // bytes handed to the writer, and written by it
	wakeOnWrite     bool

	heartbeats *time.Timer
	heard      time.Time // of the last input, or of the last pause that prevented any
	paused     bool      // a delivery waits for the budget; it stays set if the connection ends meanwhile
}

// init takes ownership of nc.
func (s *socket) init(nc net.Conn, uri *linkdef.URI, wake func()) error {
	config, err := uri.TLSConfig()
	if err != nil {
		nc.Close()
		return err
	}
	s.raw, s.stream = nc, nc
	if config != nil {
		s.stream = tls.Client(nc, config)
	}
	s.wake = wake
	s.drainer = s.drain
	s.done = make(chan struct{})
	s.room.L = &s.mu
	return nil
}

// login runs a handshake within the URI's timeout. It releases the socket after a failure.
func (s *socket) login(ctx context.Context, uri *linkdef.URI, handshake func() error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, uri.Timeout(), errTimeout)
	defer cancel()
	unwatch := context.AfterFunc(ctx, func() { s.abort(context.Cause(ctx)) })
	defer unwatch()
	err := handshake()
	if err == nil {
		return nil
	}
	s.abort(err)
	s.awaitEnd()
	return s.Err()
}

// Conn returns the connection that the socket was opened with.
func (s *socket) Conn() net.Conn { return s.raw }

// Name returns the name that the peer gives the connection.
func (s *socket) Name() string {
	return s.raw.LocalAddr().String() + " -> " + s.raw.RemoteAddr().String()
}

// Err returns the reason why the connection no longer moves messages, or nil.
func (s *socket) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// fail records a failure that leaves the socket open for an orderly close.
func (s *socket) fail(err error) {
	s.mu.Lock()
	if s.err == nil {
		s.err = err
	}
	s.mu.Unlock()
	s.wake()
}

// abort closes the socket. Any goroutine may call it.
func (s *socket) abort(err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) {
		err = errClosed
	}
	s.fail(err)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.closed = true
	s.raw.Close()
	close(s.done)
	s.room.Signal()
	if s.heartbeats != nil {
		s.heartbeats.Stop()
	}
}

// shutdown runs a protocol's closing handshake, and returns when all goroutines have ended.
func (s *socket) shutdown(handshake func()) {
	deadline := time.AfterFunc(CloseTimeout, func() { s.abort(errClosed) })
	defer deadline.Stop()
	s.DiscardDeliveries()
	handshake()
	s.abort(errClosed)
	s.awaitEnd()
}

// awaitEnd follows abort. It waits for the goroutines and frees the inbox.
func (s *socket) awaitEnd() {
	s.running.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.release(s.inbox.All())
	s.inbox.Remove(s.inbox.Len())
}

// DiscardDeliveries prepares for Close. Further deliveries stay unacknowledged and use no memory.
func (s *socket) DiscardDeliveries() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	s.room.Signal()
}

// answerClose responds to the peer's close. It waits only briefly for the write, because a peer that
// closes may have stopped reading.
func (s *socket) answerClose(reason error, response []byte) {
	s.fail(reason)
	s.stream.SetWriteDeadline(time.Now().Add(closeReplyTimeout))
	s.send(response)
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.writing && !s.closed {
		s.room.Wait()
	}
}

// keepAlive sends frame at every interval, and aborts after timeout without input.
func (s *socket) keepAlive(frame []byte, interval, timeout time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.heard = time.Now()
	s.heartbeats = time.AfterFunc(interval, func() {
		s.mu.Lock()
		silent := !s.paused && time.Since(s.heard) > timeout
		if !s.closed && !s.writing {
			out := s.output()
			*out = append(*out, frame...)
			s.flush()
		}
		if !s.closed {
			s.heartbeats.Reset(interval)
		}
		s.mu.Unlock()
		if silent {
			s.abort(errHeartbeats)
		}
	})
}

// fill reads until unread has at least need bytes.
func (s *socket) fill(need int) error {
	for len(s.unread) < need {
		s.announce()
		s.fitBuffer(need)
		n, err := s.stream.Read(s.in[len(s.unread):])
		s.unread = s.in[:len(s.unread)+n]
		s.more = len(s.unread) == len(s.in)
		s.checked = false
		if err != nil && len(s.unread) < need {
			return err
		}
	}
	return nil
}

// discard skips n bytes of input.
func (s *socket) discard(n int) error {
	for n > len(s.unread) {
		n -= len(s.unread)
		s.unread = s.unread[:0]
		err := s.fill(1)
		if err != nil {
			return err
		}
	}
	s.unread = s.unread[n:]
	return nil
}

// announce wakes the owner once for all frames of a read.
func (s *socket) announce() {
	if s.changed {
		s.changed = false
		s.wake()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heard = time.Now()
}

// awaitRoom waits before a delivery while too much is unacknowledged. Other frames never wait, so a
// consumer that has received all it asked for still reads heartbeats and errors.
func (s *socket) awaitRoom() {
	if s.checked {
		return
	}
	s.checked = true
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.full() && !s.awaiting && !s.closing && !s.closed {
		s.paused = true
		s.wake()
		s.room.Wait()
	}
	if !s.closed {
		s.paused = false
		s.heard = time.Now()
	}
}

// Overran reports whether deliveries are unread because the budget is used up.
func (s *socket) Overran() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.paused
}

// fitBuffer moves the unread bytes to the start of a buffer for the next read. A read that is
// likely to wait uses the small buffer.
func (s *socket) fitBuffer(need int) {
	old := s.in
	switch {
	case need <= smallBuffer && !s.more:
		s.in = s.small[:]
	case len(s.in) >= max(need, largeBuffer):
	case need > largeBuffer:
		s.in = make([]byte, need)
	default:
		s.in = inputBuffers.Get().(*[largeBuffer]byte)[:]
	}
	s.unread = s.in[:copy(s.in, s.unread)]
	if len(old) == largeBuffer && len(s.in) != largeBuffer {
		inputBuffers.Put((*[largeBuffer]byte)(old))
	}
}

// output returns the buffer to which frames are appended. mu is held.
func (s *socket) output() *[]byte {
	if s.out == nil {
		s.out = outputBuffers.Get().(*[]byte)
	}
	return s.out
}

// appendBody adds a part of m's body to the output. A large body is not copied, which is safe because
// its buffer is never reused. mu is held.
func (s *socket) appendBody(m *Message, part []byte) {
	out := s.output()
	if len(m.Body) <= maxPooled {
		*out = append(*out, part...)
		return
	}
	s.segments = append(s.segments, bytes.Clone(*out), part)
	s.queued += int64(len(*out) + len(part))
	*out = (*out)[:0]
}

// flush starts to write the output. mu is held.
func (s *socket) flush() {
	if s.out != nil && !s.writing && !s.closed {
		s.writing = true
		s.running.Add(1)
		go s.drainer()
	}
}

// send writes frames. Any goroutine may call it.
func (s *socket) send(frames []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.output()
	*out = append(*out, frames...)
	s.flush()
}

func (s *socket) drain() {
	defer s.running.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.out != nil && !s.closed {
		out, segments := s.out, s.segments
		s.out, s.segments = nil, nil
		s.queued += int64(len(*out))
		s.mu.Unlock()
		n, err := s.write(segments, *out)
		if cap(*out) <= maxPooled {
			*out = (*out)[:0]
			outputBuffers.Put(out)
		}
		if err != nil {
			s.abortAfterReader(err)
		}
		s.mu.Lock()
		s.written += n
		if s.wakeOnWrite {
			s.wake()
		}
	}
	s.writing = false
	s.room.Signal()
}

func (s *socket) write(segments net.Buffers, last []byte) (int64, error) {
	if segments != nil {
		all := append(segments, last)
		return all.WriteTo(s.stream)
	}
	n, err := s.stream.Write(last)
	return int64(n), err
}

// abortAfterReader gives the reader a moment to find the peer's reason for closing.
func (s *socket) abortAfterReader(err error) {
	select {
	case <-s.done:
	case <-time.After(closeReplyTimeout):
		s.abort(err)
	}
}
