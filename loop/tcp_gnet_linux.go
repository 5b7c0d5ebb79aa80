//go:build linux && !poll_opt

package loop

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/panjf2000/gnet/v2"
	"github.com/panjf2000/gnet/v2/pkg/netpoll"
	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/pool"
)

// gnetTCP is a connection that an event loop reads.
type gnetTCP struct {
	Conn
	engine  *gnetEngine // immutable
	handler Handler     // until open
	tls     *tlsLayer   // nil for plain TCP; immutable

	// Written by OnOpen, and by a move with ctl and wmu held. The reader needs no lock.
	gc   gnet.Conn
	fd   int
	loop atomic.Pointer[eventLoop]

	next *gnetTCP // guarded by runQueue.mu

	// Owned by the reader.
	pattern   readPattern
	coalesced bool          // it is in the coalescer's list
	activeAt  int32         // index in the balancer's list, unless busy is 0
	busy      time.Duration // in the balancer's current window
	mayWait   bool          // see AllowWait
	turn      *coroutine    // of the turn that runs or waits; nil between turns

	lastBulkRead uint64 // bulkQueue.bulkReads at its last one; owned by the reader

	wmu sync.Mutex // over each system call of the sending side
	// Guarded by wmu.
	severed bool
	waiting bool // the write poller has busy
	polled  bool // fd is in the write poller's set

	polledIn bool // fd is in the read poller's set; guarded by ctl, and the reader's once the connection is gone
}

func (t *gnetTCP) tlsState() (tls.ConnectionState, bool) {
	if t.tls == nil {
		return tls.ConnectionState{}, false
	}
	return t.tls.secure.ConnectionState(), true
}

func (t *gnetTCP) begin(step) bool { return true }

var iovecPool = sync.Pool{New: func() any { return new([maxIov]unix.Iovec) }}

func (t *gnetTCP) writev(s []seg) (n int, full bool, err error) {
	if t.tls != nil {
		return t.tls.writev(s)
	}
	t.wmu.Lock()
	defer t.wmu.Unlock()
	if t.severed {
		return 0, false, net.ErrClosed
	}
	return t.write(s)
}

// write makes one system call. wmu is held.
func (t *gnetTCP) write(s []seg) (n int, full bool, err error) {
	total := 0
	for {
		if len(s) == 1 {
			total = len(s[0].p)
			n, err = rawIO(unix.SYS_WRITE, t.fd, s[0].p)
		} else {
			n, total, err = rawWritev(t.fd, s)
		}
		if err != unix.EINTR {
			break
		}
	}
	switch err {
	case nil:
		return n, n < total, nil
	case unix.EAGAIN:
		return 0, true, nil
	}
	return 0, false, os.NewSyscallError("write", err)
}

// rawIO reads or writes a non-blocking socket without telling the scheduler, which would otherwise
// wake its monitor thread. Disk calls must never be raw: garbage collection would wait for the disk.
func rawIO(call uintptr, fd int, b []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// rawWritev is writev without the allocations of unix.Writev. Of s it takes no more segments than
// one turn may write; total is their size.
func rawWritev(fd int, s []seg) (n, total int, err error) {
	iov := iovecPool.Get().(*[maxIov]unix.Iovec)
	k := 0
	for ; k < min(len(s), maxIov) && total < turnBytes; k++ {
		iov[k].Base = unsafe.SliceData(s[k].p)
		iov[k].SetLen(len(s[k].p))
		total += len(s[k].p)
	}
	r, _, errno := syscall.RawSyscall(syscall.SYS_WRITEV, uintptr(fd), uintptr(unsafe.Pointer(iov)), uintptr(k))
	clear(iov[:k])
	iovecPool.Put(iov)
	if errno != 0 {
		return 0, total, errno
	}
	return int(r), total, nil
}

func (t *gnetTCP) arm() bool {
	t.wmu.Lock()
	defer t.wmu.Unlock()
	if t.severed || t.engine.writes.arm(t, &t.polled) != nil {
		return false
	}
	t.waiting = true
	return true
}

// writable takes busy over from the write poller's set, and goes on writing. By the write poller.
func (t *gnetTCP) writable() {
	t.wmu.Lock()
	waiting := t.waiting
	t.waiting = false
	t.wmu.Unlock()
	if waiting {
		t.pump(stepWrite, turnBytes)
	}
}

func (t *gnetTCP) closeWrite() {
	if t.tls != nil {
		// A full socket loses close_notify. The data before it and the end of the stream still arrive.
		t.tls.secure.CloseWrite()
		t.tls.send()
	}
	t.wmu.Lock()
	defer t.wmu.Unlock()
	if !t.severed {
		unix.Shutdown(t.fd, unix.SHUT_WR) // fails only if the connection is broken, which the reader sees
	}
}

// limit takes reading out of the event loop's epoll set, or puts it back. With mask 0 a reset is
// still reported, an end of stream is not, and gnet would drop what it has not read if it were. An event loop
// reads as much as its buffer takes: little is read by ourselves.
func (t *gnetTCP) limit(r rate) {
	ev := unix.EpollEvent{Fd: int32(t.fd)}
	if r == readMost {
		ev.Events = netpoll.ReadEvents
	}
	err := unix.EpollCtl(t.loop.Load().epoll, unix.EPOLL_CTL_MOD, t.fd, &ev)
	if err == nil && r == readLittle {
		err = t.engine.reads.arm(t, &t.polledIn)
	}
	if err != nil {
		t.abort(fmt.Errorf("pause or resume reading: %w", os.NewSyscallError("epoll_ctl", err)))
	}
}

// readable has the reader look at what came. By the read poller.
func (t *gnetTCP) readable() { t.Do(t.readLittle) }

// readLittle reads once of a connection that is read with care. By the reader.
func (t *gnetTCP) readLittle() {
	if !t.careful(false) {
		return
	}
	b := pool.Get(littleRead, pool.Receiving)
	defer b.Release()
	switch n, err := unix.Read(t.fd, b.B[:littleRead]); {
	case n > 0 && t.tls != nil:
		t.tls.decrypt(b.B[:n], (*gnetTCP).feed)
	case n > 0:
		t.feed(b.B[:n])
	case err == nil:
		t.endInput(io.EOF)
	case err != unix.EAGAIN && err != unix.EINTR:
		t.endInput(os.NewSyscallError("read", err))
	}
	t.careful(true)
}

// careful reports whether little is to be read at once, and has the poller wait for more of it.
func (t *gnetTCP) careful(again bool) bool {
	t.ctl.Lock()
	defer t.ctl.Unlock()
	if t.rate != readLittle || t.gone || t.aborted {
		return false
	}
	if again {
		t.limit(readLittle)
	}
	return true
}

func (t *gnetTCP) wake() { t.loop.Load().tasks.add(t) }

func (t *gnetTCP) close() { _ = t.gc.Close() } // queued for the loop, from where OnClose is called

func (t *gnetTCP) sever() (holder bool) {
	t.wmu.Lock()
	defer t.wmu.Unlock()
	t.severed = true
	holder = t.waiting
	t.waiting = false
	t.leavePollers()
	if t.tls != nil {
		t.tls.dropOutput()
	}
	return holder
}

func (t *gnetTCP) leavePollers() {
	if t.polled {
		t.engine.writes.remove(t)
	}
	if t.polledIn {
		t.engine.reads.remove(t)
	}
	t.polled, t.polledIn = false, false
}
