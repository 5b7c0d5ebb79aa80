package vfs

import (
	"fmt"
	"syscall"
)

// CheckSpace returns an error that satisfies Full if the file system of dir reports fewer than
// size free bytes. A large write that fails takes all remaining space until its file is removed,
// and small writes to other files fail meanwhile.
//
// It returns nil if the free space is unknown. That includes a report of 0, which some FUSE file
// systems always give. If the disk really is full, the write has no space to take.
func CheckSpace(fsys FS, dir string, size int64) error {
	disk, ok := fsys.(interface {
		DiskFree(dir string) (int64, error)
	})
	if !ok {
		return nil
	}
	free, err := disk.DiskFree(dir)
	if err != nil || free == 0 || free >= size {
		return nil
	}
	return fmt.Errorf("%s has %d bytes free and needs %d: %w", dir, free, size, syscall.ENOSPC)
}
