//go:build unix

package server

import (
	"os"
	"syscall"
)

// openFileLimit returns the soft limit of open files, or 0 if it is unknown.
func openFileLimit() uint64 {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil {
		return 0
	}
	return uint64(l.Cur)
}

// countOpenFiles returns the number of descriptors that the process has, or 0 if it is unknown.
func countOpenFiles() int {
	for _, path := range []string{"/proc/self/fd", "/dev/fd"} {
		dir, err := os.Open(path)
		if err != nil {
			continue
		}
		names, _ := dir.Readdirnames(-1) // after an error, the names so far are a lower bound
		dir.Close()
		return max(len(names)-1, 0) // without dir itself
	}
	return 0
}
