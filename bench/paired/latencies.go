//go:build linux

package main

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// latencies is a histogram of µs.
type latencies struct{ histogram *hdrhistogram.Histogram }

func newLatencies() latencies { return latencies{hdrhistogram.New(1, patience.Microseconds(), 3)} }

// record also counts the messages that were due at each interval while the client waited. Without
// them, a long stall would be one sample among thousands. An interval of 0 adds no messages.
func (l latencies) record(took, interval time.Duration) {
	l.histogram.RecordCorrectedValue(min(took, patience).Microseconds(), interval.Microseconds())
}

func (l latencies) p99() time.Duration { return l.percentile(99) }

func (l latencies) percentile(percent float64) time.Duration {
	return time.Duration(l.histogram.ValueAtQuantile(percent)) * time.Microsecond
}
