//go:build linux

package main

import (
	"context"
	"errors"
	"time"

	"github.com/firemq/firemq/bench"
)

// A broker is quiet when it has used less than quietCPU in each of quietWindows consecutive windows.
// Its periodic work and the probe of the growth cases stay below that.
const (
	quietWindow  = 20 * time.Millisecond
	quietCPU     = 4 * time.Millisecond
	quietWindows = 5
)

// settle waits until the broker is quiet, and returns its usage after the first quiet window.
func (b *broker) settle(ctx context.Context, window time.Duration) (settled reading, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, patience, errors.New("the broker does not become idle"))
	defer cancel()
	last, err := b.read()
	for quiet := 0; err == nil && quiet < quietWindows; {
		if err := sleep(ctx, window); err != nil {
			return settled, err
		}
		before := last.usage.CPU
		last, err = b.read()
		quiet++
		if last.usage.CPU-before >= quietCPU {
			quiet = 0
		}
		if quiet == 1 {
			settled = last
		}
	}
	return settled, err
}

// read omits the counters that are slow to read.
func (b *broker) read() (reading, error) {
	usage, err := bench.ReadProcesses(b.pids)
	return reading{at: time.Now(), usage: usage}, err
}

func sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
