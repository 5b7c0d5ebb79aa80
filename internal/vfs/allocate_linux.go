package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Preallocate gives an empty file size bytes of disk space without writing them. It returns
// errors.ErrUnsupported after any failure but a lack of space, because file systems and sandboxes
// refuse the call with many codes. The caller then writes zeros, which reports a failing disk.
func Preallocate(f File, size int64) error {
	file, ok := f.(osFile)
	if !ok {
		return errors.ErrUnsupported
	}
	err := unix.Fallocate(int(file.Fd()), 0, 0, size)
	if err != nil && !Full(err) {
		return errors.ErrUnsupported
	}
	return os.NewSyscallError("fallocate", err)
}
