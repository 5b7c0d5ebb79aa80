//go:build linux && !poll_opt

package loop

import (
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// poller waits for sockets: for full ones to become writable, and for those that are read with care to have
// something to read.
type poller struct {
	epoll  int            // immutable, like all up to the next group
	wake   int            // an eventfd
	events uint32         // that are waited for
	ready  func(*gnetTCP) // called when one has come
	done   chan struct{}  // closed when run has ended

	mu      sync.Mutex
	waiting map[int32]*gnetTCP // by fd; guarded by mu
}

func newPoller(events uint32, ready func(*gnetTCP)) (*poller, error) {
	ep, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	wake, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err == nil {
		err = unix.EpollCtl(ep, unix.EPOLL_CTL_ADD, wake, &unix.EpollEvent{Fd: int32(wake), Events: unix.EPOLLIN})
		if err != nil {
			unix.Close(wake)
		}
	}
	if err != nil {
		unix.Close(ep)
		return nil, os.NewSyscallError("eventfd", err)
	}
	p := &poller{epoll: ep, wake: wake, events: events, ready: ready, done: make(chan struct{}), waiting: map[int32]*gnetTCP{}}
	go p.run()
	return p, nil
}

func (p *poller) run() {
	defer close(p.done)
	events := make([]unix.EpollEvent, 64)
	for {
		n, err := unix.EpollWait(p.epoll, events, -1)
		if err != nil && err != unix.EINTR {
			panic(fmt.Sprintf("BUG: loop: epoll_wait: %v", err))
		}
		for _, ev := range events[:max(n, 0)] {
			if ev.Fd == int32(p.wake) {
				return
			}
			p.mu.Lock()
			t := p.waiting[ev.Fd]
			delete(p.waiting, ev.Fd)
			p.mu.Unlock()
			// The fd may be another connection's by now: then it is told too early, which is harmless.
			if t != nil {
				p.ready(t)
			}
		}
	}
}

// arm has ready called once when t's socket is, or is broken. polled says whether the socket is in the set,
// and its lock is held.
func (p *poller) arm(t *gnetTCP, polled *bool) error {
	p.mu.Lock()
	p.waiting[int32(t.fd)] = t
	p.mu.Unlock()
	op := unix.EPOLL_CTL_MOD
	if !*polled {
		op = unix.EPOLL_CTL_ADD
	}
	err := unix.EpollCtl(p.epoll, op, t.fd, &unix.EpollEvent{Fd: int32(t.fd), Events: p.events | unix.EPOLLONESHOT})
	if err == nil {
		*polled = true
	}
	return err
}

// remove forgets t, whose fd is still open; it is not armed again.
func (p *poller) remove(t *gnetTCP) {
	p.mu.Lock()
	if p.waiting[int32(t.fd)] == t {
		delete(p.waiting, int32(t.fd))
	}
	p.mu.Unlock()
	_ = unix.EpollCtl(p.epoll, unix.EPOLL_CTL_DEL, t.fd, nil) // closing the fd does it as well
}

// stop ends run. No connection may be left.
func (p *poller) stop() {
	one := [8]byte{1}
	if _, err := unix.Write(p.wake, one[:]); err != nil {
		panic(fmt.Sprintf("BUG: loop: eventfd: %v", err))
	}
	<-p.done
	unix.Close(p.wake)
	unix.Close(p.epoll)
}
