//go:build linux && !poll_opt

package loop

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// check proves with one connection that this gnet can be paused and resumed.
func (e *gnetEngine) check() error {
	nc, peer, err := socketPair()
	if err != nil {
		return err
	}
	defer unix.Close(peer)
	p := &probe{closed: make(chan struct{})}
	var conn *Conn
	e.srv.mu.Lock()
	e.srv.live++
	e.srv.mu.Unlock()
	if err := e.enroll(nc, func(c *Conn) Session { conn = c; return p }); err != nil {
		return err
	}
	if conn == nil {
		return errors.New("the connection was not opened")
	}
	defer func() {
		conn.Abort(nil)
		<-e.srv.emptied()
	}()
	for i, want := range []int{1, 1, 3} {
		switch i {
		case 1:
			conn.Pause(1)
		case 2:
			conn.Resume(1)
		}
		if _, err := unix.Write(peer, []byte{0}); err != nil {
			return os.NewSyscallError("write", err)
		}
		n, err := p.received(conn)
		if err != nil {
			return err
		}
		if n != want {
			return fmt.Errorf("%d bytes received instead of %d in step %d", n, want, i)
		}
	}
	return nil
}

// checkTimeout bounds each step of the check, in case gnet stalls.
const checkTimeout = 5 * time.Second

// probe is the session of the check: it counts. Owned by the reader.
type probe struct {
	n      int
	closed chan struct{}
}

// received says how many bytes have come when the event loop has nothing left to do for c. When its
// epoll set reports nothing ready, what was ready is harvested, and gnet reads it before it runs a task.
func (p *probe) received(c *Conn) (int, error) {
	set := []unix.PollFd{{Fd: int32(c.tr.(*gnetTCP).loop.Load().epoll), Events: unix.POLLIN}}
	for until := time.Now().Add(checkTimeout); ; runtime.Gosched() {
		n, err := unix.Poll(set, 0)
		if err != nil && err != unix.EINTR {
			return 0, os.NewSyscallError("poll", err)
		}
		if err == nil && n == 0 {
			break
		}
		if time.Now().After(until) {
			return 0, errors.New("the event loop does not read")
		}
	}
	got := make(chan int, 1)
	c.Do(func() { got <- p.n })
	select {
	case n := <-got:
		return n, nil
	case <-p.closed:
		return 0, errors.New("the connection was closed")
	case <-time.After(checkTimeout):
		return 0, errors.New("the event loop does not run tasks")
	}
}

func (p *probe) OnData(b []byte) (n, want int) { p.n += len(b); return len(b), 0 }
func (p *probe) OnTick(int64)                  {}
func (p *probe) OnDrained()                    {}
func (p *probe) OnClose(error)                 { close(p.closed) }
