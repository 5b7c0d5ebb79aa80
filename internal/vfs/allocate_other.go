//go:build !linux

package vfs

import "os"

// Allocate gives an empty file size bytes of disk space.
func Allocate(f *os.File, size int64) error { return writeZeros(f, size) }
