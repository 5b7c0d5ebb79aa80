package bench

import (
	"time"

	"github.com/firemq/firemq/internal/procstat"
)

// ProcessUsage is the resource use of a process and all its descendants.
type ProcessUsage struct {
	CPU       time.Duration // user and system time
	RSS       int64         // resident bytes
	Anonymous int64         // the part of RSS that is neither file-backed nor shared memory
}

// ReadProcessUsage measures a process tree. It works only on Linux.
func ReadProcessUsage(pid int) (ProcessUsage, error) {
	pids, err := procstat.Descendants(pid)
	if err != nil {
		return ProcessUsage{}, err
	}
	return ReadProcesses(pids)
}

// Descendants returns pid and all processes below it. It takes milliseconds.
func Descendants(pid int) ([]int, error) { return procstat.Descendants(pid) }

// ReadProcesses is ReadProcessUsage for a result of Descendants. It takes microseconds.
func ReadProcesses(pids []int) (ProcessUsage, error) {
	u, err := procstat.Read(pids...)
	return ProcessUsage{CPU: u.CPU, RSS: u.Resident, Anonymous: u.Anonymous}, err
}
