package readahead

import "slices"

const (
	// A cloud volume completes a step in about 2 ms, which is what a commit may have to wait.
	stepBytes   = 256 << 10
	stepExtents = 8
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
	source   Source
	overhead uint64 // estimated size of a record without its body
}

// begin forms a step from the first refs and starts its reads.
func (p planner) begin(refs []Ref) (s step) {
	var bytes uint64
	for n, ref := range refs {
		i := slices.IndexFunc(s.extents, func(x extent) bool {
			return x.from <= ref.Pos && ref.Pos <= x.to+maxGap && p.source.SameSegment(x.from, ref.Pos)
		})
		if bytes >= stepBytes || i < 0 && len(s.extents) == stepExtents {
			break
		}
		if i < 0 {
			i = len(s.extents)
			s.extents = append(s.extents, extent{ref.Pos, ref.Pos})
		}
		x := &s.extents[i]
		to := max(x.to, ref.Pos+uint64(ref.Size)+p.overhead)
		bytes += to - x.to
		x.to = to
		s.refs = refs[:n+1]
	}
	for _, x := range s.extents {
		p.source.Prefetch(x.from, int64(x.to-x.from))
	}
	return s
}
