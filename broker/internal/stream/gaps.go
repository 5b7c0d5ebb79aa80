package stream

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/internal/uvarint"
)

// A restore or a cluster's recovery rewinds a directory: it loses the newest messages, whose offsets
// clients still hold. Each stream therefore leaves a gap, and continues above every offset that the lost
// history can have used. Only the clock bounds these, because the same backup may have been restored before.
//
// A gap is a tracked value, so it outlasts the segments around it. A reader within it has missed nothing
// that retention has removed.

const (
	gapEpoch     = 1735689600e3 // 2025-01-01 in Unix ms
	offsetsPerMs = 4000         // above the average rate of any stream, and enough until 2094
	// maxGapEnd leaves room below 2^53, up to which JavaScript has exact integers.
	maxGapEnd = 1<<53 - 1<<48
	// blindGap is the size of a gap for which the clock gives no bound.
	blindGap = 1 << 36
)

// Gaps is an immutable list of the ranges of offsets that rewinds have left unused, newest first. nil is
// the empty list.
type Gaps struct {
	First, End uint64
	Earlier    *Gaps

	rewoundAt int64 // Unix ms

	// Of a gap that this process has left.
	field []byte
	at    int64 // address
}

// Count returns the number of offsets from one to before another that are in no gap.
func (g *Gaps) Count(from, to uint64) uint64 {
	n := to - min(from, to)
	for ; n > 0 && g != nil && g.End > from; g = g.Earlier {
		if g.First < to {
			n -= min(g.End, to) - max(g.First, from)
		}
	}
	return n
}

// Skip returns the first offset at or after the given one that is in no gap.
func (g *Gaps) Skip(offset uint64) uint64 {
	if g == nil || offset >= g.End {
		return offset
	}
	offset = g.Earlier.Skip(offset)
	if offset >= g.First {
		return g.End
	}
	return offset
}

// Back returns the highest offset whose Count up to end is n. Count(0, end) must be at least n.
func (g *Gaps) Back(end, n uint64) uint64 {
	for ; g != nil; g = g.Earlier {
		after := end - min(g.End, end)
		if n <= after {
			break
		}
		n -= after
		end = min(end, g.First)
	}
	return end - n
}

// Last returns the last offset before end that is in no gap, or -1.
func (g *Gaps) Last(end uint64) int64 {
	if g.Count(0, end) == 0 {
		return -1
	}
	return int64(g.Back(end, 1))
}

// Gaps takes no lock, because they are final before the stream has clients.
func (l *Log) Gaps() *Gaps { return l.gaps }

// gapEnd returns the offset at which streams continue after a rewind at a time.
func gapEnd(rewoundAt int64) uint64 {
	elapsed := min(max(rewoundAt-gapEpoch, 0), maxGapEnd/offsetsPerMs)
	return max(uint64(elapsed)*offsetsPerMs, blindGap)
}

// LeaveGaps gives each stream its gap for a rewind at the given Unix ms, unless it has it. That includes
// the streams that are created later, because the lost history may have had them. It follows Repair, and
// precedes the first commit.
//
// Readers see a gap before the journal has it, which a full disk could delay. That is safe, because a
// start after a crash computes the same gap.
func (s *Set) LeaveGaps(rewoundAt int64) {
	s.rewoundAt = rewoundAt
	end := gapEnd(rewoundAt)
	var changed, blind int
	for _, l := range s.Logs() {
		l.mu.Lock()
		if !l.closed && (l.gaps == nil || l.gaps.rewoundAt != rewoundAt) {
			l.leaveGap(rewoundAt)
			l.markDirty()
			l.commit(l.appended)
			changed++
			if l.gaps.End != end {
				blind++
			}
		}
		l.mu.Unlock()
	}
	if changed > 0 {
		s.o.Log.Info("streams skip the offsets that may have been used before the restore or recovery", "streams", changed, "next_offset", end)
	}
	if blind > 0 {
		s.o.Log.Warn("stream offsets are ahead of the time of the restore or recovery, so consumers may skip new messages; "+
			"check the clock, and reset the consumers' offsets", "streams", blind)
	}
}

// leaveGap creates no file for a stream that has none. l.mu is held, or the stream is not shared yet.
func (l *Log) leaveGap(rewoundAt int64) {
	g := &Gaps{First: l.appended.next, End: gapEnd(rewoundAt), Earlier: l.gaps, rewoundAt: rewoundAt, at: l.appended.at}
	if g.End <= g.First {
		g.End = g.First + blindGap
	}
	l.gaps = g
	name := uvarint.Append(nil, g.First, uint64(rewoundAt))
	l.tracked[Key{gap, string(name)}] = g.End
	g.field = appendField(nil, gap, name, g.End)
	if len(l.segments) == 0 {
		l.appended.next = g.End
		return
	}
	l.startSegment(g.End - g.First)
}

// appendNewGap repeats a gap in each journal record until a file has it. The loss of one record would
// otherwise turn its offsets into messages. l.mu is held.
func (l *Log) appendNewGap(fields []byte) []byte {
	if l.gaps == nil || l.recorded > l.gaps.at {
		return fields
	}
	return append(fields, l.gaps.field...)
}

// loadGaps decodes the recovered gaps. It also restores the skipped offsets of segments, which are lost
// with the journal's records.
func (l *Log) loadGaps() {
	var all []*Gaps
	for key, end := range l.tracked {
		if key.Tag == gap {
			in := uvarint.Reader{Rest: []byte(key.Name)}
			all = append(all, &Gaps{First: in.Next(), End: end, rewoundAt: int64(in.Next())})
		}
	}
	slices.SortFunc(all, func(a, b *Gaps) int { return cmp.Compare(a.End, b.End) })
	l.gaps = nil
	for _, g := range all {
		g.Earlier = l.gaps
		l.gaps = g
	}
	for i := 1; l.gaps != nil && i < len(l.segments); i++ {
		s, from := &l.segments[i], l.segments[i-1].first
		if unused := s.first - from - l.gaps.Count(from, s.first); s.skipped < unused {
			s.skipped += unused
			l.skipped += unused
		}
	}
}
