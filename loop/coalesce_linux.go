//go:build linux && !poll_opt

package loop

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// coalescer reads the coalesced connections of an event loop on one timer. Their sockets stay in
// the epoll set with a raised SO_RCVLOWAT, so bulk input, errors and the end of the stream still wake
// the loop at once, and pausing works as usual. The loop's goroutine owns it.
type coalescer struct {
	interval  time.Duration // 0: disabled
	timer     int           // a timerfd, which gnet owns
	err       error         // of open
	conns     []*gnetTCP
	ackTrials int           // among conns
	period    time.Duration // of the timer; 0: stopped
	buffer    []byte
	reads     uint32 // the total weight, over all connections of the loop
}

// start adds the timer to the loop. gnet accepts only sockets, so it gets one, and open replaces it.
func (z *coalescer) start(l *eventLoop) error {
	nc, peer, err := socketPair()
	if err != nil {
		return err
	}
	defer unix.Close(peer)
	z.err = errors.New("the event loop refused its timer")
	_, err = l.client.EnrollContext(nc, z)
	return cmp.Or(err, z.err)
}

// open puts a timerfd in the place of fd. gnet then reports each expiry as input.
func (z *coalescer) open(l *eventLoop, fd int) error {
	timer, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("timerfd_create", err)
	}
	defer unix.Close(timer)
	err = cmp.Or(
		unix.EpollCtl(l.epoll, unix.EPOLL_CTL_DEL, fd, nil),
		unix.Dup3(timer, fd, unix.O_CLOEXEC),
		unix.EpollCtl(l.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Fd: int32(fd), Events: unix.EPOLLIN}))
	if err != nil {
		return fmt.Errorf("add timer: %w", err)
	}
	z.timer, z.interval = fd, l.engine.srv.opt.Coalescing
	return nil
}

// observe records a read, and starts or stops coalescing.
func (z *coalescer) observe(t *gnetTCP, n int, released uint32, now time.Duration) {
	if z.interval == 0 || n == 0 {
		return
	}
	z.reads += t.pattern.weight(n)
	if t.pattern.observe(observedRead{n, released, t.urgency}, z.reads, now, z.interval) {
		z.add(t)
	} else {
		z.remove(t)
	}
}

func (z *coalescer) add(t *gnetTCP) {
	if t.coalesced {
		return
	}
	if unix.SetsockoptInt(t.fd, unix.SOL_SOCKET, unix.SO_RCVLOWAT, coalescedBytes) != nil {
		return
	}
	if z.buffer == nil {
		z.buffer = make([]byte, 2*coalescedBytes)
	}
	t.coalesced = true
	z.conns = append(z.conns, t)
	t.ackTrial = t.pattern.inAckTrial()
	if t.ackTrial {
		z.ackTrials++
	}
	z.setTimer()
}

// remove must be called before t leaves the loop.
func (z *coalescer) remove(t *gnetTCP) {
	if !t.coalesced {
		return
	}
	t.coalesced = false
	if err := unix.SetsockoptInt(t.fd, unix.SOL_SOCKET, unix.SO_RCVLOWAT, 1); err != nil {
		t.Abort(os.NewSyscallError("setsockopt", err)) // its input would never be read
	}
	i := slices.Index(z.conns, t)
	z.conns = slices.Delete(z.conns, i, i+1)
	if t.ackTrial {
		t.ackTrial = false
		z.ackTrials--
	}
	z.setTimer()
}

// setTimer gives the timer the shortest period that a connection needs.
func (z *coalescer) setTimer() {
	period := z.interval
	switch len(z.conns) {
	case 0:
		period = 0
	case z.ackTrials:
		period = ackInterval(z.interval)
	}
	if period == z.period {
		return
	}
	z.period = period
	t := unix.NsecToTimespec(int64(period))
	if err := unix.TimerfdSettime(z.timer, 0, &unix.ItimerSpec{Interval: t, Value: t}, nil); err != nil {
		panic(fmt.Sprintf("BUG: loop: timerfd_settime: %v", err))
	}
}

// tick reads every coalesced connection once. A silent one leaves the list until its next input, so
// the timer does not run without traffic.
func (z *coalescer) tick(l *eventLoop, now time.Duration) (end time.Duration) {
	for i := len(z.conns) - 1; i >= 0; i-- { // backward, because t may be removed
		t := z.conns[i]
		if n := z.read(t); n > 0 {
			now = l.receive(t, z.buffer[:n], now)
		} else if now-t.pattern.last >= maxGap*t.pattern.period(z.interval) {
			z.remove(t)
		}
	}
	return now
}

// read leaves the end of the stream to gnet.
func (z *coalescer) read(t *gnetTCP) int {
	t.ctl.Lock()
	paused := t.rate != readMost
	t.ctl.Unlock()
	if paused {
		return 0
	}
	n, err := rawIO(unix.SYS_READ, t.fd, z.buffer)
	if err != nil && err != unix.EAGAIN && err != unix.EINTR {
		t.endInput(os.NewSyscallError("read", err))
	}
	return n
}
