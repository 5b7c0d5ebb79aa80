package stream

import "math"

// Chunk times never decrease within a segment, which allows bisection. They can decrease between
// segments, because one message that was stored under a wrong clock would otherwise date all later
// ones.
//
// A stream cannot know whether the clock was wrong before such a step or after it. It therefore
// keeps the stored times, and doubts only those that lie in the future when they are used.

// ClockTolerance is how far a stream's time may be ahead of the clock, in ms. It covers appends
// that read the clock before they waited, and small corrections.
const ClockTolerance = 60_000

// followClock takes the stream's time back to now if it is too far ahead. l.mu is held.
//
// It starts two segments, because a file's name has the time at which its predecessor ends. The
// first has no messages. Its end records the time of the step for seekTime and agedSegments.
func (l *Log) followClock(now int64) {
	if l.appended.timestamp-now <= ClockTolerance {
		return
	}
	l.closeChunk()
	l.startSegment(0)
	l.appended.timestamp = now
	l.startSegment(0)
}

// agedSegments returns how many of the oldest segments are beyond an age limit. A segment that
// ends in the future is at least as old as its successors. If it is ahead by less than the limit,
// its own time still applies, since keeping it is the safer error. l.mu is held.
func (l *Log) agedSegments(now, limit int64) (n int) {
	for i := 1; limit > 0 && i < len(l.segments); i++ {
		switch age := now - l.segments[i].after; {
		case age > limit:
			n = i
		case -age <= max(limit, ClockTolerance):
			return n
		}
	}
	return n
}

// agingDeadline returns when the next segment from an index on reaches an age limit. l.mu is held.
func (l *Log) agingDeadline(from int, limit int64) int64 {
	at, now := int64(math.MaxInt64), l.set.o.Now()
	for i := from + 1; limit > 0 && i < len(l.segments); i++ {
		ended := l.segments[i].after
		at = min(at, addTime(ended, limit))
		if ended <= now { // later times can be lower, but agedSegments passes only those in the future
			break
		}
	}
	return at
}

// timeStart is a start by time, narrowed to the offsets of one segment. The zero value is no limit.
type timeStart struct {
	since      int64 // Unix ms
	first, end uint64
}

// reached reports whether the chunk that ends at an offset and a time is at or after the start.
func (s *timeStart) reached(end uint64, timestamp int64) bool {
	return end >= s.end || end > s.first && timestamp >= s.since
}

// seekTime finds the first segment that ends at or after since. For a start that is not itself in
// the future, a segment in the future ends no later than its successor. l.mu is held.
func (l *Log) seekTime(since int64) (s timeStart, found bool) {
	future := l.set.o.Now() + ClockTolerance
	end, stored, ended := l.appended.next, l.appended.timestamp, l.appended.timestamp
	for i := len(l.segments) - 1; i >= 0; i-- {
		if stored < ended || stored <= future || since > future {
			ended = stored
		}
		g := &l.segments[i]
		if ended >= since {
			s, found = timeStart{since, g.first, end}, true
		}
		end, stored = g.first, g.after
	}
	return s, found
}
