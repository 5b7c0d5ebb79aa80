//go:build !linux

package bench

import (
	"errors"
	"time"
)

// usage is what a process and everything it started have used.
type usage struct {
	cpu time.Duration
	rss int64

	anonymous int64
}

func usageOf(int) (usage, error) {
	return usage{}, errors.New("broker CPU time can be measured only on Linux; omit the process ID")
}

// ownCPU is not known here.
func ownCPU() time.Duration { return 0 }
