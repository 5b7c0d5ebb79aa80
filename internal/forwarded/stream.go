package forwarded

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// A stream's window is how many unread bytes its receiver buffers. It starts small, because an alarm
// can pause every publisher at once. It doubles for a stream that uses half of it within growWithin,
// as long as the Mux has not granted maxGrown in total, and halves for a slow stream.
const (
	minWindow   = 32 << 10
	maxWindow   = 1 << 20
	maxGrown    = 32 << 20
	growWithin  = 100 * time.Millisecond
	shrinkAfter = time.Second
)

// buffers lets an idle stream hold no buffer.
var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// Stream is one tunnel of a Mux. One goroutine may read while others write.
//
// When the opening side closes it or is lost, the accepting side discards what it has not read. A
// client's old publishes could otherwise arrive behind those of its next connection. In the other
// direction, the bytes written before Close are still delivered.
type Stream struct {
	m       *Mux   // immutable
	id      uint64 // immutable
	writing sync.Mutex
	severed atomic.Bool

	// Guarded by m.mu.
	readable, writable          sync.Cond
	readDeadline, writeDeadline time.Time
	readErr, writeErr           error // readErr follows the buffered bytes

	in       *bytes.Buffer // nil while empty
	resume   func()        // see Park
	window   int
	used     int // bytes received and not yet returned as credit
	credited time.Time
	received time.Time // of the last data; zero before the first

	unsent    []byte // of the Write in progress
	credit    int
	scheduled bool
	next      *Stream
}

// add creates a stream. m.mu must be held, as for the unexported methods of Stream except change.
func (m *Mux) add(id uint64) *Stream {
	s := &Stream{m: m, id: id, window: minWindow, credit: minWindow}
	s.readable.L, s.writable.L = &m.mu, &m.mu
	m.streams[id] = s
	return s
}

func (s *Stream) open() bool { return s.m.streams[s.id] == s }

func (s *Stream) deliver(data []byte) error {
	s.used += len(data)
	if s.used > s.window || len(data) == 0 {
		return errFrame
	}
	if s.in == nil {
		s.in = buffers.Get().(*bytes.Buffer)
	}
	s.in.Write(data)
	s.received = time.Now()
	s.wakeReader()
	return nil
}

// InputAge returns the time since the stream last received data, whether or not it has been read.
func (s *Stream) InputAge() (age time.Duration, known bool) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	return time.Since(s.received), !s.received.IsZero()
}

// Finished reports whether the peer has ended its data, whether or not that has been read.
func (s *Stream) Finished() bool {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	return s.readErr == io.EOF
}

func (s *Stream) wakeReader() {
	s.readable.Broadcast()
	if s.resume != nil {
		go s.resume()
		s.resume = nil
	}
}

// Park reports whether a Read would wait. In that case it calls resume on a new goroutine when that
// changes, so an idle stream needs no goroutine.
func (s *Stream) Park(resume func()) bool {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if s.in != nil || s.readErr != nil {
		return false
	}
	s.resume = resume
	return true
}

// Read implements net.Conn.
func (s *Stream) Read(p []byte) (int, error) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	for s.in == nil {
		if s.readErr != nil {
			return 0, s.readErr
		}
		if err := s.wait(&s.readable, s.readDeadline); err != nil {
			return 0, err
		}
	}
	n, _ := s.in.Read(p)
	if consumed := s.used - s.in.Len(); consumed >= s.window/2 && s.open() {
		s.used -= consumed
		s.m.queue(frameCredit, s.id, consumed+s.resize())
	}
	if s.in.Len() == 0 {
		s.discard()
	}
	return n, nil
}

// resize adapts the window to the reader's speed, and returns the change.
func (s *Stream) resize() (change int) {
	now := time.Now()
	switch took := now.Sub(s.credited); {
	case took < growWithin && s.window < maxWindow && s.m.grown+s.window <= maxGrown:
		change = s.window
	case took > shrinkAfter && s.window > minWindow:
		change = -s.window / 2
	}
	s.credited = now
	s.window += change
	s.m.grown += change
	return change
}

func (s *Stream) discard() {
	if s.in != nil {
		s.in.Reset()
		buffers.Put(s.in)
		s.in = nil
	}
}

// Write implements net.Conn. It returns when the Mux has queued all of p.
func (s *Stream) Write(p []byte) (n int, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if s.writeErr != nil {
		return 0, s.writeErr
	}
	s.unsent = p
	s.m.schedule(s)
	s.m.fill()
	for len(s.unsent) > 0 && err == nil {
		err = s.writeErr
		if err == nil {
			err = s.wait(&s.writable, s.writeDeadline)
		}
	}
	n, s.unsent = len(p)-len(s.unsent), nil
	if n == len(p) {
		return n, nil
	}
	return n, err
}

// wait returns after a signal or at the deadline, and fails if that has passed already.
func (s *Stream) wait(c *sync.Cond, deadline time.Time) error {
	if !deadline.IsZero() {
		left := time.Until(deadline)
		if left <= 0 {
			return os.ErrDeadlineExceeded
		}
		defer time.AfterFunc(left, func() { s.change(func() {}) }).Stop()
	}
	c.Wait()
	return nil
}

// change runs f under the lock and wakes the reader and the writer.
func (s *Stream) change(f func()) error {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	f()
	s.readable.Broadcast()
	s.writable.Broadcast()
	return nil
}

// end removes the stream from its Mux and fails a Write in progress.
func (s *Stream) end(readErr error) {
	delete(s.m.streams, s.id)
	s.m.grown -= s.window - minWindow
	s.readErr, s.writeErr, s.credit = readErr, io.ErrClosedPipe, 0
	if s.m.accept != nil {
		s.discard()
	}
	s.wakeReader()
	s.writable.Broadcast()
}

// Severed reports whether the stream has ended because of the nodes, and not because of its client. It
// is true before a Read or a Write fails for that reason.
func (s *Stream) Severed() bool { return s.severed.Load() }

// MarkSevered precedes the Close of a stream whose other node is unreachable.
func (s *Stream) MarkSevered() {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	s.markSevered()
}

func (s *Stream) markSevered() {
	if s.readErr == nil { // otherwise the client has ended first
		s.severed.Store(true)
	}
}

// CloseWrite ends the data to the peer, after a Write in progress.
func (s *Stream) CloseWrite() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.change(func() {
		if s.writeErr == nil {
			s.writeErr = io.ErrClosedPipe
			s.m.queue(frameFinish, s.id, 0)
		}
	})
}

// Close implements net.Conn. It never waits for the peer.
func (s *Stream) Close() error {
	return s.change(func() {
		if s.open() {
			s.m.queue(frameClose, s.id, 0)
			s.end(nil)
		}
		s.readErr = net.ErrClosed
		s.discard()
	})
}

// SetDeadline implements net.Conn, like the remaining methods.
func (s *Stream) SetDeadline(t time.Time) error {
	return s.change(func() { s.readDeadline, s.writeDeadline = t, t })
}

func (s *Stream) SetReadDeadline(t time.Time) error  { return s.change(func() { s.readDeadline = t }) }
func (s *Stream) SetWriteDeadline(t time.Time) error { return s.change(func() { s.writeDeadline = t }) }
func (s *Stream) LocalAddr() net.Addr                { return s.m.conn.LocalAddr() }
func (s *Stream) RemoteAddr() net.Addr               { return s.m.conn.RemoteAddr() }
