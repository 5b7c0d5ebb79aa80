package store

import (
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
)

// streamed is a message of an atomic batch for one stream.
type streamed struct {
	log    *stream.Log
	msg    *message.Message
	filter string
}

// PublishToStream adds a message and makes the batch atomic. The stream gets the message in Append,
// because an offset cannot be taken back. The store must be durable.
func (b *Batch) PublishToStream(l *stream.Log, m *message.Message, filter string) {
	m.Retain(1)
	b.streamed = append(b.streamed, streamed{l, m, filter})
}

// marker ends a Kafka transaction in one stream.
type marker struct {
	log *stream.Log
	stream.Marker
	now int64
}

// EndTransaction adds a marker and makes the batch atomic. The store must be durable.
func (b *Batch) EndTransaction(l *stream.Log, m stream.Marker, now int64) {
	b.markers = append(b.markers, marker{l, m, now})
}

// CommitStream returns a position whose commit makes all appends to l so far durable.
func (s *Store) CommitStream(l *stream.Log) Position {
	if s.j == nil {
		l.CommitInMemory()
		return 0
	}
	return s.Barrier()
}

// AppendToStream appends m in the format of a publish record.
func AppendToStream(l *stream.Log, m *message.Message, filter string, now int64) {
	var head [maxHeadSize]byte
	l.AppendRouted(encodeHead(&head, m), m.Bytes(), filter, now)
}

// AppendToChunk is AppendToStream for a chunk in memory.
func AppendToChunk(c *stream.Chunk, m *message.Message, filter string) {
	var head [maxHeadSize]byte
	c.AppendRouted(encodeHead(&head, m), m.Bytes(), filter)
}

// FromStream reverses AppendToStream. If rewrite is not nil, its result replaces the properties.
func FromStream(entry []byte, rewrite func(message.Attributes, []byte) (message.Attributes, []byte)) (*message.Message, error) {
	r, err := parseRecord(entry)
	if err != nil {
		return nil, err
	}
	if rewrite != nil {
		r.Attributes, r.props = rewrite(r.Attributes, r.props)
	}
	m := message.New(r.Attributes, r.exchange, r.key, r.props, len(r.body))
	copy(m.Body(), r.body)
	return m, nil
}

// CommitStreamSoon is CommitStream, but the commit may wait a few milliseconds for further appends.
func (s *Store) CommitStreamSoon(l *stream.Log) Position {
	if s.j == nil {
		return s.CommitStream(l)
	}
	s.j.Lock()
	defer s.j.UnlockDeferred()
	return s.j.Barrier()
}
