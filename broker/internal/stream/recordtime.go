package stream

import (
	"cmp"
	"errors"

	"github.com/firemq/firemq/internal/offload"
)

// Kafka records have their producer's timestamps, which need not rise. From its first Kafka batch
// on, a stream therefore stores the highest timestamp so far in every chunk, which allows bisection.
// Other messages have the time of their chunk.
var recordTimeKey = Key{Tag: recordTime}

// noRecordTime means that only the time of storage is known.
const noRecordTime = -1

// raiseRecordTime sets the field of the open chunk. l.mu is held.
func (l *Log) raiseRecordTime(timestamp int64) {
	highest, tracked := l.tracked[recordTimeKey]
	if !tracked {
		highest = uint64(l.appended.timestamp)
	}
	highest = max(highest, uint64(max(timestamp, 0)))
	l.tracked[recordTimeKey], l.changed[recordTimeKey] = highest, highest
}

// recordTime returns the highest timestamp of the records in and before the chunk.
func (c *Chunk) recordTime() int64 {
	highest := c.Timestamp
	for tag, _, value, rest := cutField(c.trailer); tag != 0; tag, _, value, rest = cutField(rest) {
		if tag == recordTime {
			highest = int64(value)
		}
	}
	return highest
}

// BisectRecordTime returns an offset before which no record has a timestamp at or after the given
// one. It reads from disk, and waits for the bucket until quit is closed.
func (l *Log) BisectRecordTime(timestamp int64, quit <-chan struct{}) (uint64, error) {
	stats := l.Stats()
	low, high := stats.First, stats.Next
	var guess estimate
	l.mu.Lock()
	if _, tracked := l.tracked[recordTimeKey]; !tracked { // chunk times rise only within a segment
		if at, found := l.seekTime(timestamp); found {
			high = min(high, at.end)
			low = max(low, min(at.first, high))
		}
	} else if l.offloaded.segments > 0 {
		low, high, guess = l.narrowRecordTime(timestamp, low, high)
	}
	l.mu.Unlock()
	for low < high {
		middle := low + uint64(guess.next(int64(high-low), timestamp))
		guess.left--
		end, highest, err := l.probe(middle, quit)
		if err != nil {
			return 0, err
		}
		if end > middle && highest < timestamp {
			low, guess.lowKey = end, highest
		} else {
			high, guess.highKey = middle, highest
		}
	}
	return low, nil
}

// narrowRecordTime bisects the record times that are in memory, so that a search reads one segment.
// l.mu is held.
func (l *Log) narrowRecordTime(timestamp int64, low, high uint64) (_, _ uint64, guess estimate) {
	size := int64(DefaultSegmentBytes)
	for from, to := 0, len(l.segments); from < to && low < high; {
		middle := (from + to) / 2
		s := &l.segments[middle]
		switch before := cmp.Or(max(s.recordsAfter, 0), s.after); {
		case s.recordsAfter == 0: // not loaded, and so probably local
			to = middle
		case before < timestamp:
			from, low = middle+1, max(low, min(s.first, high))
			guess.lowKey, size = before, s.size
		default:
			to, high = middle, min(high, max(s.first, low))
			guess.highKey = before
		}
	}
	guess.left, guess.near = maxEstimates, 1+int64(high-low)/(1+2*size/offload.ProbeBytes)
	return low, high, guess
}

// HighestRecordTime returns the highest timestamp of the committed records, including expired ones.
// It reads like BisectRecordTime.
func (l *Log) HighestRecordTime(quit <-chan struct{}) (int64, error) {
	_, highest, err := l.probe(l.Stats().LastChunk, quit)
	return highest, err
}

// probe examines the first intact chunk that ends after an offset. Without one, end is 0.
func (l *Log) probe(offset uint64, quit <-chan struct{}) (end uint64, highest int64, err error) {
	r := l.NewReader(Start{FromOffset, offset}, func() {})
	defer r.Close()
	r.WaitForBucket(quit)
	for {
		c, err := r.Next()
		if _, damaged := errors.AsType[*Damage](err); damaged {
			continue
		}
		if c == nil {
			return 0, 0, err
		}
		return c.End(), c.recordTime(), nil
	}
}
