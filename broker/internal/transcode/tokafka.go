package transcode

import (
	"errors"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// recordField reverses headerValue. Other types become their text.
func recordField(v table.Value) []byte {
	if v.Kind == table.Void {
		return nil
	}
	return bytesOf(v.String())
}

// KafkaConverter is the scratch space for converting messages to records. The zero value is ready.
type KafkaConverter struct {
	batch     kafka.Builder
	decoder   Decoder
	headers   table.Table
	addresses *Addresses // for the current chunk
}

// convert returns a batch with the messages of c from an offset on. It ends at about limit
// bytes. If the first message is corrupt, the batch is nil and resume lies after it.
// Otherwise resume is the batch's first offset.
func (w *KafkaConverter) convert(s *Source, c *stream.Chunk, from uint64, limit int) (batch []byte, resume uint64) {
	from = max(from, c.First)
	w.batch.Reset()
	w.addresses = s.addresses()
	var walker Walker
	walker.Start(c, from)
	defer walker.Close()
	var err error
	next := from
	for err == nil && walker.Next() {
		if size := w.batch.Size(); size > kafka.BatchHeader && size+chunk.MessageHeader+len(walker.Entry) > limit {
			break
		}
		err = walker.Err
		if err == nil {
			err = w.addMessage(s, c.Kind, walker.Entry)
		}
		if err == nil {
			next = walker.End
		}
	}
	switch {
	case next > from:
		return w.batch.Finish(from, c.Timestamp), from
	case err == nil:
		s.OnDamage(errShortChunk)
		return nil, c.End()
	}
	s.OnDamage(err)
	return nil, walker.End
}

var errShortChunk = errors.New("the chunk has fewer entries than its header says")

func (w *KafkaConverter) addMessage(s *Source, kind stream.Kind, entry []byte) error {
	m, err := w.decoder.Message(s, kind, entry)
	if err != nil {
		return err
	}
	defer m.Release()
	key, value, _ := w.split(s, m, &w.batch)
	w.batch.Record(key, value)
	return nil
}

// Keys finds the keys of decoded messages. Reset must precede its use.
type Keys struct {
	source    *Source
	converter KafkaConverter
}

// Reset reads the current addresses of a stream.
func (k *Keys) Reset(s *Source) { k.source, k.converter.addresses = s, s.addresses() }

// Of returns the key that Kafka consumers see, which aliases m or is nil, and whether the value is null.
func (k *Keys) Of(m *message.Message) (key []byte, tombstone bool) {
	key, value, _ := k.converter.split(k.source, m, nil)
	return key, value == nil
}

// split returns the key and the value of a message's record, and whether a header gave the key. It
// adds the record's headers to batch, unless that is nil.
func (w *KafkaConverter) split(s *Source, m *message.Message, batch *kafka.Builder) (key, value []byte, explicit bool) {
	value = m.Body()
	if !w.addresses.include(m) {
		key = m.Key()
	}
	h := w.headers[:0]
	if m.HasHeaders {
		h = s.Codecs[m.Encoding].Headers(h, m.Props())
	}
	for _, f := range h {
		switch {
		case f.Name == kafkaKeyHeader:
			key, explicit = recordField(f.Value), true
		case f.Name == kafkaNullHeader && len(value) == 0:
			value = nil
		case batch != nil:
			batch.Header(f.Name, recordField(f.Value))
		}
	}
	clear(h)
	w.headers = reuse(h)
	return key, value, explicit
}
