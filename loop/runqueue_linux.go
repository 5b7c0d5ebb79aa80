//go:build linux && !poll_opt

package loop

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/procs"
)

// runQueue schedules the tasks (Conn.Do) of one event loop's connections.
//
// gnet runs its own task queue until it is empty, so a task that posts its continuation there keeps
// the loop from ever polling again. A runQueue signals the loop through a socket pair instead. The
// loop treats it as one more readable connection and serves all others between two calls of run.
type runQueue struct {
	loop   *eventLoop // immutable
	signal int        // write end of the socket pair; immutable

	mu sync.Mutex // a leaf, taken under Conn.ctl
	// Guarded by mu.
	quick, slow connList // by Conn.slow
	signalled   bool     // run is due or running
}

// connList is a FIFO linked through gnetTCP.next. A connection is queued once at most, because
// Conn.Do wakes it only for the first pending task.
type connList struct{ head, tail *gnetTCP }

func (l *connList) push(t *gnetTCP) {
	if l.head == nil {
		l.head = t
	} else {
		l.tail.next = t
	}
	l.tail = t
}

// start adds the run queue to its event loop.
func (q *runQueue) start() error {
	nc, fd, err := socketPair()
	if err != nil {
		return err
	}
	q.signal = fd
	_, err = q.loop.client.EnrollContext(nc, q)
	if err == nil && q.loop.gnet == nil {
		return errors.New("the event loop refused its run queue")
	}
	return err
}

// socketPair returns both ends of a local stream socket.
func socketPair() (net.Conn, int, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, 0, os.NewSyscallError("socketpair", err)
	}
	f := os.NewFile(uintptr(fds[0]), "socketpair")
	defer f.Close()
	nc, err := net.FileConn(f)
	if err != nil {
		unix.Close(fds[1])
		return nil, 0, err
	}
	return nc, fds[1], nil
}

// add schedules the tasks of t. Any goroutine may call it.
func (q *runQueue) add(t *gnetTCP) {
	q.mu.Lock()
	if t.slow.Load() {
		q.slow.push(t)
	} else {
		q.quick.push(t)
	}
	q.mu.Unlock()
	q.schedule()
}

// schedule makes sure that run is called.
func (q *runQueue) schedule() {
	q.mu.Lock()
	idle := !q.signalled
	q.signalled = true
	q.mu.Unlock()
	if idle {
		q.notify()
	}
}

// notify makes the loop call run. At most one byte is in the socket, so the write cannot block.
func (q *runQueue) notify() {
	var one [1]byte
	for {
		switch _, err := unix.Write(q.signal, one[:]); err {
		case nil:
			return
		case unix.EINTR, unix.ENOBUFS, unix.ENOMEM:
		default:
			panic(fmt.Sprintf("BUG: loop: signal run queue: %v", err))
		}
	}
}

// run serves each list for about slowTurn, and each connection once at most. However many
// connections are slow, they delay a poll of the loop by about one turn.
func (q *runQueue) run() {
	q.mu.Lock()
	lastQuick, lastSlow := q.quick.tail, q.slow.tail
	q.mu.Unlock()
	q.serve(&q.quick, lastQuick)
	q.serve(&q.slow, lastSlow)
	more := q.loop.bulk.admit()
	q.mu.Lock()
	more = more || q.quick.head != nil || q.slow.head != nil
	q.signalled = more
	q.mu.Unlock()
	if more {
		q.notify()
		if lastSlow != nil {
			runtime.Gosched() // a loop that is never idle would delay acceptors and heartbeats
		}
	}
}

func (q *runQueue) serve(l *connList, last *gnetTCP) {
	var t *gnetTCP
	for began, now := procs.Now(), procs.Now(); t != last && now-began < slowTurn; {
		q.mu.Lock()
		t = l.head
		if l.head, t.next = t.next, nil; l.head == nil {
			l.tail = nil
		}
		q.mu.Unlock()
		if owner := t.loop.Load(); owner != q.loop { // it has moved since it was queued
			owner.tasks.add(t)
			continue
		}
		t.serveTasks()
		start := now
		now = procs.Now()
		q.loop.balancer.charge(t, 0, start, now)
	}
}
