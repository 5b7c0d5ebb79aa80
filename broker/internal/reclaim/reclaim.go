// Package reclaim decides which journal segments compaction measures, truncates and copies. It does
// no I/O and has no clock.
//
// A segment without live messages needs no copy, and a mostly live one stays where it is. The others
// are copied, sparsest first, when their waste exceeds an allowance that shrinks with the free space.
//
// Invariants:
//   - Live bytes that the journal does not know are measured, so no estimate can hide waste.
//   - A copy that serves to free space must free more than it writes, by the measurement that precedes
//     it. The other copies happen once per segment. Compaction therefore ends when clients stop.
package reclaim

import (
	"cmp"
	"maps"
	"slices"

	"github.com/firemq/firemq/journal"
)

const (
	// idleTicks is how long a segment must stay unchanged to count as part of an idle backlog.
	idleTicks = 15
	// sparseGroup is the number of nearly empty segments that are copied within the allowance. They are
	// probably still in the page cache then.
	sparseGroup = 8
	// smallGroup is the number of small files that are merged. Copying only one saves no header.
	smallGroup = 12
	// maxPlan limits the segments of a plan, none of which is freed before all are copied.
	maxPlan = 32
	// minGainShare is the smallest fraction of a segment that is worth a copy.
	minGainShare = 32
	// minTrimShare is the smallest fraction of a segment that is worth a truncation.
	minTrimShare = 256
	// quickAttempts is how often a segment is copied without a delay. An attempt misses the messages
	// that are between a channel and their queue at that moment.
	quickAttempts = 3
	maxBackoff    = 8 // as a power of two, in ticks
)

// Conditions are the circumstances of a decision.
type Conditions struct {
	SegmentBytes int64
	Free         int64  // bytes until publishers are blocked; can be negative
	Quiet        bool   // the disk has spare bandwidth
	Idle         bool   // nothing was appended during the last tick
	SummaryBytes int64  // size of the summary that lets the journal free a copied segment
	EraseUpTo    uint64 // segments up to this number have copies of removed stream messages
}

// Tight reports whether the disk lacks the space for a copy segment. The copies then join the commits.
func (c Conditions) Tight() bool { return c.Free < 3*c.SegmentBytes }

// Plan lists segments whose live messages about fit into one, in ascending order.
type Plan struct {
	Segments []uint64
	Urgent   bool // the copying must not yield to commits
	Reclaims bool // the purpose is to free space, so each segment must pass Policy.Confirms

	surplus int64 // bytes by which the waste of all candidates exceeds the summary, on a tight disk
}

// backoff makes an operation rare that does not achieve its purpose.
type backoff struct{ attempts, retryAt int }

func (b *backoff) attempt(ticks int) {
	b.attempts++
	if b.attempts >= quickAttempts {
		b.retryAt = ticks + 1<<min(b.attempts-quickAttempts, maxBackoff)
	}
}

// history is what the policy remembers of a segment with live messages.
type history struct {
	live                        int64
	seenAt, changedAt           int // ticks
	copies, measurements, trims backoff
	surveyed, scattered         bool
	sealed                      bool // at the last tick

	// The last measurement. Before the first, measuredAt is when the policy first saw the segment.
	measuredAt               int
	measuredLive, stateBytes int64
}

// Policy belongs to one goroutine. Its zero value is ready for use.
type Policy struct {
	ticks       int
	segments    map[uint64]*history
	measureDebt int64 // bytes of the budget for measurements that are spent
}

func (p *Policy) history(number uint64) *history {
	h := p.segments[number]
	if h == nil {
		if p.segments == nil {
			p.segments = map[uint64]*history{}
		}
		h = &history{changedAt: p.ticks, measuredAt: p.ticks}
		p.segments[number] = h
	}
	return h
}

// unchanged returns for how many ticks a segment has had the same live messages.
func (p *Policy) unchanged(u journal.SegmentUsage) int {
	if h := p.history(u.Number); h.live == u.Live && h.sealed == u.Sealed {
		return p.ticks - h.changedAt
	}
	return 0
}

