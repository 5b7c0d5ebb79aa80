package reclaim

import "github.com/firemq/firemq/journal"

// Measuring a segment means reading it. Beside clients, a budget limits those reads. It grows slowly
// with time, and quickly with the waste that measurements find.
const (
	measureBurst  = 4  // segments that the budget can hold
	measureTicks  = 16 // that earn the budget for one segment
	measureReward = 8  // bytes of budget per byte of waste found
)

// NextMeasurement returns a segment whose live bytes should be measured now.
func (p *Policy) NextMeasurement(usage []journal.SegmentUsage, c Conditions) (number uint64, ok bool) {
	if c.Idle || c.Tight() {
		p.measureDebt = 0
	}
	if p.measureDebt >= measureBurst*c.SegmentBytes {
		return 0, false
	}
	var uncertain int64
	for _, u := range usage {
		uncertain += u.Uncertain
	}
	recent := 0
	for _, u := range usage {
		if u.Known() || !p.measurementDue(u, uncertain, c) {
			continue
		}
		// The segment that changed last is the most likely to be in the page cache.
		if ticks := p.unchanged(u); !ok || ticks <= recent {
			number, recent, ok = u.Number, ticks, true
		}
	}
	return number, ok
}

// measurementDue takes the uncertain bytes of the whole journal.
func (p *Policy) measurementDue(u journal.SegmentUsage, uncertain int64, c Conditions) bool {
	h := p.history(u.Number)
	switch {
	case h.measurements.retryAt > p.ticks:
		return false
	case u.Uncertain < c.SegmentBytes/minGainShare: // matters only to the metrics
		return p.unchanged(u) >= idleTicks && p.measureDebt == 0
	case p.unchanged(u) > 0 || p.ticks-h.measuredAt >= idleTicks:
		return true
	}
	// Consumers may be about to empty the segment, so it waits unless much space is at stake.
	return u.Sealed && h.measuredLive == 0 && uncertain > 2*c.SegmentBytes
}

// Measuring notes the start of a measurement. If it fails or misses messages, further ones become rare.
func (p *Policy) Measuring(number uint64) { p.history(number).measurements.attempt(p.ticks) }

// Measured takes a segment's usage before and after a measurement, and the size of the state records
// that a copy of its messages would repeat.
func (p *Policy) Measured(before, after journal.SegmentUsage, stateBytes int64) {
	h := p.history(after.Number)
	if h.live == before.Live { // a correction is not a change
		h.live = after.Live
	}
	h.measuredAt, h.measuredLive, h.stateBytes = p.ticks, after.Live, stateBytes
	if after.Known() {
		h.measurements = backoff{}
	}
	if !before.Known() {
		found := max(before.Live-after.Live, 0)
		p.measureDebt = max(p.measureDebt+after.Records-measureReward*found, 0)
	}
}
