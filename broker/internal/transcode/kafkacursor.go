package transcode

import (
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/pool"
)

// KafkaCursor reads a stream as record batches. It keeps its position between fetches, so a consumer
// that continues where it stopped needs no search. It belongs to one goroutine at a time.
type KafkaCursor struct {
	source  *Source
	wake    func()
	reader  *stream.Reader // its From is the offset after the last batch
	records uint64         // appended since the last Seek
	data    *pool.Buf      // nil outside Append
}

// NewKafkaCursor does no I/O. wake is called when a cursor that has reached the end has more to read,
// or its stream is deleted. It must not block or take a lock.
func (s *Source) NewKafkaCursor(wake func()) KafkaCursor { return KafkaCursor{source: s, wake: wake} }

// Seek sets the first offset of the next Append.
func (k *KafkaCursor) Seek(offset uint64) {
	k.records = 0
	if k.reader == nil || k.reader.From != offset {
		k.Close()
		k.reader = k.source.Log.NewReader(stream.Start{Origin: stream.FromExact, Value: offset}, k.wake)
	}
}

// Close frees the position.
func (k *KafkaCursor) Close() {
	if k.reader != nil {
		k.reader.Close()
		k.reader = nil
	}
}

func (k *KafkaCursor) size() int {
	if k.data == nil {
		return 0
	}
	return len(k.data.B)
}

// Records returns the number of records that were appended since the last Seek.
func (k *KafkaCursor) Records() uint64 { return k.records }

// Append adds whole batches to data, which may be nil, until it has limit bytes. It reports whether more
// are waiting. With force, it adds a first batch of any size.
// Errors: stream.ErrExpired, stream.ErrDeleted, and those of the disk.
func (k *KafkaCursor) Append(data *pool.Buf, limit int, force bool, converter *KafkaConverter) (_ *pool.Buf, more bool, err error) {
	k.data = data
	more, err = k.read(limit, force, converter)
	data, k.data = k.data, nil
	return data, more, err
}

func (k *KafkaCursor) read(limit int, force bool, converter *KafkaConverter) (more bool, err error) {
	defer k.reader.Idle()
	for {
		if next := k.reader.NextSize(); k.data != nil && next > 0 && k.size()+next > limit { // the next fetch would read it again
			return true, nil
		}
		c, err := k.source.nextIntact(k.reader)
		if c == nil {
			return false, err
		}
		for k.reader.From < c.End() {
			batches := c.Data
			if c.Kind != stream.Kafka {
				batches, k.reader.From = converter.convert(k.source, c, k.reader.From, limit-k.size())
			}
			if !k.add(batches, limit, force) {
				k.reader.Unread()
				return true, nil
			}
			if c.Kind == stream.Kafka {
				break
			}
		}
	}
}

// add appends the batches that end after the position, and reports whether all of them fit.
func (k *KafkaCursor) add(batches []byte, limit int, force bool) bool {
	for b, rest := kafka.CutBatch(batches); b != nil; b, rest = kafka.CutBatch(rest) {
		if b.End() <= k.reader.From {
			continue
		}
		size := k.size() + len(b)
		if size > limit && (!force || k.data != nil) {
			return false
		}
		if k.data == nil || size > cap(k.data.B) {
			const growth = 8 // each step copies
			k.data = chunk.Grow(k.data, max(size, min(growth*(size+len(rest)), limit)))
		}
		k.data.B = append(k.data.B, b...)
		k.records += b.End() - max(b.Offset(), k.reader.From)
		k.reader.From = b.End()
	}
	return true
}

// FindRecord returns the first record whose Kafka timestamp is at or after the given one. With
// highest, it ignores that argument and looks for the highest timestamp. Without such a record, both
// results are -1. It reads from disk until quit is closed.
func (s *Source) FindRecord(timestamp int64, highest bool, quit <-chan struct{}) (offset, found int64, err error) {
	log := s.Log
	if highest {
		timestamp, err = log.HighestRecordTime()
		if err != nil {
			return -1, -1, err
		}
	}
	from, err := log.BisectRecordTime(timestamp)
	if err != nil {
		return -1, -1, err
	}
	r := log.NewReader(stream.Start{Origin: stream.FromOffset, Value: from}, func() {})
	defer r.Close()
	for {
		c, err := s.nextIntact(r)
		select {
		case <-quit:
			c = nil
		default:
		}
		if c == nil {
			return -1, -1, err
		}
		if offset, found := findInChunk(c, timestamp); offset >= 0 {
			return offset, found, nil
		}
	}
}

func findInChunk(c *stream.Chunk, timestamp int64) (offset, found int64) {
	if c.Kind != stream.Kafka {
		if c.Timestamp < timestamp {
			return -1, -1
		}
		return int64(c.First), c.Timestamp
	}
	records := chunkRecords{batches: c.Data}
	defer records.Close()
	var r kafka.Record
	for records.next(&r, 0) {
		if r.Timestamp >= timestamp {
			return int64(r.Offset), r.Timestamp
		}
	}
	return -1, -1
}
