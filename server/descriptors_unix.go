//go:build unix

package server

import "syscall"

// openFileLimit returns the soft limit of open files, or 0 if it is unknown.
func openFileLimit() uint64 {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil {
		return 0
	}
	return uint64(l.Cur)
}
