package broker

import (
	"time"

	"github.com/firemq/firemq/internal/monotonic"
)

// The broker has two clocks, both in ms. The wall clock gives the times that are stored or shown,
// and decides when data expires. The monotonic clock measures timeouts, retries and throttles.

// clocks returns the function that reads both. It must be called before o.Now gets its default.
func (o *Options) clocks() func() (now, mono int64) {
	switch wall := o.Now; {
	case wall == nil:
		return func() (int64, int64) {
			t := time.Now()
			return t.UnixMilli(), monotonic.MillisAt(t)
		}
	case o.MonotonicTimeouts:
		return func() (int64, int64) { return wall(), monotonic.Millis() }
	default:
		return func() (int64, int64) {
			now := wall()
			return now, now
		}
	}
}

// Now reads the clock that decides when data expires, in Unix ms. See Options.Now.
func (b *Broker) Now() int64 { return b.opt.Now() }

func (b *Broker) mono() int64 {
	_, mono := b.clocks()
	return mono
}

// wallOffset converts monotonic times for display.
func (b *Broker) wallOffset() int64 {
	now, mono := b.clocks()
	return now - mono
}
