package cluster

import (
	"syscall"
	"unsafe"

	"github.com/firemq/firemq/internal/procs"
)

// tryWrite returns the number of bytes that a non-blocking socket has taken, which is 0 after an error.
func tryWrite(fd uintptr, p []byte) int { return transfer(syscall.SYS_WRITE, fd, p) }

// tryRead is tryWrite for input. It also returns 0 at the end of the stream.
func tryRead(fd uintptr, p []byte) int { return transfer(syscall.SYS_READ, fd, p) }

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
	const pollIn = 1
	request := struct {
		fd            int32
		wanted, found int16
	}{fd: int32(fd), wanted: pollIn}
	limit := syscall.NsecToTimespec(int64(procs.MaxNap)) // the call leaves the remaining time here
	for {
		_, _, errno := syscall.Syscall6(syscall.SYS_PPOLL, uintptr(unsafe.Pointer(&request)), 1, uintptr(unsafe.Pointer(&limit)), 0, 0, 0)
		if errno != syscall.EINTR {
			return request.found == pollIn
		}
	}
}

// duplicate returns a second descriptor of a socket, or -1.
func duplicate(socket syscall.Conn) int {
	raw, err := socket.SyscallConn()
	if err != nil {
		return -1
	}
	second := -1
	raw.Control(func(fd uintptr) { // fails only if the socket is closed
		if n, _, errno := syscall.RawSyscall(syscall.SYS_FCNTL, fd, syscall.F_DUPFD_CLOEXEC, 0); errno == 0 {
			second = int(n)
		}
	})
	return second
}
