//go:build !linux

package vfs

// IsVolatile recognizes a file system in memory only on Linux.
func IsVolatile(string) bool { return false }
