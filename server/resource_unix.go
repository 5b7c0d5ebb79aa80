//go:build linux || darwin

package server

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// freeInodes returns unlimitedInodes unless dir's file system reports a limit. Those without one
// report a total of 0, or the highest number as free. DiskFree reports a failed call.
func freeInodes(dir string) int64 {
	var s unix.Statfs_t
	if unix.Statfs(dir, &s) != nil || s.Files == 0 {
		return unlimitedInodes
	}
	return int64(min(s.Ffree, unlimitedInodes))
}

// RaiseFileLimit raises the number of files and sockets that this process may have open as far as it may
// without further rights, and gives it; 0: not known, or there is none.
func RaiseFileLimit() (uint64, error) {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil {
		return 0, fmt.Errorf("read the limit of open files: %w", err)
	}
	was, want := l.Cur, fileLimit(l.Max)
	if was >= want {
		return was, nil
	}
	l.Cur = want
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &l); err != nil {
		return was, fmt.Errorf("raise the limit of open files to %d: %w", want, err)
	}
	return want, nil
}
