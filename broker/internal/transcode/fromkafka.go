package transcode

import (
	"unicode/utf8"
	"unsafe"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// chunkRecords iterates over the records of a Kafka chunk, with one decompressed batch at a time.
type chunkRecords struct {
	kafka.Records
	batches []byte
	reader  *stream.Reader // if set, aborted batches are skipped, like markers
}

// next reads the next record at or after an offset. It skips a batch that cannot be decompressed,
// which would have to be damage that both its checksums missed.
func (all *chunkRecords) next(r *kafka.Record, from uint64) bool {
	for {
		for all.Next(r) {
			if r.Offset >= from {
				return true
			}
		}
		all.Close()
		var b kafka.Batch
		b, all.batches = kafka.CutBatch(all.batches)
		if b == nil {
			return false
		}
		if b.End() > from && !b.Control() && !all.aborted(b) {
			all.Records, _ = b.Records()
		}
	}
}

func (all *chunkRecords) aborted(b kafka.Batch) bool {
	if all.reader == nil {
		return false
	}
	_, aborted := all.reader.Aborted(b)
	return aborted
}

// Reader is a stream.Reader that presents each Kafka chunk as one or more routed chunks, so
// that the consumers of other protocols need not know record batches. It returns only the records of
// committed transactions.
type Reader struct {
	*stream.Reader
	// Continue, if set, is asked before each stored chunk. If it returns false, Next returns nil.
	Continue func(*stream.Chunk) bool

	source *Source

	records   chunkRecords // the rest of the current Kafka chunk
	record    kafka.Record
	hasRecord bool  // record is read, but not converted
	stored    int64 // Timestamp of that chunk
	converted stream.Chunk
	result    stream.Chunk // a copy, because the caller may replace its fields
	headers   table.Table
	props     []byte
}

// NewReader takes the arguments of stream.Log.NewReader.
func (s *Source) NewReader(start stream.Start, wake func()) *Reader {
	r := s.Log.NewCommittedReader(start, wake)
	return &Reader{Reader: r, source: s, records: chunkRecords{reader: r}}
}

// Close frees the buffers.
func (r *Reader) Close() {
	r.records.Close()
	r.Reader.Close()
}

// Next is stream.Reader.Next.
func (r *Reader) Next() (*stream.Chunk, error) {
	for !r.hasRecord {
		c, err := r.Reader.Next()
		if c != nil && r.Continue != nil && !r.Continue(c) {
			c = nil
		}
		if c == nil {
			r.converted, r.result, r.props = stream.Chunk{}, stream.Chunk{}, reuse(r.props)
		}
		if c == nil || c.Kind != stream.Kafka {
			return c, err
		}
		r.records.batches, r.stored = c.Data, c.Timestamp
		r.hasRecord = r.records.next(&r.record, r.From)
	}
	c := &r.converted
	c.Reset(stream.Header{Kind: stream.Routed, First: r.record.Offset, Timestamp: r.stored})
	for r.hasRecord && !c.Full() && r.record.Offset == c.End() {
		r.appendRecord(c)
		r.hasRecord = r.records.next(&r.record, r.From)
	}
	r.result = *c
	return &r.result, nil
}

// appendRecord converts r.record. Like a message of the stream protocol, it has the default
// exchange and the stream's name as its routing key.
func (r *Reader) appendRecord(c *stream.Chunk) {
	record, h := &r.record, r.headers[:0]
	for name, value := range record.Headers {
		if len(name) <= message.MaxName {
			h = append(h, table.Field{Name: name, Value: headerValue(value)})
		}
	}
	if record.Key != nil {
		h.Set(kafkaKeyHeader, headerValue(record.Key))
	}
	if record.Value == nil {
		h.Set(kafkaNullHeader, table.BoolValue(true))
	}
	p := table.Properties{Has: table.HasHeaders | table.HasDeliveryMode, DeliveryMode: 2}
	if record.Timestamp >= 0 {
		h.Set(kafkaTimestampHeader, table.IntValue(record.Timestamp))
		p.Has, p.Timestamp = p.Has|table.HasTimestamp, uint64(record.Timestamp/1000)
	}
	p.Headers = h
	r.props = r.source.Codecs[message.AMQP].Append(r.props[:0], &p)
	attributes := message.Attributes{Encoding: message.AMQP, Persistent: true, HasHeaders: true, Expiration: -1}
	m := message.New(attributes, nil, bytesOf(r.source.Name), r.props, len(record.Value))
	copy(m.Body(), record.Value)
	filter, _ := h.Get(FilterHeader)
	store.AppendToChunk(c, m, filter.Str)
	m.Release()
	clear(h)
	r.headers = reuse(h)
}

// headerValue aliases b. Most clients decode strings as UTF-8, so other bytes become a byte array.
func headerValue(b []byte) table.Value {
	text := unsafe.String(unsafe.SliceData(b), len(b))
	switch {
	case b == nil:
		return table.VoidValue()
	case utf8.Valid(b):
		return table.StringValue(text)
	}
	return table.Value{Kind: table.Bytes, Str: text}
}
