//go:build linux && !poll_opt

package loop

import (
	"net"
	"os"

	"github.com/panjf2000/gnet/v2"
	"golang.org/x/sys/unix"
)

// arrival is a connection's place on the loop that it is moving to. gnet cannot move a connection,
// so that loop gets a duplicate of the socket, which it does not read until the move is complete.
type arrival struct {
	conn *gnetTCP

	// Guarded by conn.ctl.
	gc    gnet.Conn // nil before OnOpen and after OnClose
	fd    int
	moved bool
}

// move hands connections from one loop to another. If any step fails for a connection, it stays where it
// is. It must not be called on a loop.
func move(from, to *eventLoop, conns ...*gnetTCP) {
	duplicates := map[*arrival]gnet.Conn{}
	for _, t := range conns {
		nc, err := t.duplicate()
		if err != nil {
			continue
		}
		a := &arrival{conn: t}
		gc, err := to.client.EnrollContext(nc, a)
		if err == nil {
			duplicates[a] = gc
		}
	}
	done := make(chan struct{})
	from.post(func() {
		defer close(done)
		for a, gc := range duplicates {
			moved := a.conn.leave(from, to, a)
			if !moved {
				gc.Close()
			}
		}
	})
	<-done
}

func (t *gnetTCP) duplicate() (net.Conn, error) {
	t.wmu.Lock()
	defer t.wmu.Unlock()
	if t.severed {
		return nil, net.ErrClosed
	}
	fd, err := unix.FcntlInt(uintptr(t.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "connection")
	defer f.Close()
	nc, err := net.FileConn(f)
	if err == nil && nc.RemoteAddr() == nil { // it was reset, and gnet would panic
		nc.Close()
		return nil, net.ErrClosed
	}
	return nc, err
}

// open runs on the new loop, before its next poll. It reports whether the duplicate is usable.
func (a *arrival) open(l *eventLoop, gc gnet.Conn) bool {
	if unix.EpollCtl(l.epoll, unix.EPOLL_CTL_MOD, gc.Fd(), &unix.EpollEvent{Fd: int32(gc.Fd())}) != nil {
		return false
	}
	a.conn.ctl.Lock()
	defer a.conn.ctl.Unlock()
	a.gc, a.fd = gc, gc.Fd()
	return true
}

// close runs on the new loop. It returns the connection, or nil if it has not moved and now cannot.
func (a *arrival) close() *gnetTCP {
	a.conn.ctl.Lock()
	defer a.conn.ctl.Unlock()
	a.gc = nil
	if !a.moved {
		return nil
	}
	return a.conn
}

// leave completes a move. It runs on the old loop between two polls, so no event of t is pending.
func (t *gnetTCP) leave(from, to *eventLoop, a *arrival) bool {
	if t.loop.Load() != from || t.turn != nil {
		return false
	}
	from.coalescer.remove(t)
	from.balancer.forget(t)
	old := t.gc
	if !t.switchTo(to, a) {
		return false
	}
	old.SetContext(nil)
	from.gnet.Close(old)
	return true
}

// switchTo makes the new loop the reader. The caller must not touch the reader's state afterward.
func (t *gnetTCP) switchTo(to *eventLoop, a *arrival) bool {
	t.ctl.Lock()
	defer t.ctl.Unlock()
	if t.gone || t.aborted || a.gc == nil {
		return false
	}
	t.wmu.Lock()
	defer t.wmu.Unlock()
	t.leavePollers()
	t.gc, t.fd, t.meter, a.moved = a.gc, a.fd, to.meter, true
	t.loop.Store(to)
	if t.waiting && t.engine.writes.arm(t, &t.polled) != nil {
		t.abort(errArm)
	}
	t.limit(t.rate)
	return true
}
