package vfs

import "golang.org/x/sys/unix"

// IsVolatile reports whether a directory is on a file system in memory, which a reboot empties.
func IsVolatile(dir string) bool {
	var stat unix.Statfs_t
	if unix.Statfs(dir, &stat) != nil {
		return false
	}
	magic := uint32(stat.Type) // the field's type depends on the architecture
	return magic == unix.TMPFS_MAGIC || magic == unix.RAMFS_MAGIC
}
