package vfs

import (
	"fmt"

	"golang.org/x/sys/windows"
)

// DiskFree returns the free bytes that this user may use on dir's volume.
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
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return 0, 0, err
	}
	var free, size uint64
	if err := windows.GetDiskFreeSpaceEx(name, &free, &size, nil); err != nil {
		return 0, 0, fmt.Errorf("free space of %s: %w", dir, err)
	}
	return int64(free), int64(size), nil
}
