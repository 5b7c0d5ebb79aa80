package admission

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// backlog returns the number of clients in a TCP listener's queue, or 0 if that is unknown.
func backlog(l net.Listener) int {
	return int(tcpInfo(l).Unacked) // the field has this meaning for a listener
}

func peerClosed(nc net.Conn) bool {
	state := tcpInfo(nc).State
	return state == unix.BPF_TCP_CLOSE_WAIT || state == unix.BPF_TCP_CLOSE
}

// tcpInfo returns the zero value for anything but an open TCP socket.
func tcpInfo(socket any) (info unix.TCPInfo) {
	conn, ok := socket.(syscall.Conn)
	if !ok {
		return info
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return info
	}
	raw.Control(func(fd uintptr) {
		got, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			info = *got
		}
	})
	return info
}
