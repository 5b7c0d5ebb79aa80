package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Allocate gives an empty file size bytes of disk space.
func Allocate(f *os.File, size int64) error {
	err := unix.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EINTR) {
		return writeZeros(f, size)
	}
	return err
}
