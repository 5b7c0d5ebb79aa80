//go:build unix

package dirsize

import (
	"io/fs"
	"syscall"
)

// allocated returns 0 for a further hard link to an inode in counted.
func allocated(info fs.FileInfo, counted map[uint64]bool) int64 {
	const blockSize = 512 // of Stat_t.Blocks, on every file system
	stat := info.Sys().(*syscall.Stat_t)
	if counted[stat.Ino] {
		return 0
	}
	if stat.Nlink > 1 {
		counted[stat.Ino] = true
	}
	return stat.Blocks * blockSize
}
