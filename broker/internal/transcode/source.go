// Package transcode reads a stream for clients of every protocol. A chunk holds routed messages,
// entries of the stream protocol or Kafka batches, and this package converts each to the others.
//
// Each type belongs to one goroutine at a time.
package transcode

import (
	"errors"
	"unsafe"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
)

// The headers that carry what a stream stores beside a message.
const (
	FilterHeader = "x-stream-filter-value"
	OffsetHeader = "x-stream-offset"

	kafkaKeyHeader       = "x-kafka-key"
	kafkaNullHeader      = "x-kafka-null-value"
	kafkaTimestampHeader = "timestamp_in_ms" // as RabbitMQ's timestamp interceptor calls it
)

// Source is all that a reader needs of a stream. It is immutable.
type Source struct {
	Log    *stream.Log
	Name   string
	Codecs *[256]message.Codec
	// Addresses may be nil. It is called once per chunk, and may take the topology lock.
	Addresses func() *Addresses

	// OnDamage reports corrupt data that a reader skips, and OnFailure an error of the disk.
	OnDamage, OnFailure func(error)
}

// nextIntact is Reader.Next, but reports and skips damage.
func (s *Source) nextIntact(r *stream.Reader) (*stream.Chunk, error) {
	for {
		c, err := r.Next()
		if _, damaged := errors.AsType[*stream.Damage](err); damaged {
			s.OnDamage(err)
			continue
		}
		offloaded := err == stream.ErrCold || errors.Is(err, stream.ErrUnavailable) // package offload reports those
		if err != nil && err != stream.ErrExpired && err != stream.ErrDeleted && !offloaded {
			s.OnFailure(err)
		}
		return c, err
	}
}

// maxScratch is the capacity up to which a scratch slice is reused.
const maxScratch = 1 << 14

// reuse empties s, or drops it if one large message has grown it.
func reuse[T any](s []T) []T {
	if cap(s) > maxScratch {
		return nil
	}
	return s[:0]
}

// bytesOf views s as bytes that must not be changed. The result is never nil.
func bytesOf(s string) []byte {
	if s == "" {
		return []byte{}
	}
	return unsafe.Slice(unsafe.StringData(s), len(s))
}
