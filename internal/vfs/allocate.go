package vfs

import (
	"errors"
	"os"
)

// Allocate gives an empty file size bytes of disk space.
func Allocate(f *os.File, size int64) error {
	if err := Preallocate(osFile{f}, size); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	zeros := make([]byte, 256<<10)
	for size > 0 {
		n, err := f.Write(zeros[:min(size, int64(len(zeros)))])
		if err != nil {
			return err
		}
		size -= int64(n)
	}
	return nil
}
