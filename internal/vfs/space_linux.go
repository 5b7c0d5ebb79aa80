package vfs

import (
	"cmp"

	"golang.org/x/sys/unix"
)

// blockUnit returns the bytes per block of the counts in s. Bsize is only the preferred size of a
// transfer, which is 256 times as large on virtiofs.
func blockUnit(s *unix.Statfs_t) int64 { return int64(cmp.Or(s.Frsize, s.Bsize)) }
