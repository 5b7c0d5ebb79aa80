package journal

// Free reports only a number of targets and their weight. That does not say how many bytes it
// releases: a record stays live until its last target is freed, and a weight omits part of the
// record. Keeping each record's size would cost memory for every message of a backlog.
//
// A segment therefore has a Tally of the records that were live at some point, from which the
// remaining targets and weight give a lower and an upper bound. The bounds meet if the records have
// one target each and differ only by their weight. Where they are far apart, the owner of the
// messages reads the segment and replaces the tally (Measured).

// Tally sums up message records. The zero value is empty.
type Tally struct {
	targets  int64
	weight   int64 // of all targets
	bytes    int64
	unshared int64 // what bytes would be if each target had its own record
	// The least and the most by which a record with one target would exceed its weight.
	minExtra, maxExtra int64
	// assumed is the part of bytes that stands for targets which a measurement did not find.
	assumed int64
	// partial means that only weight and bytes are known, as in a checkpoint.
	partial bool
}

// Add counts a record of size bytes (see MessageSize), whose targets each have the given weight.
func (t *Tally) Add(targets int, weight, size int64) {
	n := int64(targets)
	single := size - (n-1)*targetBytes
	t.widen(single-weight, single-weight)
	t.targets += n
	t.weight += n * weight
	t.bytes += size
	t.unshared += n * single
}

// Bytes returns the total size of the records.
func (t *Tally) Bytes() int64 { return t.bytes }

func (t *Tally) widen(minExtra, maxExtra int64) {
	if t.targets == 0 {
		t.minExtra, t.maxExtra = minExtra, maxExtra
	}
	t.minExtra = min(t.minExtra, minExtra)
	t.maxExtra = max(t.maxExtra, maxExtra)
}

func (t *Tally) merge(other *Tally) {
	if other.targets == 0 {
		return
	}
	t.widen(other.minExtra, other.maxExtra)
	t.targets += other.targets
	t.weight += other.weight
	t.bytes += other.bytes
	t.unshared += other.unshared
}

func partialTally(weight, bytes int64) Tally {
	return Tally{weight: weight, bytes: bytes, partial: bytes > 0}
}

// remaining returns the size that copies of the records would have with only the given targets, and
// the most by which that can be wrong. It is an upper bound unless the tally is partial.
func (t *Tally) remaining(targets, weight int64) (bytes, uncertain int64) {
	switch {
	case targets <= 0:
		return 0, 0
	case t.partial && weight >= t.weight:
		return t.bytes, 0
	case t.partial:
		return int64(float64(t.bytes) * float64(weight) / float64(t.weight)), t.bytes
	}
	freed, freedWeight := max(t.targets-targets, 0), max(t.weight-weight, 0)
	// Without sharing, the size follows both from the remaining targets and from the freed ones.
	low := max(weight+targets*t.minExtra, t.unshared-freedWeight-freed*t.maxExtra)
	high := min(weight+targets*t.maxExtra, t.unshared-freedWeight-freed*t.minExtra)
	// Sharing saves at most what it saved at first, and a freed target releases at least its entry.
	low = max(low-(t.unshared-t.bytes)-t.assumed, 0)
	high = max(min(high, t.bytes-freed*targetBytes), 0)
	return high, max(high-low, 0)
}

// count adds a message record of size bytes. Journal.mu is held.
func (s *segment) count(targets int, weight, size int64) {
	s.live.Add(int64(targets))
	s.weight.Add(int64(targets) * weight)
	s.tally.Add(targets, weight, size)
}

// liveBytes returns the size of the segment's live messages. Journal.mu is held.
func (s *segment) liveBytes() int64 {
	bytes, _ := s.tally.remaining(s.live.Load(), s.weight.Load())
	return bytes
}

// savedTally returns the two numbers that a checkpoint keeps. A start that finds the same live weight
// takes the bytes as exact, so it need not measure the segment again. Journal.mu is held.
func (s *segment) savedTally() (weight, bytes int64) {
	weight = s.weight.Load()
	bytes, uncertain := s.tally.remaining(s.live.Load(), weight)
	if uncertain <= bytes/tolerance {
		return weight, bytes
	}
	return max(s.tally.weight, weight+1), s.tally.bytes
}

// tolerance is the fraction of a segment's live bytes by which they may be wrong and count as known.
const tolerance = 16

// Known reports whether a measurement would change Live by only a few percent.
func (u SegmentUsage) Known() bool { return u.Uncertain <= u.Live/tolerance }

// Measured takes the live records that the caller has found in a segment, each with only its live
// targets. It returns the segment's usage before and after. Lock is not held.
func (j *Journal) Measured(number uint64, found Tally) (before, after SegmentUsage) {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := j.log.Load().find(number)
	if s == nil {
		return before, after
	}
	before = j.usageOf(s)
	// A search misses the messages that are in transit, and those appended meanwhile.
	missed := Tally{
		targets:  max(s.live.Load()-found.targets, 0),
		weight:   max(s.weight.Load()-found.weight, 0),
		minExtra: s.tally.maxExtra,
		maxExtra: s.tally.maxExtra,
	}
	if missed.targets > 0 {
		missed.unshared = max(missed.weight+missed.targets*missed.maxExtra, 0)
		missed.bytes = min(missed.unshared, s.end-headerBytes-found.bytes)
		found.merge(&missed)
		found.assumed = missed.bytes
	}
	s.tally = found
	return before, j.usageOf(s)
}

// CorrectLiveBytes sets the live bytes of a sealed segment. Lock is not held.
//
// Deprecated: Use Measured, whose result stays accurate as further targets are freed.
func (j *Journal) CorrectLiveBytes(number uint64, bytes int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if s := j.log.Load().find(number); s != nil && bytes > 0 {
		s.tally = partialTally(s.weight.Load(), bytes)
	}
}