// Tick records the usage once per second.
func (p *Policy) Tick(usage []journal.SegmentUsage, c Conditions) {
	p.ticks++
	p.measureDebt = max(p.measureDebt-c.SegmentBytes/measureTicks, 0)
	for _, u := range usage {
		if u.Live == 0 {
			continue
		}
		h := p.history(u.Number)
		h.seenAt = p.ticks
		if h.live != u.Live || h.sealed != u.Sealed {
			h.live, h.sealed, h.changedAt = u.Live, u.Sealed, p.ticks
		}
	}
	maps.DeleteFunc(p.segments, func(_ uint64, h *history) bool { return h.seenAt != p.ticks })
}

// Attempted notes a copy of a segment. If messages remain in it, such as a corrupt one, further
// attempts become rare, so that other segments get their turn.
func (p *Policy) Attempted(number uint64) { p.history(number).copies.attempt(p.ticks) }

// NeedsSurvey reports whether an idle segment may be scattered.
func (p *Policy) NeedsSurvey(usage []journal.SegmentUsage) bool {
	return slices.ContainsFunc(usage, func(u journal.SegmentUsage) bool {
		h := p.segments[u.Number]
		return h != nil && h.sealed && !u.Copy && !h.surveyed && p.ticks-h.changedAt >= idleTicks
	})
}

// Surveyed takes the number of extra disk requests that draining each queue needs in each segment.
func (p *Policy) Surveyed(seeks map[uint64]int) {
	// Below minRun bytes per request, a cloud volume is limited by its requests.
	const minSeeks, minRun = 64, 32 << 10
	for number, h := range p.segments {
		h.surveyed = h.sealed
		h.scattered = seeks[number] >= minSeeks && int64(seeks[number])*minRun > h.live
	}
}

// candidate is a sealed segment with live messages.
type candidate struct {
	journal.SegmentUsage
	gains     bool // see Policy.Gains
	unchanged int  // ticks
	scattered bool
}

// totals are the bytes of all segments.
type totals struct {
	live    int64
	waste   int64 // of segments that have live messages or still grow
	unfreed int64 // of sealed segments without live messages
}

func total(usage []journal.SegmentUsage) (sum totals) {
	for _, u := range usage {
		sum.live += u.Live
		switch {
		case !u.Sealed:
			sum.waste += u.Header + u.Records - u.Live
		case u.Live > 0:
			sum.waste += u.Header + u.Disk - u.Live
		default:
			sum.unfreed += u.Disk
		}
	}
	return sum
}

// excess returns the waste above the allowance, which is the lower of the live bytes and half of the
// free space. short reports that the free space is the limit.
func (sum totals) excess(c Conditions) (bytes int64, short bool) {
	// Compaction starts early, because the journal keeps growing while messages are copied.
	allowance := sum.live - min(sum.live/2, 4*c.SegmentBytes) + c.SegmentBytes
	return sum.waste - min(allowance, max(c.Free/2, 0)), c.Free/2 < allowance
}

// Gains reports whether a copy of a segment frees clearly more than it writes.
func (p *Policy) Gains(u journal.SegmentUsage, c Conditions) bool {
	freed, written := u.Disk, u.Live
	if h := p.history(u.Number); h.measuredLive > 0 {
		written += h.stateBytes * min(u.Live, h.measuredLive) / h.measuredLive
	}
	if c.Tight() {
		// The copies share their segment with the summary, and may leave its end unused again.
		freed = u.Records
		written += min(c.SummaryBytes, u.Records/2) // a larger one serves several segments
	}
	return freed-written >= freed/minGainShare
}

// Confirms reports whether a segment of a plan is still worth a copy after its measurement, which
// first reveals the states that the copy writes again.
func (p *Policy) Confirms(plan Plan, u journal.SegmentUsage, c Conditions) bool {
	if !plan.Reclaims {
		return true
	}
	return p.Gains(u, c) && (!c.Tight() || p.history(u.Number).stateBytes < plan.surplus)
}

// Trims returns the segments whose unused end should be truncated now. That is much cheaper than a
// copy, but the journal cannot reuse a short file, so it waits for a reason.
func (p *Policy) Trims(usage []journal.SegmentUsage, c Conditions) (numbers []uint64) {
	excess, _ := total(usage).excess(c)
	for _, u := range usage {
		unused := u.Disk - u.Records
		if !u.Sealed || u.Live == 0 || unused < c.SegmentBytes/minTrimShare {
			continue
		}
		idle := p.unchanged(u) >= idleTicks && unused >= c.SegmentBytes/minGainShare
		if h := p.history(u.Number); (excess > 0 || idle) && h.trims.retryAt <= p.ticks {
			h.trims.attempt(p.ticks)
			numbers = append(numbers, u.Number)
		}
	}
	return numbers
}

