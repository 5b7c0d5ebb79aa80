package cluster

import (
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/firemq/firemq/internal/procs"
)

// nappingConn lets the reader of a busy socket wait in the kernel, as with a procs.Nap. Go's poller
// would wake a thread for the same input, so the socket leaves it meanwhile.
//
// Outside the poller, a call either succeeds within procs.MaxNap or returns the socket to the poller.
// Every longer wait, timeout and error is therefore that of an ordinary connection.
type nappingConn struct {
	local, remote net.Addr

	// Owned by the goroutine that reads.
	mayNap  bool
	cadence procs.Cadence

	mu              sync.Mutex   // guards the remaining fields; never held during a wait
	polled          polledSocket // nil while the socket is outside the poller
	fd              int          // valid while polled is nil
	writers         int          // goroutines in polled.Write
	readBy, writeBy time.Time
}

type polledSocket interface {
	io.ReadWriteCloser
	syscall.Conn
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// withNaps takes over a socket that has no deadlines yet.
func withNaps(socket net.Conn) net.Conn {
	polled, ok := socket.(polledSocket)
	if !ok {
		return socket
	}
	return &nappingConn{local: socket.LocalAddr(), remote: socket.RemoteAddr(), polled: polled}
}

// allowNaps is for the few connections that carry Raft messages, whose readers have spare Ps. The
// goroutine that reads calls it.
func allowNaps(socket net.Conn) {
	if c, ok := socket.(*nappingConn); ok {
		c.mayNap = true
	}
}

func (c *nappingConn) Read(p []byte) (int, error) {
	busy := c.mayNap && c.cadence.Brisk()
	c.mu.Lock()
	wasPolled := c.polled != nil
	if busy && !expired(c.readBy) && c.leavePoller() {
		fd := c.fd
		c.mu.Unlock()
		if wasPolled {
			// This thread may have been the one that waits for timers and for the other sockets.
			// Gosched wakes a successor.
			runtime.Gosched()
		}
		readable := awaitInput(fd) // reads nothing, so it does no harm if fd has been closed and reused
		c.mu.Lock()
		if readable && c.polled == nil {
			if n := tryRead(uintptr(fd), p); n > 0 {
				c.mu.Unlock()
				return n, nil
			}
		}
	}
	polled := c.joinPoller()
	c.mu.Unlock()
	return polled.Read(p)
}

func (c *nappingConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sent := 0
	if c.polled == nil && !expired(c.writeBy) {
		sent = tryWrite(uintptr(c.fd), p)
		if sent == len(p) {
			return sent, nil
		}
	}
	polled := c.joinPoller()
	c.writers++
	c.mu.Unlock()
	n, err := polled.Write(p[sent:])
	c.mu.Lock()
	c.writers--
	return sent + n, err
}

func expired(deadline time.Time) bool { return !deadline.IsZero() && time.Until(deadline) <= 0 }

// leavePoller reports whether the socket is outside the poller. It stays inside if it is closed, or if no
// descriptor is free for the moment in which it has two. c.mu must be held.
func (c *nappingConn) leavePoller() bool {
	if c.polled == nil || c.writers > 0 {
		return c.polled == nil
	}
	c.fd = duplicate(c.polled)
	if c.fd < 0 {
		return false
	}
	c.polled.Close() // the only way out of the poller
	c.polled = nil
	return true
}

// joinPoller needs no new descriptor. c.mu must be held.
func (c *nappingConn) joinPoller() polledSocket {
	if c.polled == nil {
		c.polled = os.NewFile(uintptr(c.fd), c.remote.String()) // polled, because it is non-blocking
		c.polled.SetReadDeadline(c.readBy)
		c.polled.SetWriteDeadline(c.writeBy)
	}
	return c.polled
}

// Close keeps the socket in the poller for good, because a closed file cannot leave it.
func (c *nappingConn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.joinPoller().Close()
}

func (c *nappingConn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

func (c *nappingConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readBy = t
	if c.polled == nil {
		return nil
	}
	return c.polled.SetReadDeadline(t)
}

func (c *nappingConn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writeBy = t
	if c.polled == nil {
		return nil
	}
	return c.polled.SetWriteDeadline(t)
}

func (c *nappingConn) LocalAddr() net.Addr { return c.local }

func (c *nappingConn) RemoteAddr() net.Addr { return c.remote }
