package readahead

import "slices"

const (
	// A cloud volume completes a step in about 2 ms, which is what a commit may have to wait.
	stepBytes   = 256 << 10
	stepExtents = 8
	// When maxSteps windows read at once, smaller steps keep the disk busy too.
	crowdedBytes   = blockBytes
	crowdedExtents = 2
	// maxGap is the distance up to which reading the bytes between two messages costs less than a
	// second request.
	maxGap = 16 << 10
)

// extent is a range of positions in one segment.
type extent struct{ from, to uint64 }

// step is a group of messages that are requested from the disk together.
type step struct {
	refs    []Ref
	extents []extent
}

type planner struct {
	window   *Window
	overhead uint64 // estimated size of a record without its body
}

// begin forms a step from the first refs and starts its reads.
func (p planner) begin(refs []Ref) (s step) {
	source := p.window.r.source
	maxBytes, maxExtents := uint64(stepBytes), stepExtents
	if p.window.r.crowded() {
		maxBytes, maxExtents = crowdedBytes, crowdedExtents
	}
	var bytes uint64
	for n, ref := range refs {
		i := slices.IndexFunc(s.extents, func(x extent) bool {
			return x.from <= ref.Pos && ref.Pos <= x.to+maxGap && source.SameSegment(x.from, ref.Pos)
		})
		if bytes >= maxBytes || i < 0 && len(s.extents) == maxExtents {
			break
		}
		if i < 0 {
			i = len(s.extents)
			s.extents = append(s.extents, p.firstExtent(refs[n:]))
			bytes += s.extents[i].to - s.extents[i].from
		}
		x := &s.extents[i]
		to := max(x.to, ref.Pos+uint64(ref.Size)+p.overhead)
		bytes += to - x.to
		x.to = to
		s.refs = refs[:n+1]
	}
	for _, x := range s.extents {
		source.Prefetch(x.from, int64(x.to-x.from))
	}
	return s
}

// firstExtent returns the block of the first message if other windows need it too. Otherwise it
// returns an empty extent at the message.
func (p planner) firstExtent(refs []Ref) extent {
	r := p.window.r
	pos := refs[0].Pos
	block := pos &^ (blockBytes - 1)
	if r.sharing.visit(refs, &p.window.region) && r.source.SameSegment(block, pos) {
		return extent{block, block + blockBytes}
	}
	return extent{pos, pos}
}
