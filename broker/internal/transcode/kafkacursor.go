package transcode

import (
	"github.com/firemq/firemq/broker/internal/stream"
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

	committed bool

	CachedOnly bool // see stream.Reader.SetCachedOnly
}

// NewKafkaCursor does no I/O. wake is called when a cursor that has reached the end has more to read,
// or its stream is deleted. It must not block or take a lock.
func (s *Source) NewKafkaCursor(wake func()) KafkaCursor { return KafkaCursor{source: s, wake: wake} }

// Seek sets the first offset of the next Append.
func (k *KafkaCursor) Seek(offset uint64) {
	k.records = 0
	if k.reader != nil && k.reader.From == offset {
		return
	}
	k.Close()
	start := stream.Start{Origin: stream.FromExact, Value: offset}
	if k.committed {
		k.reader = k.source.Log.NewCommittedReader(start, k.wake)
	} else {
		k.reader = k.source.Log.NewReader(start, k.wake)
	}
}

// SetCommitted makes the cursor stop at the stable offset, and list aborted transactions. A Seek must
// follow.
func (k *KafkaCursor) SetCommitted(committed bool) {
	if k.committed != committed {
		k.committed = committed
		k.Close()
	}
}

// Close frees the position.
func (k *KafkaCursor) Close() {
	if k.reader != nil {
		k.reader.Close()
		k.reader = nil
	}
}

// Records returns the number of records that were appended since the last Seek.
func (k *KafkaCursor) Records() uint64 { return k.records }

// Downloading follows stream.ErrCold; see stream.Reader.Downloading.
func (k *KafkaCursor) Downloading() bool { return k.reader.Downloading() }

// Append adds whole batches to r until it has limit bytes, and reports whether more are waiting. With
// force, it adds a first batch of any size.
// Errors: stream.ErrExpired, stream.ErrDeleted, stream.ErrCold, and those of the disk.
func (k *KafkaCursor) Append(r *KafkaRecords, limit int, force bool, converter *KafkaConverter) (more bool, err error) {
	defer k.reader.Idle()
	for {
		if next := k.reader.NextSize(); r.size > 0 && next > 0 && r.size+next > limit { // the next fetch would read it again
			return true, nil
		}
		// After its first batch, a partition may not be served again before the cache has evicted a download.
		k.reader.SetCachedOnly(k.CachedOnly || r.size > 0)
		c, err := k.source.nextIntact(k.reader)
		if err != nil {
			return false, err
		}
		if c == nil {
			return !k.reachEnd(r, limit, force), nil
		}
		for k.reader.From < c.End() {
			batches, buf := c.Data, c.Buf
			if c.Kind != stream.Kafka {
				batches, k.reader.From = converter.convert(k.source, c, k.reader.From, limit-r.size)
				buf = nil
			}
			if !k.add(r, batches, buf, limit, force) {
				k.reader.Unread()
				return true, nil
			}
			if c.Kind == stream.Kafka {
				break
			}
		}
	}
}

// reachEnd adds a marker if the last offsets of the stream have no batch, and reports whether it fits. A
// client that reads up to the end offset would otherwise wait for the next record. The marker belongs to
// no transaction.
func (k *KafkaCursor) reachEnd(r *KafkaRecords, limit int, force bool) bool {
	if k.reader.From >= k.reader.Reached {
		return true
	}
	marker := kafka.Marker{Commit: true}.AppendTo(nil, k.reader.Reached-1, k.source.Log.Stats().LastTime)
	return k.add(r, marker, nil, limit, force)
}

// add appends the batches that end after the position, and reports whether all of them fit. buf
// holds them, or is nil.
func (k *KafkaCursor) add(r *KafkaRecords, batches []byte, buf *pool.Buf, limit int, force bool) bool {
	b, rest := kafka.CutBatch(batches)
	for b != nil && b.End() <= k.reader.From {
		batches = rest
		b, rest = kafka.CutBatch(rest)
	}
	n := 0
	for ; b != nil; b, rest = kafka.CutBatch(rest) {
		size := r.size + n
		if size+len(b) > limit && (!force || size > 0) {
			break
		}
		n += len(b)
		if !b.Control() {
			k.records += min(b.End()-max(b.Offset(), k.reader.From), uint64(b.Count()))
		}
		if k.committed {
			r.noteAborted(k.reader, b)
		}
		k.reader.From = b.End()
	}
	r.add(batches[:n], buf)
	return b == nil
}
