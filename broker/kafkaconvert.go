package broker

import (
	"errors"
	"unicode/utf8"
	"unsafe"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// This file converts between Kafka records and the messages of other protocols, when they are read.

// The headers that carry the other parts of a record.
const (
	kafkaKeyHeader       = "x-kafka-key"
	kafkaNullHeader      = "x-kafka-null-value"
	kafkaTimestampHeader = "timestamp_in_ms" // as RabbitMQ's timestamp interceptor calls it
)

// chunkRecords iterates over the records of a Kafka chunk, with one decompressed batch at a time.
type chunkRecords struct {
	kafka.Records
	batches []byte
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
		if b.End() > from {
			all.Records, _ = b.Records()
		}
	}
}

// entryReader is a stream.Reader that presents each Kafka chunk as one or more routed chunks, so
// that the consumers of other protocols need not know record batches.
type entryReader struct {
	*stream.Reader
	q *Queue

	records   chunkRecords // the rest of the current Kafka chunk
	record    kafka.Record
	hasRecord bool  // record is read, but not converted
	stored    int64 // Timestamp of that chunk
	converted stream.Chunk
	result    stream.Chunk // a copy, because the caller may replace its fields
	headers   table.Table
	props     []byte
}

func (q *Queue) newEntryReader(start stream.Start, wake func()) *entryReader {
	return &entryReader{Reader: q.stream.log.NewReader(start, wake), q: q}
}

// Close frees the buffers.
func (r *entryReader) Close() {
	r.records.Close()
	r.Reader.Close()
}

// Next is stream.Reader.Next.
func (r *entryReader) Next() (*stream.Chunk, error) {
	for !r.hasRecord {
		c, err := r.Reader.Next()
		if c == nil {
			r.converted, r.result, r.props = stream.Chunk{}, stream.Chunk{}, kept(r.props)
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
func (r *entryReader) appendRecord(c *stream.Chunk) {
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
	r.props = r.q.b.codecs[message.AMQP].Append(r.props[:0], &p)
	attributes := message.Attributes{Encoding: message.AMQP, Persistent: true, HasHeaders: true, Expiration: -1}
	m := message.New(attributes, nil, bytesOf(r.q.name), r.props, len(record.Value))
	copy(m.Body(), record.Value)
	filter, _ := h.Get(filterHeader)
	store.AppendToChunk(c, m, filter.Str)
	m.Release()
	clear(h)
	r.headers = kept(h)
}

// headerValue aliases b. Most clients decode strings as UTF-8, so other bytes become a byte array.
func headerValue(b []byte) table.Value {
	switch {
	case b == nil:
		return table.VoidValue()
	case utf8.Valid(b):
		return table.StringValue(borrowed(b))
	}
	return table.Value{Kind: table.Bytes, Str: borrowed(b)}
}

// bytesOf views s as bytes that must not be changed. The result is never nil.
func bytesOf(s string) []byte {
	if s == "" {
		return []byte{}
	}
	return unsafe.Slice(unsafe.StringData(s), len(s))
}

// recordField reverses headerValue. Other types become their text.
func recordField(v table.Value) []byte {
	if v.Kind == table.Void {
		return nil
	}
	return bytesOf(v.String())
}

// KafkaConverter is the scratch space for converting messages to records. The zero value is ready.
type KafkaConverter struct {
	batch   kafka.Builder
	entries amqp10.Converter
	headers table.Table

	next  uint64 // offset of the message to convert next
	limit int    // bytes at which the batch ends
}

// convert returns a batch with the messages of c from an offset on. It ends at about limit
// bytes. If the first message is corrupt, the batch is nil and resume lies after it.
// Otherwise resume is the batch's first offset.
func (w *KafkaConverter) convert(q *Queue, c *stream.Chunk, from uint64, limit int) (batch []byte, resume uint64) {
	from = max(from, c.First)
	w.batch.Reset()
	w.next, w.limit = from, limit
	failedUntil, err := w.addEntries(q, c.Kind, c.Data, c.First)
	if w.next > from {
		return w.batch.Finish(from, c.Timestamp), from
	}
	if err == nil {
		err, failedUntil = errShortChunk, c.End()
	}
	q.reportCorruptChunk(err)
	return nil, failedUntil
}

var errShortChunk = errors.New("the chunk has fewer entries than its header says")

// addEntries converts the entries of a chunk or an expanded batch, which begin at offset. After an
// error it returns the offset that follows the corrupt entry.
func (w *KafkaConverter) addEntries(q *Queue, kind stream.Kind, entries []byte, offset uint64) (uint64, error) {
	for e, rest := chunk.Cut(entries); e != nil; e, rest = chunk.Cut(rest) {
		first := offset
		offset += uint64(e.Records())
		if offset <= w.next {
			continue
		}
		if size := w.batch.Size(); size > kafka.BatchHeader && size+len(e) > w.limit {
			break
		}
		var err error
		if e.IsBatch() {
			err = w.addBatch(q, kind, e, first)
		} else {
			err = w.addMessage(q, kind, e.Message())
		}
		if err != nil || w.next < offset {
			return offset, err
		}
	}
	return offset, nil
}

func (w *KafkaConverter) addBatch(q *Queue, kind stream.Kind, batch chunk.Entry, offset uint64) error {
	buf, err := batch.Expand()
	if err != nil {
		return err
	}
	defer buf.Release()
	_, err = w.addEntries(q, kind, buf.B, offset)
	return err
}

func (w *KafkaConverter) addMessage(q *Queue, kind stream.Kind, entry []byte) error {
	m, err := q.decodeEntry(&w.entries, kind, entry)
	if err != nil {
		return err
	}
	defer m.Release()
	key, value := []byte(nil), m.Body()
	if len(m.Exchange()) > 0 { // with the default exchange, the routing key only repeats the topic
		key = m.Key()
	}
	h := w.headers[:0]
	if m.HasHeaders {
		h = q.b.codecs[m.Encoding].Headers(h, m.Props())
	}
	for _, f := range h {
		switch {
		case f.Name == kafkaKeyHeader:
			key = recordField(f.Value)
		case f.Name == kafkaNullHeader && len(value) == 0:
			value = nil
		default:
			w.batch.Header(f.Name, recordField(f.Value))
		}
	}
	w.batch.Record(key, value)
	w.next++
	clear(h)
	w.headers = kept(h)
	return nil
}
