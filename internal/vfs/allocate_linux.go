package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Preallocate gives an empty file size bytes of disk space without writing them. It returns
// errors.ErrUnsupported if the file or its file system cannot do that.
func Preallocate(f File, size int64) error {
	file, ok := f.(osFile)
	if !ok {
		return errors.ErrUnsupported
	}
	err := unix.Fallocate(int(file.Fd()), 0, 0, size)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EINTR) {
		return errors.ErrUnsupported
	}
	return os.NewSyscallError("fallocate", err)
}
