package forwarded

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/firemq/firemq/internal/procs"
)

// A frame is: kind u8, stream u64, value u32, and for frameData that many bytes. Integers are
// big-endian.
const (
	frameOpen   = 1 + iota
	frameData   // needs credit
	frameCredit // the receiver has room for value more bytes
	frameFinish // no more data follows
	frameClose  // the sender has forgotten the stream

	headerSize = 13
	maxData    = 32 << 10  // per frame, and so per turn of a stream
	maxBatch   = 256 << 10 // queued bytes at which writers wait for their turn
	fullBatch  = 64 << 10  // a larger write saves little
)

// Mux carries the tunnels between two nodes over one connection, which saves a TLS session for each
// client. One side opens streams, and the other accepts them.
//
// The receiver never waits for a stream's reader, because a sender has credit only for what the
// receiver will buffer. A slow client therefore cannot block the others.
type Mux struct {
	conn   net.Conn      // immutable
	accept func(*Stream) // nil on the side that opens streams; immutable

	mu          sync.Mutex // guards the remaining fields, and those of the streams
	work        sync.Cond  // wakes the goroutine that writes
	streams     map[uint64]*Stream
	lastID      uint64
	out         []byte  // frames for the next write
	first, last *Stream // have data and credit, and wait for room in out
	grown       int     // the sum of the windows above minWindow
	err         error
}

// NewMux returns a Mux that owns conn. accept must not block.
func NewMux(conn net.Conn, accept func(*Stream)) *Mux {
	m := &Mux{conn: conn, accept: accept, streams: map[uint64]*Stream{}}
	m.work.L = &m.mu
	return m
}

// Serve runs until the connection fails or is closed, and then ends all streams.
func (m *Mux) Serve() error {
	var writer sync.WaitGroup
	writer.Go(func() { m.fail(m.send()) })
	m.fail(m.receive())
	writer.Wait()
	return m.Err()
}

// Err returns why the Mux has ended, or nil.
func (m *Mux) Err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.err
}

// Open starts a stream without waiting for the peer.
func (m *Mux) Open() (*Stream, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err != nil {
		return nil, m.err
	}
	m.lastID++
	m.queue(frameOpen, m.lastID, 0)
	return m.add(m.lastID), nil
}

// KeepAlive sends a frame that the peer ignores, unless other frames are waiting.
func (m *Mux) KeepAlive() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.out) == 0 {
		m.queue(frameCredit, 0, 0) // no stream has this ID
	}
}

// Ping is KeepAlive for an accepting side that sends no keepalives. It opens an empty stream, so that
// the peer responds by closing it.
func (m *Mux) Ping() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.out) < maxBatch {
		m.lastID++
		m.queue(frameOpen, m.lastID, 0)
		m.queue(frameFinish, m.lastID, 0)
	}
}

func (m *Mux) fail(err error) {
	m.conn.Close()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err == nil {
		m.err = fmt.Errorf("the connection between the cluster nodes ended: %w", err)
	}
	for _, s := range m.streams {
		s.markSevered()
		s.end(m.err)
	}
	m.work.Signal()
}

// queue appends a frame's header. m.mu must be held, as for the next two methods.
func (m *Mux) queue(kind byte, id uint64, value int) {
	m.out = binary.BigEndian.AppendUint64(append(m.out, kind), id)
	m.out = binary.BigEndian.AppendUint32(m.out, uint32(value))
	m.work.Signal()
}

// schedule puts a stream that can send at the back of the line.
func (m *Mux) schedule(s *Stream) {
	if s.scheduled || len(s.unsent) == 0 || s.credit == 0 {
		return
	}
	s.scheduled = true
	if m.last == nil {
		m.first = s
	} else {
		m.last.next = s
	}
	m.last = s
}

// fill moves data to out, one frame of each stream in turn, until out is full.
func (m *Mux) fill() {
	for m.first != nil && len(m.out) < maxBatch {
		s := m.first
		m.first, s.next, s.scheduled = s.next, nil, false
		if m.first == nil {
			m.last = nil
		}
		if n := min(len(s.unsent), s.credit, maxData); n > 0 { // 0 after a withdrawn write
			m.queue(frameData, s.id, n)
			m.out = append(m.out, s.unsent[:n]...)
			s.unsent, s.credit = s.unsent[n:], s.credit-n
		}
		if len(s.unsent) == 0 {
			s.writable.Signal()
		}
		m.schedule(s)
	}
}

func (m *Mux) send() error {
	var batch []byte
	for {
		m.mu.Lock()
		for len(m.out) == 0 && m.err == nil {
			m.work.Wait()
		}
		m.collect()
		batch, m.out = m.out, batch[:0]
		m.fill()
		err := m.err
		m.mu.Unlock()
		if err == nil {
			_, err = m.conn.Write(batch)
		}
		if err != nil {
			return err
		}
	}
}

// collect lets the batch grow for as long as other goroutines are adding to it. One commit or one poll
// has output for many streams, and the first of them wakes the sender. m.mu must be held.
func (m *Mux) collect() {
	for size := 0; size < len(m.out) && len(m.out) < fullBatch; {
		size = len(m.out)
		m.mu.Unlock()
		procs.YieldToWoken()
		m.mu.Lock()
	}
}

var errFrame = errors.New("invalid tunnel frame")

func (m *Mux) receive() error {
	buf := make([]byte, maxData)
	for {
		if _, err := io.ReadFull(m.conn, buf[:headerSize]); err != nil {
			return err
		}
		kind, id, value := buf[0], binary.BigEndian.Uint64(buf[1:]), binary.BigEndian.Uint32(buf[9:])
		if value > maxWindow || kind == frameData && value > maxData {
			return errFrame
		}
		var data []byte
		if kind == frameData {
			data = buf[:value]
		}
		if _, err := io.ReadFull(m.conn, data); err != nil {
			return err
		}
		opened, err := m.handle(kind, id, int(value), data)
		if err != nil {
			return err
		}
		if opened != nil {
			m.accept(opened)
		}
	}
}

func (m *Mux) handle(kind byte, id uint64, value int, data []byte) (opened *Stream, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch s := m.streams[id]; {
	case m.err != nil:
		return nil, m.err
	case kind == frameOpen && m.accept != nil && s == nil:
		return m.add(id), nil
	case s == nil: // closed here while the frame was in flight
	case kind == frameData:
		return nil, s.deliver(data)
	case kind == frameCredit:
		s.credit += value
		m.schedule(s)
		m.fill()
	case kind == frameFinish:
		s.readErr = io.EOF
		s.wakeReader()
	case kind == frameClose:
		s.end(io.EOF)
	default:
		return nil, errFrame
	}
	return nil, nil
}
