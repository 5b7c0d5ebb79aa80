package stream

import (
	"iter"
	"maps"
	"math"

	"github.com/firemq/firemq/internal/frames/kafka"
)

// Committed readers see a transaction only from its marker on, so its age counts from there. Its
// records can have much older timestamps, and can be in earlier segments. A marker must not raise the
// record time instead, because searches by time use that.
//
// The time is stored only in the marker's chunk. AppendMarker notes it for the segments in memory.
// After a restart or a compaction, Sweep searches for it when a segment would otherwise expire.

// markerBytesPerSweep bounds the reads of all searches, because deferred writes wait for Sweep. An
// unfinished search continues in the next one, and its segment stays until then.
const markerBytesPerSweep = 16 << 20

// lastMarker is the latest marker that is in a segment, or ends a transaction that spans its end.
type lastMarker struct {
	known  bool   // otherwise the files may have a later one
	time   int64  // Unix ms; 0 for none
	offset uint64 // at most that of the marker, and in the same segment
}

func (m *lastMarker) raise(time int64, offset uint64) {
	m.time = max(m.time, time)
	m.offset = max(m.offset, offset)
}

// noteMarker follows the append of a marker whose transaction began at the offset first. l.mu is
// held, as for the next three methods.
func (l *Log) noteMarker(first uint64) {
	for i := len(l.segments) - 1; i >= 0; i-- {
		l.segments[i].marker.raise(l.chunk.Timestamp, l.chunk.First)
		if l.segments[i].first <= first {
			return
		}
	}
}

// markerKnown is true for a stream that has never had a Kafka batch.
func (l *Log) markerKnown(i int) bool {
	_, hasBatches := l.tracked[recordTimeKey]
	return !hasBatches || l.segments[i].marker.known
}

// markerExpired reports whether the transactions of segment i are beyond an age limit. aged is the
// result of agedSegments, which decides about a time in the future.
func (l *Log) markerExpired(i int, now, limit int64, aged int) bool {
	m := &l.segments[i].marker
	expired := m.time == 0 || now > addTime(m.time, limit) || m.time > now && m.offset < l.segments[aged].first
	return expired && l.markerKnown(i)
}

// awaitingMarkers yields the segments that would expire if their last markers were known. It
// continues after a segment only if the caller has found that marker, and the segment does expire.
func (l *Log) awaitingMarkers(now int64) iter.Seq[int] {
	return func(yield func(int) bool) {
		c := &l.config
		byRetention, byAge := l.agedSegments(now, c.Retention), l.agedSegments(now, c.MaxAge)
		for i := l.liveSegment(); i < len(l.retained()); i++ {
			end, _, _ := l.segmentEnd(i)
			expired, aged := c.Retention > 0 && l.recordsExpired(i, now, byRetention), i < byAge
			if !expired && !aged || end > l.committed.stable() || !l.markerKnown(i) && !yield(i) {
				return
			}
			expired = expired && l.markerExpired(i, now, c.Retention, byRetention)
			aged = aged && l.markerExpired(i, now, c.MaxAge, byAge)
			if !expired && !aged {
				return
			}
		}
	}
}

// markerSearch finds the lastMarker of one segment.
type markerSearch struct {
	target segment
	end    uint64 // the offset after target; the maximum while that is the newest segment
	found  lastMarker

	file segment
	pos  int64 // of the next chunk in file
	// open has the transactions that span end and have not ended yet. It is valid once a state chunk
	// after target has listed them. Until then, every marker counts.
	open   map[int64]uint64
	listed bool
}

func (s *markerSearch) done() bool { return s.listed && len(s.open) == 0 }

// loadMarkers runs the searches that retention waits for. It returns what is left of budget, in bytes.
func (l *Log) loadMarkers(now, budget int64) int64 {
	for budget > 0 {
		file, ended, needed := l.nextMarkerFile(now)
		if !needed {
			break
		}
		s := l.markerSearch
		start := s.pos
		err := s.read(&file, ended, start+budget)
		file.release()
		budget -= max(s.pos-start, readAhead)
		if err != nil { // later sweeps try again, until the file is too old to matter
			break
		}
	}
	return budget
}

// nextMarkerFile stores the results of finished searches, and returns the file in which
// l.markerSearch continues. ended is the time of that file's last chunk.
func (l *Log) nextMarkerFile(now int64) (file scanner, ended int64, needed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Markers up to this time have expired, so the usual search reads a single state chunk.
	horizon := now - max(l.config.Retention, l.config.MaxAge) - 1
	for i := range l.awaitingMarkers(now) {
		s, all := l.searchFor(i), l.retained()
		for k := l.indexOf(&s.file); k < len(all) && !s.done(); k++ {
			if !all[k].sameFile(&s.file) {
				s.file, s.pos = all[k], 0
			}
			_, ended, _ = l.segmentEnd(k)
			if ended <= horizon {
				s.found.raise(ended, 0) // an upper bound, in case the limit grows
			} else if s.pos < all[k].below(l.committed.at) {
				file.log = l
				file.moveTo(all[k], l.committed.at)
				return file, ended, true
			}
		}
		all[i].marker.raise(s.found.time, s.found.offset)
		all[i].marker.known = true
	}
	l.markerSearch = nil
	return file, 0, false
}

// searchFor continues the search for segment i, unless compaction has replaced one of its files.
func (l *Log) searchFor(i int) *markerSearch {
	s := l.markerSearch
	if s == nil || l.indexOf(&s.target) != i || l.indexOf(&s.file) < 0 {
		s = &markerSearch{target: l.segments[i], end: math.MaxUint64, file: l.segments[i]}
		l.markerSearch = s
	}
	if i+1 < len(l.segments) {
		s.end = l.segments[i+1].first
	}
	return s
}

// read examines the chunks of a file that start before the position limit.
func (s *markerSearch) read(file *scanner, ended, limit int64) error {
	for s.pos < min(file.size, limit) && !s.done() {
		var c Chunk
		at, err := file.findChunk(s.pos, &c)
		if err != nil {
			return err
		}
		if at > s.pos { // the damaged chunks may have had a marker
			s.found.raise(ended, file.first)
		}
		s.pos = at
		if at < file.size {
			s.pos += c.size()
			s.examine(&c)
		}
	}
	return nil
}

func (s *markerSearch) examine(c *Chunk) {
	switch {
	case c.Kind == state && c.First >= s.end:
		// Each later state chunk counts too, because compaction may have removed a marker.
		t := newTracking()
		t.applyTrailer(c.trailer)
		s.open, s.listed = t.transactions.open, true
		maps.DeleteFunc(s.open, func(_ int64, first uint64) bool { return first >= s.end })
	case c.Kind == Kafka:
		for b, rest := kafka.CutBatch(c.Data); b != nil; b, rest = kafka.CutBatch(rest) {
			producer, _, _ := b.Producer()
			_, spans := s.open[producer]
			if b.Control() && (spans || !s.listed) {
				s.found.raise(c.Timestamp, c.First)
				delete(s.open, producer)
			}
		}
	}
}
