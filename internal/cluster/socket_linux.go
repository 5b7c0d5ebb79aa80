package cluster

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/procs"
)

// tryWrite returns the number of bytes that a non-blocking socket has taken, which is 0 after an error.
func tryWrite(fd uintptr, p []byte) int { return transfer(unix.SYS_WRITE, fd, p) }

// tryRead is tryWrite for input. It also returns 0 at the end of the stream.
func tryRead(fd uintptr, p []byte) int { return transfer(unix.SYS_READ, fd, p) }

// transfer bypasses the scheduler, because the call never waits.
func transfer(trap, fd uintptr, p []byte) int {
	n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0
	}
	return int(n)
}

// awaitInput sleeps for up to procs.MaxNap. It reports false unless the socket is readable and has no error.
func awaitInput(fd int) bool {
	fds := [1]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	limit := unix.NsecToTimespec(int64(procs.MaxNap))
	for {
		_, err := unix.Ppoll(fds[:], &limit, nil) // it leaves the remaining time in limit
		if err != unix.EINTR {
			return fds[0].Revents == unix.POLLIN
		}
	}
}
