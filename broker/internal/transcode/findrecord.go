package transcode

import (
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// timedOffset is the offset of a record with its Kafka timestamp.
type timedOffset struct{ offset, timestamp int64 }

var noRecord = timedOffset{-1, -1}

// FindRecord returns the first record whose Kafka timestamp is at or after the given one. With
// highest, it ignores that argument and looks for the highest timestamp. Without such a record, both
// results are -1. It reads from disk until quit is closed.
func (s *Source) FindRecord(timestamp int64, highest bool, quit <-chan struct{}) (offset, found int64, err error) {
	var best timedOffset
	if highest {
		best, err = s.findHighest(quit)
	} else {
		best, err = s.scanTimes(timestamp, timestamp, quit)
	}
	if err != nil || !highest && best.timestamp < timestamp {
		best = noRecord
	}
	return best.offset, best.timestamp, err
}

func (s *Source) findHighest(quit <-chan struct{}) (timedOffset, error) {
	ever, err := s.Log.HighestRecordTime(quit)
	if err != nil {
		return noRecord, err
	}
	best, err := s.scanTimes(ever, ever, quit)
	if err != nil || best.timestamp >= ever {
		return best, err
	}
	// The record has been removed. The best of its successors limits how far back the search must go.
	return s.scanTimes(max(best.timestamp, 0), ever, quit)
}

// scanTimes returns the first record that reaches the timestamp enough, or else the first with the
// highest timestamp. It may skip records whose timestamps are below least.
func (s *Source) scanTimes(least, enough int64, quit <-chan struct{}) (timedOffset, error) {
	from, err := s.Log.BisectRecordTime(least, quit)
	if err != nil {
		return noRecord, err
	}
	r := s.Log.NewReader(stream.Start{Origin: stream.FromOffset, Value: from}, func() {})
	defer r.Close()
	r.WaitForBucket(quit)
	best := noRecord
	for best.timestamp < enough {
		c, err := s.nextIntact(r)
		select {
		case <-quit:
			return noRecord, err
		default:
		}
		if c == nil {
			return best, err
		}
		best.raise(c, r.From, enough)
	}
	return best, nil
}

// raise moves t to each record from an offset on that has a higher timestamp, until one reaches enough.
func (t *timedOffset) raise(c *stream.Chunk, from uint64, enough int64) {
	if c.Kind != stream.Kafka {
		if c.Timestamp > t.timestamp {
			*t = timedOffset{int64(max(c.First, from)), c.Timestamp}
		}
		return
	}
	records := chunkRecords{batches: c.Data}
	defer records.Close()
	var r kafka.Record
	for t.timestamp < enough && records.next(&r, from) {
		if r.Timestamp > t.timestamp {
			*t = timedOffset{int64(r.Offset), r.Timestamp}
		}
	}
}
