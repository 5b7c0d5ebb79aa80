//go:build linux && !poll_opt

package loop

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// socketInputAge returns the time since a TCP socket last received data.
func socketInputAge(fd int) (age time.Duration, known bool) {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return 0, false
	}
	return time.Duration(info.Last_data_recv) * time.Millisecond, true
}

func (t *gnetTCP) inputAge() (age time.Duration, known bool) {
	t.wmu.Lock()
	defer t.wmu.Unlock()
	if t.severed {
		return 0, false
	}
	return socketInputAge(t.fd)
}

func (t *stream) inputAge() (age time.Duration, known bool) {
	for nc := t.socket; ; {
		switch c := nc.(type) {
		case interface{ NetConn() net.Conn }:
			nc = c.NetConn()
		case syscall.Conn:
			raw, err := c.SyscallConn()
			if err == nil {
				// It fails only after the socket was closed.
				_ = raw.Control(func(fd uintptr) { age, known = socketInputAge(int(fd)) })
			}
			return age, known
		default:
			return 0, false
		}
	}
}
