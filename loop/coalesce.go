package loop

import (
	"math"
	"time"
)

// Read coalescing serves a client that writes each message separately. The event loop then reads
// its socket once per interval, instead of waking up for each write. That is useful only for a client
// that does not wait for the responses, which the broker cannot see in advance. So it measures the
// connection, tries coalescing, and keeps it if reads grow and the client is no slower.
//
// A consumer with a full prefetch window waits for its acks to be read, and its queue grows even if it
// is only slightly slower. Its reads then release the waiting deliveries, so the output that a read
// causes counts too.
//
// Coalescing adds latency, so only a busy loop starts a trial. The number of the loop's reads decides
// that, because its busy time in a short sample would include every preemption.
//
// Times are in intervals.
const (
	minReads     = 2  // per interval, for a trial
	minLoopReads = 8  // the same for all connections of the loop together
	maxGap       = 2  // of a silence, in the time that rates are based on
	sampleTime   = 16 // before a trial
	probeReads   = 3  // after which reads must have grown
	reviewTime   = 32 // between comparisons of the rate
	maxTrialTime = 1024
	maxBackoff   = 4096

	minGrowth = 1.5 // of the bytes per read
	minRate   = 0.9 // relative to the sample
	// minProbeRate applies from the probe on, if the reads release more bytes than they have.
	minProbeRate = 0.5

	// maxReleased is the output per write of the client from which its reads are not worth saving.
	maxReleased = 4 << 10

	// coalescedBytes is the amount of input that wakes the loop before the interval has passed.
	coalescedBytes = 32 << 10
)

// readPattern decides whether the reads of one connection are coalesced. The reader owns it.
type readPattern struct {
	last time.Duration // of the previous read; in the future during a backoff
	readSample
	backoff   int32
	loopReads uint32 // the loop's count at the previous read
	trial     *trial // nil while the connection is read at once
}

type readSample struct {
	active       time.Duration // without the long silences, which make the rate of bursts meaningless
	reads, bytes uint32
	released     uint32 // bytes of output that were staged during the reads
	allReads     uint32 // of the loop, in the active time
}

func (s readSample) rate() float64 { return float64(s.bytes) / float64(s.active) }
func (s readSample) size() float64 { return float64(s.bytes) / float64(s.reads) }

// releasesMuch reports whether writes of a given size have released maxReleased each.
func (s readSample) releasesMuch(writeSize float64) bool {
	return float64(s.released)*writeSize >= maxReleased*float64(s.bytes)
}

type trial struct {
	before  readSample
	reviews int // passed
}

// weight returns the number of reads that n bytes would have taken without coalescing. A loop must
// not count as idle because its connections are coalesced.
func (p *readPattern) weight(n int) uint32 {
	if p.trial == nil {
		return 1
	}
	return uint32(max(1, math.Round(float64(n)/p.trial.before.size())))
}

// observe records a read of n bytes with its output, and reports whether the next one should be
// coalesced. loopReads is the total weight of the loop's reads, and can wrap.
func (p *readPattern) observe(n int, released, loopReads uint32, now, interval time.Duration) bool {
	// The limit covers a silence, and a move from a loop with another count.
	sincePrevious := min(loopReads-p.loopReads, maxGap*minLoopReads)
	p.loopReads = loopReads
	if now < p.last {
		return false
	}
	longest := maxGap * interval
	if p.trial != nil {
		longest += interval // a silence may be that much longer because a response was late
	}
	p.active += min(now-p.last, longest)
	p.last = now
	p.reads++
	p.allReads += sincePrevious
	p.bytes += uint32(n)
	p.released += min(released, math.MaxUint32-p.released)
	if p.trial == nil {
		p.considerTrial(interval)
	} else {
		p.reviewTrial(interval)
	}
	return p.trial != nil
}

func (p *readPattern) considerTrial(interval time.Duration) {
	if p.active < sampleTime*interval {
		return
	}
	intervals := float64(p.active) / float64(interval)
	frequent := float64(p.reads) >= minReads*intervals && float64(p.allReads) >= minLoopReads*intervals
	if frequent && float64(p.bytes) < coalescedBytes*intervals && !p.releasesMuch(p.size()) {
		p.trial = &trial{before: p.readSample}
	}
	p.readSample = readSample{}
}

func (p *readPattern) reviewTrial(interval time.Duration) {
	t := p.trial
	review := p.active >= time.Duration(t.reviews+1)*reviewTime*interval
	if !review && p.reads != probeReads {
		return
	}
	useful := p.size() >= minGrowth*t.before.size() && !p.releasesMuch(t.before.size())
	harmless := p.rate() >= minRate*t.before.rate()
	if !review {
		harmless = p.released <= p.bytes || p.rate() >= minProbeRate*t.before.rate()
	}
	switch {
	case (!useful || !harmless) && t.reviews == 0:
		// A client that waits for responses pays only for rare trials.
		p.last += time.Duration(p.backoff) * interval
		p.backoff = min(max(4*p.backoff, reviewTime), maxBackoff)
	case useful && harmless && p.active < maxTrialTime*interval:
		if review {
			t.reviews++
			p.backoff = 0
		}
		return
	}
	// Even a successful trial ends, because the client may have become faster since the sample.
	p.trial, p.readSample = nil, readSample{}
}
