package flow

import (
	"slices"
	"sync/atomic"
	"time"
)

const (
	// MinBacklog and MaxBacklog bound Backlog.Target. Below the first, commits cost much CPU time.
	MinBacklog, MaxBacklog = 512 << 10, 8 << 20
	// ProbeBytes is the size of the write that measures the latency; see Backlog.NeedsProbe.
	ProbeBytes = 4 << 10

	// A commit of up to smallCommit bytes measures the latency, and a larger one the rate.
	smallCommit = 64 << 10
	// latencyFactor makes the backlog last this many of the shortest commits. It is written in two
	// commits, so the latency of a slow disk or a far follower leaves most of the time for data.
	latencyFactor = 5
	// Beyond farLatency, no target makes confirms fast, so the rate matters more.
	farLatency = 10 * time.Millisecond
	// probeInterval is the number of large commits in a row after which the latency is measured again.
	probeInterval = 32
	// smoothing is the number of commits over which the target follows a change.
	smoothing = 8
)

// Backlog converts the time that a confirm may wait behind other writes into bytes of the journal's
// backlog. It has no clock. The journal's writer reports to it, and any goroutine may call Target and
// Step. A nil Backlog has the fixed target MaxBacklog.
type Backlog struct {
	delay  time.Duration
	target atomic.Int64

	neighbours neighbours

	latencies  [8]time.Duration // of the latest small writes, newest first; 0 until measured
	sinceSmall int              // commits
	otherBytes int64            // of the current commit, outside the journal
}

// NewBacklog returns a Backlog that takes about delay to commit, or nil unless delay is positive.
func NewBacklog(delay time.Duration) *Backlog {
	if delay <= 0 {
		return nil
	}
	b := &Backlog{delay: delay}
	b.target.Store(2 * MinBacklog)
	return b
}

// Target returns the uncommitted bytes above which bulk writers wait. See also BulkTarget.
func (b *Backlog) Target() int64 {
	if b == nil {
		return MaxBacklog
	}
	return b.target.Load()
}

// Step returns how much a background writer may write before it waits for the disk. It leaves half
// of the target to publishers.
func (b *Backlog) Step() int64 { return b.Target() / 2 }

// NeedsProbe reports whether the next commit should sync its first ProbeBytes separately. Large
// commits alone cannot tell a low rate, which needs a small backlog, from a high latency, which needs
// a large one.
func (b *Backlog) NeedsProbe() bool {
	if b.Target() == MaxBacklog { // a probe is expensive if the latency is what keeps the target there
		return b != nil && b.sinceSmall >= 8*probeInterval
	}
	if b.latencies[0] > 3*b.latency() { // it may have risen, which would throttle too much
		return b.sinceSmall >= probeInterval/8
	}
	return b.sinceSmall >= probeInterval
}

func (b *Backlog) latency() time.Duration { return slices.Min(b.latencies[:]) }

// Synced records the time of one write to the journal, including its fsync.
func (b *Backlog) Synced(bytes int64, took time.Duration) {
	if b == nil {
		return
	}
	if bytes > smallCommit {
		b.sinceSmall++
		return
	}
	b.sinceSmall = 0
	copy(b.latencies[1:], b.latencies[:])
	for i, latency := range b.latencies {
		if i == 0 || latency == 0 {
			b.latencies[i] = took
		}
	}
}

// Include adds bytes to the current commit that the backlog counts apart from the journal's.
func (b *Backlog) Include(bytes int64) {
	if b != nil {
		b.otherBytes += bytes
	}
}

// Committed records the time of a whole commit, with all its files.
func (b *Backlog) Committed(bytes int64, took time.Duration) {
	if b == nil {
		return
	}
	bytes += b.otherBytes
	b.otherBytes = 0
	if bytes <= smallCommit {
		return
	}
	target := b.Target()
	latency := min(took, b.latency())
	allowed := max(b.delay, latencyFactor*latency)
	if latency > farLatency {
		allowed *= 2
	}
	// One commit proves little: a volume permits short bursts, and a commit can stall.
	fits := int64(min(float64(bytes)*float64(allowed)/float64(max(took, 1)), float64(2*target)))
	// A commit that is small for the target understates the rate, so it counts less.
	weight := min(1, 2*float64(bytes)/float64(target)) / smoothing
	target += int64(weight * float64(fits-target))
	b.target.Store(min(max(target, MinBacklog), MaxBacklog))
}
