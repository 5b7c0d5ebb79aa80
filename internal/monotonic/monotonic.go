// Package monotonic is the clock for timeouts and other intervals that are kept as integers.
//
// Its readings have the scale of Unix time: they are the wall clock at the start of the process plus
// the monotonic time since. A step of the wall clock does not affect them, so they must not be
// stored, or compared with wall-clock times.
package monotonic

import "time"

var (
	start      = time.Now()
	startNanos = start.UnixNano()
)

// Nanos reads the clock in nanoseconds.
func Nanos() int64 { return startNanos + int64(time.Since(start)) }

// Millis reads the clock in milliseconds.
func Millis() int64 { return Nanos() / 1e6 }

// MillisAt returns what Millis was when time.Now returned t.
func MillisAt(t time.Time) int64 { return (startNanos + int64(t.Sub(start))) / 1e6 }

// Offset returns the milliseconds to add to a reading to get wall-clock time. It is rounded to
// seconds, so that it is constant between steps.
func Offset() int64 {
	now := time.Now()
	return (now.Round(0).Sub(start) - now.Sub(start)).Round(time.Second).Milliseconds()
}
