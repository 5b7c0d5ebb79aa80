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

var errNoUsage = errors.New("broker CPU time can be measured only on Linux; omit the process ID")

func descendants(int) ([]int, error) { return nil, errNoUsage }

func usageOfAll([]int) (usage, error) { return usage{}, errNoUsage }

// ownCPU is not known here.
func ownCPU() time.Duration { return 0 }
