//go:build unix

package tier

import "syscall"

// fileLimit returns the soft limit, which every Go process raises to its hard limit at the start.
func fileLimit() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return uint64(limit.Cur)
}
