package transcode

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/frames/chunk"
)

// Native prepares chunks for a consumer of the stream protocol. The zero value is ready.
type Native struct {
	converter amqp10.Converter
	encoded   []byte // the last converted chunk
}

// Prepare reduces a chunk of a Reader to the entries from the first to the last one that passes
// filters, as in Walker, and reports whether any are left. It copies only routed messages.
func (n *Native) Prepare(s *Source, c *stream.Chunk, filters map[string]bool, offset uint64) bool {
	from, to := passingEntries(c, filters)
	if to == 0 || c.Kind == stream.Routed && !n.convert(s, c) {
		return false
	}
	return trimChunk(c, from, to, offset)
}

// Idle frees a large buffer, for a consumer that has reached the end.
func (n *Native) Idle() { n.encoded = reuse(n.encoded) }

// passingEntries returns the shortest range of indices [from, to) with all entries that pass.
func passingEntries(c *stream.Chunk, filters map[string]bool) (from, to int) {
	if filters == nil {
		return 0, int(c.Entries)
	}
	for i := range int(c.Entries) {
		if filters[string(c.FilterValue(i))] {
			if to == 0 {
				from = i
			}
			to = i + 1
		}
	}
	return from, to
}

// convert replaces the data of a routed chunk with AMQP 1.0 messages.
func (n *Native) convert(s *Source, c *stream.Chunk) bool {
	b := n.encoded[:0]
	for e, rest := chunk.Cut(c.Data); e != nil; e, rest = chunk.Cut(rest) {
		m, err := store.FromStream(e.Message(), nil)
		if err != nil {
			s.OnDamage(err)
			return false
		}
		at := len(b)
		b = n.converter.AppendEntry(append(b, 0, 0, 0, 0), m, s.Codecs[m.Encoding])
		binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-chunk.MessageHeader))
		m.Release()
	}
	n.encoded, c.Data, c.Buf, c.CRC = b, b, nil, crc32.ChecksumIEEE(b)
	return true
}

// trimChunk keeps the entries [from, to), except those that end before offset. Clients are meant to
// skip the latter, but the Java client does not when a single active consumer takes over. It
// reports whether any entries are left.
func trimChunk(c *stream.Chunk, from, to int, offset uint64) bool {
	if from == 0 && to == int(c.Entries) && c.First >= offset {
		return true
	}
	rest, size := c.Data, 0
	c.Entries, c.Records = 0, 0
	for i := range to {
		var e chunk.Entry
		e, rest = chunk.Cut(rest)
		if next := c.First + uint64(e.Records()); c.Entries == 0 && (i < from || next <= offset) {
			c.First, c.Data = next, rest
			continue
		}
		c.Entries++
		c.Records += uint32(e.Records())
		size += len(e)
	}
	c.Data = c.Data[:size]
	c.CRC = crc32.ChecksumIEEE(c.Data)
	return c.Entries > 0
}
