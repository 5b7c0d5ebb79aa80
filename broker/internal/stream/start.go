package stream

import (
	"cmp"
	"math"
)

// A stream's start offset hides all earlier messages at once, and their segments are removed when
// they have no others. Trim and Config.Retention raise it.

var startKey = Key{Tag: startOffset}

const (
	// DefaultSegmentAge applies to a stream with Config.Retention, in ms. Without it, a slow stream
	// would keep its oldest messages until the segment is full.
	DefaultSegmentAge = 7 * 86400e3
	// recordGrace is how long a message with an expired timestamp is kept, in ms. It is the interval
	// of Kafka's retention, on which consumers of replayed events rely.
	recordGrace = 300e3
)

// Trim raises the start offset, at most to the committed end. It returns the new start offset,
// which takes effect with the next commit.
func (l *Log) Trim(offset uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trim(min(offset, l.committed.next))
	return l.appended.start
}

// trim requires l.mu, like the remaining methods except for those that load a time.
func (l *Log) trim(offset uint64) {
	if offset > l.appended.start && !l.closed {
		l.track(startKey, offset)
		l.appended.start = offset
	}
}

// liveSegment returns the index of the oldest segment that ends after the start offset, or else of
// the newest one.
func (l *Log) liveSegment() int {
	i := 0
	for i+1 < len(l.segments) && l.segments[i+1].first <= l.appended.start {
		i++
	}
	return i
}

// segmentEnd returns the offset after a segment, when its newest message was stored, and when
// Config.Retention expires its messages. While its record time is unknown, that is the latest
// possible time.
func (l *Log) segmentEnd(i int) (offset uint64, stored, expiry int64) {
	offset, stored = l.appended.next, l.appended.timestamp
	highest, hasRecords := l.tracked[recordTimeKey]
	created := int64(highest)
	if i+1 < len(l.segments) {
		next := &l.segments[i+1]
		offset, stored, created = next.first, next.after, cmp.Or(next.recordsAfter, math.MaxInt64)
	}
	limit := l.config.Retention
	if !hasRecords || created <= 0 {
		return offset, stored, addTime(stored, limit)
	}
	// The record time never falls, so without this bound one wrong timestamp would keep all later segments.
	created = min(created, addTime(stored, l.config.RecordLead))
	return offset, stored, addTime(created, limit)
}

// withGrace returns when the messages of a segment are removed, for the times of segmentEnd.
func (l *Log) withGrace(stored, expiry int64) int64 {
	return max(expiry, stored+min(l.config.Retention, recordGrace))
}

func addTime(at, ms int64) int64 { return at + min(ms, math.MaxInt64-max(at, 0)) }

// applyRetention raises the start offset over the segments that are beyond Config.Retention, up to
// the segment with the number held.
func (l *Log) applyRetention(now int64, held uint64) {
	if l.config.Retention == 0 {
		return
	}
	aged := l.agedSegments(now, l.config.Retention)
	for i := l.liveSegment(); i < len(l.segments) && l.segments[i].number < held; i++ {
		offset, _, _ := l.segmentEnd(i)
		expired := l.recordsExpired(i, now, aged) && l.markerExpired(i, now, l.config.Retention, aged)
		if !expired || offset > l.committed.stable() {
			return
		}
		l.trim(offset)
	}
}

// recordsExpired applies Config.Retention to segment i without regard to transactions.
func (l *Log) recordsExpired(i int, now int64, aged int) bool {
	_, stored, expiry := l.segmentEnd(i)
	return now > l.withGrace(stored, expiry) || stored > now && i < aged // the clock was ahead; see agedSegments
}

// rollAt returns the time from which the newest segment must be closed, although it is not full.
func (l *Log) rollAt() int64 {
	n := len(l.segments)
	if n == 0 || l.closed || l.segments[n-1].first >= l.committed.next {
		return math.MaxInt64
	}
	newest := &l.segments[n-1]
	if l.appended.start >= l.appended.next { // only a closed segment can be removed
		return 1
	}
	if l.config.SegmentAge == 0 {
		return math.MaxInt64
	}
	began := l.committed.timestamp // until loadBeginning has succeeded
	if l.begun.segment == newest.number {
		began = min(began, l.begun.at)
	}
	return addTime(began, l.config.SegmentAge)
}

// loadBeginning reads the time of the newest segment's first message, if rollAt needs it. A time that
// existed only in memory would begin again at every restart.
func (l *Log) loadBeginning() {
	l.mu.Lock()
	if l.config.SegmentAge == 0 || l.rollAt() == math.MaxInt64 || l.begun.segment == l.segments[len(l.segments)-1].number {
		l.mu.Unlock()
		return
	}
	file := scanner{log: l}
	file.moveTo(l.segments[len(l.segments)-1], l.committed.at)
	began := l.committed.timestamp // if damage has left no message
	l.mu.Unlock()
	defer file.release()

	for pos := int64(0); pos < file.size; {
		at, h, err := file.findHeader(pos)
		if err != nil { // the next sweep tries again
			return
		}
		if h.Records > 0 {
			began = h.Timestamp
			break
		}
		pos = at + h.size()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun = segmentTime{file.number, began}
}

// ageDeadline returns when applyRetention or rollAt is due, if the stream does not change.
func (l *Log) ageDeadline() int64 {
	at := l.rollAt()
	if l.config.Retention > 0 && l.appended.start < l.appended.next && len(l.segments) > 0 {
		live := l.liveSegment()
		_, stored, expiry := l.segmentEnd(live)
		marked := l.segments[live].marker.time
		at = min(at, max(l.withGrace(stored, expiry), addTime(marked, l.config.Retention)))
		if max(stored, marked) > l.set.o.Now() {
			at = min(at, l.agingDeadline(live, l.config.Retention))
		}
	}
	return at
}

// loadRecordTime reads the record time of the oldest segment with messages, if retention needs it
// and this process did not write the segment. The successor's state chunk has it.
func (l *Log) loadRecordTime() {
	l.mu.Lock()
	i := l.liveSegment() + 1
	if l.config.Retention == 0 || i >= len(l.retained()) {
		l.mu.Unlock()
		return
	}
	successor := l.segments[i]
	l.mu.Unlock()
	l.readRecordTime(&successor)
}

// readRecordTime sets recordsAfter of a segment, unless that is known.
func (l *Log) readRecordTime(s *segment) {
	l.mu.Lock()
	i := l.indexOf(s)
	if i < 0 || l.segments[i].recordsAfter != 0 {
		l.mu.Unlock()
		return
	}
	file := scanner{log: l}
	file.moveTo(l.segments[i], l.committed.at)
	l.mu.Unlock()
	defer file.release()

	created := int64(noRecordTime) // after an error, the time of storage applies
	var c Chunk
	at, err := file.findChunk(0, &c)
	if err == nil && at < file.size && c.recordTime() > 0 {
		created = c.recordTime()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	i = l.indexOf(s)
	if err == ErrCold {
		l.set.unswept.add(l)
	} else if i >= 0 {
		l.segments[i].recordsAfter = created
	}
}

// followStart moves the reader to the start offset if that has passed it.
func (r *Reader) followStart() error {
	start, wanted := r.log.start.Load(), r.wanted()
	switch {
	case start <= wanted:
		return nil
	case r.exact:
		return ErrExpired
	case r.started:
		r.Missed += r.log.gaps.Count(wanted, start)
	}
	r.From = start
	r.relocate()
	if end, _ := r.log.endOf(&r.file.segment); r.file.offloaded && end <= start {
		r.pos = r.file.size // without waiting for the bucket
	}
	return nil
}
