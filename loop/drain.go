package loop

import (
	"errors"
	"io"
	"net"
	"syscall"

	"github.com/firemq/firemq/internal/drain"
	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/pool"
)

// keepInput lets the session process its waiting input after the client has closed the connection.
func (c *Conn) keepInput(s drain.Session) drain.Input {
	k := c.keeper.Load()
	if k == nil {
		k = &keeper{conn: c}
		c.keeper.Store(k)
	}
	k.session = s
	return k
}

// keeper holds input that has left the socket while the session is paused, and passes it on as a
// socket would. It comes before a codec, so the input stays compressed.
type keeper struct {
	conn *Conn // immutable

	// Owned by the reader.
	session   drain.Session
	reads     []*pool.Buf // pooled, because a burst of dropped input would be too much garbage
	taken     int         // bytes of reads[0] that the session has
	announced bool        // Session.Closed was called

	// Guarded by Conn.ctl. Only the reader changes size and draining.
	size      int   // of reads
	allowed   rate  // by the session
	ahead     bool  // see ReadAhead
	scheduled bool  // pass is among the tasks
	cause     error // why no more input will arrive; the socket is then read to its end
	draining  bool  // the socket is gone, and the session is not
}

func (k *keeper) ReadAhead(on bool) {
	k.conn.ctl.Lock()
	defer k.conn.ctl.Unlock()
	k.ahead = on
	k.conn.setRate()
}

func (k *keeper) CheckClosed() {
	if k.conn.tr.peerClosed() { // the input stays in the socket
		k.conn.Do(k.announce)
	}
}

func (t *stream) peerClosed() bool {
	for socket := t.socket; ; {
		switch s := socketOf(socket).(type) {
		case *forwarded.Conn:
			// The other node discards a stream that lingers, so this one is read now.
			return s.Stream != nil && s.Stream.Finished() && t.hangUp(io.EOF)
		case interface{ NetConn() net.Conn }:
			socket = s.NetConn()
		case syscall.Conn:
			closed := false
			if raw, err := s.SyscallConn(); err == nil {
				raw.Control(func(fd uintptr) { closed = receivedEnd(int(fd)) })
			}
			return closed
		default:
			return false
		}
	}
}

func (k *keeper) HangUp() { k.conn.endInput(io.EOF) }

func (k *keeper) announce() {
	if !k.announced {
		k.announced = true
		k.conn.dropOutbox(false) // a write would only cause a reset
		k.session.Closed()
	}
}

// socketRate returns the rate for the transport, and schedules pass. Conn.ctl held.
func (k *keeper) socketRate(allowed rate) rate {
	k.allowed = allowed
	if k.size > 0 && allowed != readNone && !k.scheduled {
		k.scheduled = true
		k.conn.post(k.pass)
	}
	switch {
	case k.ahead && k.cause == nil && k.size < mostRead:
		return readLittle // many connections can begin at once, before any has reported its size
	case k.ahead || k.cause != nil:
		return readMost
	case k.size > 0:
		return readNone
	}
	return allowed
}

// keep reports whether it has taken a read that the session must not get yet.
func (k *keeper) keep(b []byte) bool {
	c := k.conn
	c.ctl.Lock()
	keeps := len(b) > 0 && (k.size > 0 || k.ahead || k.cause != nil) && !c.closing.Load()
	if keeps {
		k.add(b)
		c.setRate()
	}
	c.ctl.Unlock()
	if keeps && !k.session.Buffered(k.size) {
		k.ReadAhead(false)
	}
	return keeps
}

// add lets small reads share a buffer, because the bounds count only their bytes. Conn.ctl held.
func (k *keeper) add(b []byte) {
	const leastBuffer = 1 << 10
	k.size += len(b)
	if n := len(k.reads); n > 0 {
		last := k.reads[n-1]
		room := min(cap(last.B)-len(last.B), len(b))
		last.B, b = append(last.B, b[:room]...), b[room:]
	}
	if len(b) > 0 {
		read := pool.Get(max(len(b), leastBuffer), pool.Receiving)
		read.B = read.B[:copy(read.B, b)]
		k.reads = append(k.reads, read)
	}
}

// pass gives the session one read.
func (k *keeper) pass() {
	c := k.conn
	c.ctl.Lock()
	b, read := k.take()
	c.ctl.Unlock()
	if read != nil {
		defer read.Release()
		k.session.Buffered(k.size)
		c.got.Store(true) // the client's heartbeats wait behind this input
		c.deliver(b)
	}
	c.ctl.Lock()
	defer c.ctl.Unlock()
	k.scheduled = false
	c.setRate()
}

// take returns the next input, and a reference to its buffer. Conn.ctl held.
func (k *keeper) take() ([]byte, *pool.Buf) {
	if k.size == 0 || k.allowed == readNone {
		return nil, nil
	}
	read := k.reads[0]
	b := read.B[k.taken:]
	if k.allowed == readLittle && len(b) > littleRead {
		b = b[:littleRead]
		k.taken += littleRead
		read.Retain()
	} else {
		k.reads[0] = nil
		k.reads, k.taken = k.reads[1:], 0
	}
	k.size -= len(b)
	return b, read
}

// dropReads is a part of Conn.finish.
func (k *keeper) dropReads() {
	k.conn.ctl.Lock()
	defer k.conn.ctl.Unlock()
	for _, read := range k.reads {
		read.Release()
	}
	k.reads, k.size = nil, 0
}

func (k *keeper) pending() bool {
	d := k.conn.decoding
	return k.size > 0 || d != nil && len(d.pending) > 0 || k.session.Pending()
}

// closedByClient excludes timeouts and the loss of a cluster node. The client may then be connected
// again already, and its old publishes must not follow its new ones.
func closedByClient(err error) bool {
	for _, end := range [...]error{io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, syscall.ECONNRESET, syscall.EPIPE} {
		if errors.Is(err, end) {
			return true
		}
	}
	return false
}

// hangUp reports whether the session keeps its input after err. Any goroutine.
func (c *Conn) hangUp(err error) bool {
	k := c.keeper.Load()
	if k == nil || c.closing.Load() {
		return false
	}
	c.ctl.Lock()
	defer c.ctl.Unlock()
	if k.cause == nil && closedByClient(err) {
		k.cause = err
		c.setRate()
	}
	return k.cause != nil
}

// endInput is Abort for an end of the input that the transport has not reported itself.
func (c *Conn) endInput(err error) {
	if !c.hangUp(err) {
		c.Abort(err)
		return
	}
	c.ctl.Lock()
	defer c.ctl.Unlock()
	if !c.gone {
		c.tr.close()
	}
}

// beginDrain replaces end if the session keeps its input, and reports whether it does. By the reader.
func (c *Conn) beginDrain(err error) bool {
	if !c.hangUp(err) {
		return false
	}
	k := c.keeper.Load()
	c.srv.readers.Add(1) // in place of the socket's reader
	c.ctl.Lock()
	c.gone, k.draining = true, true
	c.post(k.announce)
	c.ctl.Unlock()
	c.dropOutbox(c.tr.sever())
	return true
}

// draining requires ctl.
func (c *Conn) draining() bool {
	k := c.keeper.Load()
	return k != nil && k.draining
}

// finishIfDrained follows the tasks.
func (k *keeper) finishIfDrained() {
	c := k.conn
	if !k.draining || !c.closing.Load() && k.pending() {
		return
	}
	defer c.srv.readers.Done()
	c.closing.Store(true)
	c.ctl.Lock()
	k.draining, c.tasks = false, nil
	err := k.cause
	c.ctl.Unlock()
	c.finish(err)
}