// candidates returns them sparsest first.
func (p *Policy) candidates(usage []journal.SegmentUsage, c Conditions) (list []candidate) {
	for _, u := range usage {
		if !u.Sealed || u.Live == 0 {
			continue
		}
		if h := p.history(u.Number); h.copies.retryAt <= p.ticks {
			list = append(list, candidate{u, p.Gains(u, c), p.unchanged(u), h.scattered})
		}
	}
	slices.SortStableFunc(list, func(a, b candidate) int {
		return cmp.Compare(float64(a.Live)/float64(a.Disk), float64(b.Live)/float64(b.Disk))
	})
	return list
}

// Choose returns the segments to copy next, which may be none.
func (p *Policy) Choose(usage []journal.SegmentUsage, c Conditions) Plan {
	list, sum := p.candidates(usage, c), total(usage)
	// While a backup or an error keeps empty segments, copies only take more space.
	kept := sum.unfreed > 2*c.SegmentBytes
	if kept && c.Tight() {
		return Plan{}
	}
	plan := reduceWaste(list, sum, c)
	if len(plan.Segments) > 0 || kept || c.Tight() {
		return plan
	}
	for _, rule := range []struct {
		least int
		match func(candidate) bool
	}{
		{sparseGroup, func(x candidate) bool { return x.unchanged > 0 && x.Live <= x.Disk/8 }},
		{smallGroup, func(x candidate) bool { return x.unchanged >= idleTicks && x.Disk < c.SegmentBytes/8 }},
		{1, func(x candidate) bool {
			return x.unchanged >= idleTicks && !x.Copy && (x.scattered && c.Quiet || x.Number <= c.EraseUpTo)
		}},
	} {
		if matching := filter(list, rule.match); len(matching) >= rule.least {
			return Plan{Segments: fill(matching, c)}
		}
	}
	return Plan{}
}

// reduceWaste keeps the waste within the allowance.
func reduceWaste(list []candidate, sum totals, c Conditions) Plan {
	excess, short := sum.excess(c)
	if excess <= 0 {
		return Plan{}
	}
	urgent := excess > c.SegmentBytes || c.Tight()
	worthwhile := filter(list, func(x candidate) bool {
		switch {
		case !x.gains:
			return false
		case x.unchanged == 0: // its consumers may be about to empty it
			return excess > c.SegmentBytes && x.Live <= x.Disk/2
		}
		return short || x.Live <= x.Disk-x.Disk/4
	})
	// On a tight disk, the waste may be just the last summary, and a copy would lead to the same layout.
	// That includes the unused end, which the next summary did not fit into. Trims frees it.
	surplus := -(c.SummaryBytes + c.SummaryBytes/8)
	for _, x := range worthwhile {
		surplus += x.Records - x.Live
	}
	if c.Tight() && surplus <= 0 {
		return Plan{}
	}
	// A dense segment is expensive, so it is not copied just to fill the plan.
	for i, x := range worthwhile {
		if excess <= 0 && x.Live > x.Disk/4 {
			worthwhile = worthwhile[:i]
			break
		}
		excess -= x.Disk - x.Live
	}
	return Plan{Segments: fill(worthwhile, c), Urgent: urgent, Reclaims: true, surplus: surplus}
}

func filter(list []candidate, match func(candidate) bool) (matching []candidate) {
	for _, x := range list {
		if match(x) {
			matching = append(matching, x)
		}
	}
	return matching
}

// fill returns the numbers of the first candidates. On a tight disk, each is freed before the next.
func fill(list []candidate, c Conditions) (numbers []uint64) {
	var live int64
	for i, x := range list {
		live += x.Live
		if i > 0 && (live > c.SegmentBytes || c.Tight()) || i == maxPlan {
			break
		}
		numbers = append(numbers, x.Number)
	}
	slices.Sort(numbers)
	return numbers
}
