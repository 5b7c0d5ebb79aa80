package bench

import "time"

// ProcessUsage is the resource use of a process and all its descendants.
type ProcessUsage struct {
	CPU       time.Duration // user and system time
	RSS       int64         // resident bytes
	Anonymous int64         // the part of RSS that is neither file-backed nor shared memory
}

// ReadProcessUsage measures a process tree. It works only on Linux.
func ReadProcessUsage(pid int) (ProcessUsage, error) {
	u, err := usageOf(pid)
	return ProcessUsage{CPU: u.cpu, RSS: u.rss, Anonymous: u.anonymous}, err
}
