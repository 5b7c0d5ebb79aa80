//go:build linux || darwin

package vfs

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// DiskFree returns the free bytes that this user may use on dir's file system.
func (OS) DiskFree(dir string) (int64, error) {
	free, _, err := diskSpace(dir)
	return free, err
}

// DiskSize returns the capacity in bytes.
func (OS) DiskSize(dir string) (int64, error) {
	_, size, err := diskSpace(dir)
	return size, err
}

func diskSpace(dir string) (int64, int64, error) {
	var s unix.Statfs_t
	for {
		err := unix.Statfs(dir, &s)
		if err == nil {
			free, size := spaceOf(&s)
			return free, size, nil
		}
		if err != unix.EINTR {
			return 0, 0, fmt.Errorf("statfs %s: %w", dir, err)
		}
	}
}

// spaceOf returns the bytes that df shows as available and as the size.
func spaceOf(s *unix.Statfs_t) (free, size int64) {
	return int64(s.Bavail) * blockUnit(s), int64(s.Blocks) * blockUnit(s)
}
