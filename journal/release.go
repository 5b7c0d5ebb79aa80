package journal

import "slices"

// A segment without live messages can still settle messages of earlier segments. It is therefore
// freed only if it is the oldest, or after the caller has summarized the earlier ones:
//
//	take End and Segments
//	append state records that say which messages of those segments are gone, and the state of the others
//	Sync, then Summarized

// Segments returns the numbers of all segments, including a copy segment in progress.
func (j *Journal) Segments() SegmentSet {
	return j.log.Load().numbers(func(*segment) bool { return true })
}

// SegmentOf returns the number of a position's segment, or 0 if the journal does not have it.
func (j *Journal) SegmentOf(pos Position) uint64 {
	if s := j.log.Load().find(pos >> j.shift); s != nil {
		return s.number
	}
	return 0
}

// Summarized says that committed records have replaced the settle and state records before pos. The
// journal then has gaps, which need data format 9.
func (j *Journal) Summarized(pos Position) {
	j.summarized.Store(pos)
	j.kickKeeper()
}

// empty reports whether a segment has no live message and will get none. Journal.mu is held.
func (s *segment) empty() bool { return s.sealed && s.live.Load() <= 0 }

// isUnused reports whether only its settle and state records can keep a segment. mu is held.
func (j *Journal) isUnused(s *segment) bool {
	topology := s.topology.Load()
	return s.empty() && (topology == 0 || topology < j.floor.Load()) && j.forgettable(s) && !j.hasNeededStreams(s)
}

// hasCheckpoint reports whether a start would replay all earlier segments if s were gone.
func (j *Journal) hasCheckpoint(s *segment) bool {
	pos := j.checkpointAt.Load()
	return s.base < pos && pos <= s.base+uint64(s.end)
}

func (j *Journal) isSummarized(s *segment) bool { return s.base+uint64(s.end) <= j.summarized.Load() }

// eachStranded calls f for the unused segments that follow one in use, and that may be freed out of
// order once they are summarized. mu is held.
func (j *Journal) eachStranded(f func(*segment)) {
	blocked := false
	j.log.Load().each(func(s *segment) {
		switch {
		case !j.isUnused(s):
			blocked = true
		case blocked && !s.unlisted && !j.hasCheckpoint(s):
			f(s)
		}
	})
}

// AwaitingSummary returns the disk space that a call of Summarized would free. Lock is not held.
func (j *Journal) AwaitingSummary() (bytes int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.eachStranded(func(s *segment) {
		if !j.isSummarized(s) {
			bytes += s.disk()
		}
	})
	return bytes
}

// unlist takes the segments that can be freed out of order off the manifest.
func (j *Journal) unlist() {
	j.mu.Lock()
	var segments []*segment
	j.eachStranded(func(s *segment) {
		if j.isSummarized(s) {
			s.unlisted = true
			segments = append(segments, s)
		}
	})
	if len(segments) == 0 {
		j.mu.Unlock()
		return
	}
	pos := j.appendManifest()
	for _, s := range segments {
		s.unlistedAt = pos
	}
	j.Unlock()
}

// nextOldest returns the segment with which the extent begins after the oldest, which is sealed. mu is
// held.
func (j *Journal) nextOldest() *segment {
	later := j.log.Load().entries[1:]
	return later[slices.IndexFunc(later, func(e tableEntry) bool { return !e.s.unlisted })].s
}

// freeable returns a segment that nothing needs any more, or nil. Whatever settled its last target
// must be committed first, or a crash could lose both copies of a dead-lettered message.
func (j *Journal) freeable() *segment {
	if j.dead.Load() {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	entries := j.log.Load().entries
	for _, e := range entries {
		if e.s.barrier == 0 && e.s.empty() {
			e.s.barrier = j.total + 1 // 0 stands for none
		}
	}
	for i, e := range entries {
		s := e.s
		if s.barrier == 0 || !j.isUnused(s) || i > 0 && !s.unlisted || j.pinned.Has(s.name) {
			continue
		}
		if i == 0 && j.nextOldest().incomplete { // the extent must begin with a file
			continue
		}
		committed := func() bool { return j.safe.Load() >= s.barrier-1 && (i == 0 || s.unlistedAt < j.committed.Load()) }
		if !committed() {
			j.wanting.Store(true) // the writer kicks the keeper after its next commit
		}
		if committed() {
			return s
		}
	}
	return nil
}

// SegmentUsage describes a segment for compaction. Sizes are in bytes, and only Header has the header.
type SegmentUsage struct {
	Number  uint64
	Header  int64
	Disk    int64 // space for records that its file takes
	Records int64
	Live    int64 // what copies of its live messages would take; 0 only without any
	Sealed  bool  // and committed
	Copy    bool  // it is a copy segment

	Uncertain int64 // the most by which Live can be wrong; see Journal.Measured
}

// Usage appends the usage of each segment to dst, oldest first. Lock is not held.
func (j *Journal) Usage(dst []SegmentUsage) []SegmentUsage {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.log.Load().each(func(s *segment) {
		if !s.incomplete {
			dst = append(dst, j.usageOf(s))
		}
	})
	return dst
}

// usageOf describes one segment. mu is held.
func (j *Journal) usageOf(s *segment) SegmentUsage {
	targets := s.live.Load()
	live, uncertain := s.tally.remaining(targets, s.weight.Load())
	return SegmentUsage{
		Number:    s.number,
		Header:    headerBytes,
		Disk:      s.disk() - headerBytes,
		Records:   s.end - headerBytes,
		Live:      max(live, min(targets, 1)),
		Sealed:    s.sealed && s.base+uint64(s.end) <= j.committed.Load(),
		Copy:      s.isCopy(),
		Uncertain: uncertain,
	}
}

// SegmentBytes returns the size of a segment.
func (j *Journal) SegmentBytes() int64 { return j.segSize }

// CanMove reports whether Move may append that many bytes. On a full disk they must leave space for
// settlements in the files that the journal already has. Lock is not held.
func (j *Journal) CanMove(bytes int64) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	space := j.limit - j.cur.end
	if j.hasReserve.Load() {
		space += j.segSize
	}
	return !j.low.Load() || bytes <= max(j.segSize/4, space-j.segSize/4)
}
