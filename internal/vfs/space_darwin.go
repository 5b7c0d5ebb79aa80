package vfs

import "golang.org/x/sys/unix"

// blockUnit returns the bytes per block of the counts in s. The size of a transfer is in Iosize.
func blockUnit(s *unix.Statfs_t) int64 { return int64(s.Bsize) }
