// Package procstat measures the CPU time and the memory of processes, for benchmarks and tests. It works
// only on Linux.
package procstat

import "time"

// Usage is what one or several processes have used.
type Usage struct {
	CPU       time.Duration // user and system, including the children that have exited
	Resident  int64         // bytes
	Anonymous int64         // the part of Resident that is in no file
}
