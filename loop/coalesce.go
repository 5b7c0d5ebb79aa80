package loop

import (
	"math"
	"time"

	"github.com/firemq/firemq/internal/urgency"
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
// Coalescing adds latency, so a trial needs one of three reasons:
//   - The loop is busy. The number of its reads decides that, because its busy time in a short sample
//     would include every preemption.
//   - The connection's queues have a backlog, in which its messages wait longer anyway.
//   - The connection sends only acks for which nothing waits. Such an ack trial has a longer interval,
//     and ends with the first other input.
//
// Times are in intervals.
const (
	minReads     = 2   // per interval, for a trial
	minAckReads  = 0.6 // the same for an ack trial; because of maxGap, even a silent connection has 0.5
	minLoopReads = 8   // the same for all connections of the loop together
	maxGap       = 2   // of a silence, in the time that rates are based on
	sampleTime   = 16  // before a trial
	probeReads   = 3   // after which reads must have grown
	reviewTime   = 32  // between comparisons of the rate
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

// ackInterval returns the interval of an ack trial.
func ackInterval(interval time.Duration) time.Duration { return max(interval, 2*time.Millisecond) }

// ReportUrgency describes the input of the current turn. It returns the time for which that input may
// have waited because earlier reports have allowed it. Only the reader may call it.
func (c *Conn) ReportUrgency(level urgency.Level) (delay time.Duration) {
	c.urgency.Raise(level)
	if interval := c.srv.opt.Coalescing; c.ackTrial && ackInterval(interval) > interval {
		return ackInterval(interval)
	}
	return 0
}

// observedRead is one read of a connection.
type observedRead struct {
	bytes    int
	released uint32 // bytes of output that were staged during it
	urgency  urgency.Level
}

// readPattern decides whether the reads of one connection are coalesced. The reader owns it.
type readPattern struct {
	last time.Duration // of the previous read; in the future during a backoff
	readSample
	backoff   int32
	loopReads uint32 // the loop's count at the previous read
	trial     *trial // nil while the connection is read at once
}

type readSample struct {
	active                time.Duration // without the long silences, which make the rate of bursts meaningless
	reads, bytes          uint32
	released              uint32 // bytes of output that were staged during the reads
	allReads              uint32 // of the loop, in the active time
	spareAcks, backlogged uint32 // reads with that urgency
}

func (s readSample) onlySpareAcks() bool    { return s.spareAcks == s.reads }
func (s readSample) mostlyBacklogged() bool { return 2*s.backlogged >= s.reads }

func (s readSample) rate() float64 { return float64(s.bytes) / float64(s.active) }
func (s readSample) size() float64 { return float64(s.bytes) / float64(s.reads) }

// releasesMuch reports whether writes of a given size have released maxReleased each.
func (s readSample) releasesMuch(writeSize float64) bool {
	return float64(s.released)*writeSize >= maxReleased*float64(s.bytes)
}

type trial struct {
	reason  trialReason
	before  readSample
	reviews int // passed
}

type trialReason uint8

const (
	busyLoop trialReason = iota
	backloggedQueues
	spareAcks
)

func (p *readPattern) inAckTrial() bool { return p.trial != nil && p.trial.reason == spareAcks }

// period returns the time between two coalesced reads.
func (p *readPattern) period(interval time.Duration) time.Duration {
	if p.inAckTrial() {
		return ackInterval(interval)
	}
	return interval
}

// weight returns the number of reads that n bytes would have taken without coalescing. A loop must
// not count as idle because its connections are coalesced.
func (p *readPattern) weight(n int) uint32 {
	if p.trial == nil {
		return 1
	}
	return uint32(max(1, math.Round(float64(n)/p.trial.before.size())))
}

// observe records a read, and reports whether the next one should be coalesced.
// loopReads is the total weight of the loop's reads, and can wrap.
func (p *readPattern) observe(r observedRead, loopReads uint32, now, interval time.Duration) bool {
	// The limit covers a silence, and a move from a loop with another count.
	sincePrevious := min(loopReads-p.loopReads, maxGap*minLoopReads)
	p.loopReads = loopReads
	if now < p.last {
		return false
	}
	longest := maxGap * interval
	if p.trial != nil {
		longest += p.period(interval) // a silence may be that much longer because a response was late
	}
	p.active += min(now-p.last, longest)
	p.last = now
	p.reads++
	p.allReads += sincePrevious
	p.bytes += uint32(r.bytes)
	p.released += min(r.released, math.MaxUint32-p.released)
	switch r.urgency {
	case urgency.SpareAcks:
		p.spareAcks++
	case urgency.Backlogged:
		p.backlogged++
	}
	switch {
	case p.trial == nil:
		p.considerTrial(interval)
	case p.inAckTrial():
		p.reviewAckTrial(interval)
	default:
		p.reviewTrial(interval)
	}
	return p.trial != nil
}

func (p *readPattern) considerTrial(interval time.Duration) {
	if p.active < sampleTime*interval {
		return
	}
	intervals := float64(p.active) / float64(interval)
	frequent := float64(p.reads) >= minReads*intervals
	frequentAcks := float64(p.reads) >= minAckReads*intervals && time.Duration(p.reads)*ackInterval(interval) >= minReads*p.active
	switch {
	case float64(p.bytes) >= coalescedBytes*intervals || p.releasesMuch(p.size()):
		// Its reads are large enough already.
	case frequent && float64(p.allReads) >= minLoopReads*intervals:
		p.trial = &trial{reason: busyLoop, before: p.readSample}
	case frequent && p.mostlyBacklogged():
		p.trial = &trial{reason: backloggedQueues, before: p.readSample}
	case p.onlySpareAcks() && frequentAcks:
		p.trial = &trial{reason: spareAcks, before: p.readSample}
	}
	p.readSample = readSample{}
}

// reviewAckTrial compares no rates, because the broker reports directly if anything has waited.
func (p *readPattern) reviewAckTrial(interval time.Duration) {
	switch {
	case !p.onlySpareAcks():
		p.backOff(interval)
	case p.active < maxTrialTime*interval:
		return
	default:
		p.backoff = 0
	}
	p.trial, p.readSample = nil, readSample{}
}

// backOff postpones the next sample, so that a client that waits for responses pays only for rare trials.
func (p *readPattern) backOff(interval time.Duration) {
	p.last += time.Duration(p.backoff) * interval
	p.backoff = min(max(4*p.backoff, reviewTime), maxBackoff)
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
		p.backOff(interval)
	case review && t.reason == backloggedQueues && !p.mostlyBacklogged():
		// The backlog has drained.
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
