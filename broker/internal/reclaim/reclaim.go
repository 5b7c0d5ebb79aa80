// Package reclaim decides which journal segments compaction copies. It does no I/O and has no clock.
//
// A segment without live messages needs no copy, and a mostly live one stays where it is. The others
// are copied, sparsest first, when their waste exceeds an allowance that shrinks with the free space.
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
	EraseUpTo    uint64 // segments up to this number have copies of removed stream messages
}

// Tight reports whether the disk lacks the space for a copy segment. The copies then join the commits.
func (c Conditions) Tight() bool { return c.Free < 3*c.SegmentBytes }

// Plan lists segments whose live messages about fit into one, in ascending order.
type Plan struct {
	Segments []uint64
	Urgent   bool // the copying must not yield to commits
}

// history is what the policy remembers of a sealed segment.
type history struct {
	live                int64
	seenAt, changedAt   int // ticks
	attempts, retryAt   int
	surveyed, scattered bool
}

// Policy belongs to one goroutine. Its zero value is ready for use.
type Policy struct {
	ticks    int
	segments map[uint64]*history
}

func (p *Policy) history(number uint64) *history {
	h := p.segments[number]
	if h == nil {
		if p.segments == nil {
			p.segments = map[uint64]*history{}
		}
		h = &history{changedAt: p.ticks}
		p.segments[number] = h
	}
	return h
}

// Tick records the usage once per second.
func (p *Policy) Tick(usage []journal.SegmentUsage) {
	p.ticks++
	for _, u := range usage {
		if !u.Sealed || u.Live == 0 {
			continue
		}
		h := p.history(u.Number)
		h.seenAt = p.ticks
		if h.live != u.Live {
			h.live, h.changedAt = u.Live, p.ticks
		}
	}
	maps.DeleteFunc(p.segments, func(_ uint64, h *history) bool { return h.seenAt != p.ticks })
}

// Attempted notes a copy of a segment. If messages remain in it, such as a corrupt one, further
// attempts become rare, so that other segments get their turn.
func (p *Policy) Attempted(number uint64) {
	h := p.history(number)
	h.attempts++
	if h.attempts >= quickAttempts {
		h.retryAt = p.ticks + 1<<min(h.attempts-quickAttempts, maxBackoff)
	}
}

// NeedsSurvey reports whether an idle segment may be scattered.
func (p *Policy) NeedsSurvey(usage []journal.SegmentUsage) bool {
	return slices.ContainsFunc(usage, func(u journal.SegmentUsage) bool {
		h := p.segments[u.Number]
		return h != nil && !u.Copy && !h.surveyed && p.ticks-h.changedAt >= idleTicks
	})
}

// Surveyed takes the number of extra disk requests that draining each queue needs in each segment.
func (p *Policy) Surveyed(seeks map[uint64]int) {
	// Below minRun bytes per request, a cloud volume is limited by its requests.
	const minSeeks, minRun = 64, 32 << 10
	for number, h := range p.segments {
		h.surveyed = true
		h.scattered = seeks[number] >= minSeeks && int64(seeks[number])*minRun > h.live
	}
}

// candidate is a sealed segment with live messages.
type candidate struct {
	journal.SegmentUsage
	size      int64 // that copying frees
	unchanged int   // ticks
	scattered bool
}

// totals are the bytes of all segments.
type totals struct {
	live    int64
	waste   int64 // of segments that have live messages or still grow
	unfreed int64 // of sealed segments without live messages
}

// candidates returns them sparsest first.
func (p *Policy) candidates(usage []journal.SegmentUsage, c Conditions) (list []candidate, sum totals) {
	for _, u := range usage {
		size := u.Disk
		if !u.Sealed || c.Tight() { // only a copy segment saves the unused end of a file
			size = u.Records
		}
		if u.Sealed && u.Live == 0 {
			sum.unfreed += u.Disk
			continue
		}
		sum.live += u.Live
		sum.waste += u.Header + size - u.Live
		if !u.Sealed {
			continue
		}
		h := p.history(u.Number)
		x := candidate{SegmentUsage: u, size: size, scattered: h.scattered}
		if h.live == u.Live {
			x.unchanged = p.ticks - h.changedAt
		}
		if h.retryAt <= p.ticks {
			list = append(list, x)
		}
	}
	slices.SortStableFunc(list, func(a, b candidate) int {
		return cmp.Compare(float64(a.Live)/float64(a.size), float64(b.Live)/float64(b.size))
	})
	return list, sum
}

// Choose returns the segments to copy next, which may be none.
func (p *Policy) Choose(usage []journal.SegmentUsage, c Conditions) Plan {
	list, sum := p.candidates(usage, c)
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
		{sparseGroup, func(x candidate) bool { return x.unchanged > 0 && x.Live <= x.size/8 }},
		{smallGroup, func(x candidate) bool { return x.unchanged >= idleTicks && x.size < c.SegmentBytes/8 }},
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

// reduceWaste keeps the waste below the live bytes, and below half of the free space.
func reduceWaste(list []candidate, sum totals, c Conditions) Plan {
	// Compaction starts early, because the journal keeps growing while messages are copied.
	allowance := sum.live - min(sum.live/2, 4*c.SegmentBytes) + c.SegmentBytes
	short := c.Free/2 < allowance
	excess := sum.waste - min(allowance, max(c.Free/2, 0))
	if excess <= 0 {
		return Plan{}
	}
	urgent := excess > c.SegmentBytes || c.Tight()
	worthwhile := filter(list, func(x candidate) bool {
		switch {
		case x.unchanged == 0: // its consumers may be about to empty it
			return excess > c.SegmentBytes && x.Live <= x.size/2
		case short:
			return x.Live <= x.size-x.size/32
		}
		return x.Live <= x.size-x.size/4
	})
	// A dense segment is expensive, so it is not copied just to fill the plan.
	for i, x := range worthwhile {
		if excess <= 0 && x.Live > x.size/4 {
			worthwhile = worthwhile[:i]
			break
		}
		excess -= x.size - x.Live
	}
	return Plan{Segments: fill(worthwhile, c), Urgent: urgent}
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
