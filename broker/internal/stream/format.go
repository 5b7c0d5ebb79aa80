package stream

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
)

// A segment is a sequence of chunks. A chunk is a little-endian header, data and a trailer.
//
//	0  magic "FMQS"     4 kind u8       6 entries u16    8 records u32   12 CRC-32 of the data
//	16 timestamp i64   24 first offset u64              32 data size u32 36 trailer size u32
//	40 bytes of the file that were fsynced when the chunk was made, u64
//	48 CRC-32 of the trailer                            52 CRC-32 of the bytes 0 to 51
//
// The last checksum starts from the segment's salt and the chunk's position, so bytes inside a
// message cannot pass for a header. A reader can therefore find the next chunk from any position,
// which replaces an index and limits the effect of damage to one chunk.
const (
	magic      = "FMQS"
	headerSize = 56
)

var le = binary.LittleEndian

// Kind says what the data of a chunk is. It is part of the disk format.
type Kind uint8

const (
	// Native chunks have entries from the stream protocol, which are AMQP 1.0 messages.
	Native Kind = iota + 1
	// Routed chunks have entries in the format of the journal's publish records.
	Routed
	// state starts a segment. It has the stream's definition as data, and all tracked values.
	state
	// Kafka chunks have record batches as their producers sent them, except for the offsets.
	Kafka
)

// Header describes a chunk. First never decreases within a stream, nor Timestamp within a segment.
type Header struct {
	Kind      Kind
	Entries   uint16
	Records   uint32
	CRC       uint32 // IEEE, of the data
	Timestamp int64  // Unix ms of the newest message in or before the chunk
	First     uint64 // offset

	dataSize, trailerSize uint32
	commit                int64
	trailerCRC            uint32
}

// End returns the offset after the chunk's last message.
func (h *Header) End() uint64 { return h.First + uint64(h.Records) }

func (h *Header) size() int64 { return headerSize + int64(h.dataSize) + int64(h.trailerSize) }

// seal writes the header of the chunk b, which is stored at pos.
func (h *Header) seal(b []byte, salt uint32, pos, commit int64) {
	data, trailer := b[headerSize:][:h.dataSize], b[headerSize+h.dataSize:]
	copy(b, magic)
	b[4], b[5] = byte(h.Kind), 0
	le.PutUint16(b[6:], h.Entries)
	le.PutUint32(b[8:], h.Records)
	le.PutUint32(b[12:], crc32.ChecksumIEEE(data))
	le.PutUint64(b[16:], uint64(h.Timestamp))
	le.PutUint64(b[24:], h.First)
	le.PutUint32(b[32:], h.dataSize)
	le.PutUint32(b[36:], uint32(len(trailer)))
	le.PutUint64(b[40:], uint64(commit))
	le.PutUint32(b[48:], crc32.ChecksumIEEE(trailer))
	le.PutUint32(b[52:], headerCRC(b, salt, pos))
}

func headerCRC(b []byte, salt uint32, pos int64) uint32 {
	return crc32.Update(salt+uint32(pos), crc32.IEEETable, b[:headerSize-4])
}

func parseHeader(b []byte, salt uint32, pos int64) (h Header, ok bool) {
	if len(b) < headerSize || string(b[:4]) != magic || le.Uint32(b[52:]) != headerCRC(b, salt, pos) {
		return h, false
	}
	return decodeHeader(b), true
}

func decodeHeader(b []byte) Header {
	return Header{
		Kind: Kind(b[4]), Entries: le.Uint16(b[6:]), Records: le.Uint32(b[8:]), CRC: le.Uint32(b[12:]),
		Timestamp: int64(le.Uint64(b[16:])), First: le.Uint64(b[24:]),
		dataSize: le.Uint32(b[32:]), trailerSize: le.Uint32(b[36:]),
		commit: int64(le.Uint64(b[40:])), trailerCRC: le.Uint32(b[48:]),
	}
}

// Tag is the type of a trailer field: tag u8, value uvarint, name length uvarint, name.
type Tag uint8

const (
	filterValue Tag = iota + 1 // the name is the filter value of the entry with that index
	// Sequence is the highest publishing ID of a named publisher.
	Sequence
	// Offset is the offset that a named consumer stored.
	Offset
	produced   // a batch of an idempotent Kafka producer; see appendProduced
	recordTime // see recordTimeKey

	// Since data format 8.
	startOffset        // see startKey
	transactionOpened  // at the first offset of a producer's transaction
	transactionEnded   // at its marker
	transactionAborted // follows transactionEnded, and also has the first offset
	earlierAborts      // in a state chunk: earlier segments may have transactionAborted fields
	cleanOffset        // see cleanKey
	mark               // see Mark; the name has its offsets

	// This needs no data format, because earlier releases keep a value with an unknown tag.
	gap // the end of one of the Gaps; the name has its first offset and its time
)

// Key identifies a tracked value.
type Key struct {
	Tag  Tag
	Name string
}

func appendField[T string | []byte](b []byte, tag Tag, name T, value uint64) []byte {
	b = binary.AppendUvarint(append(b, byte(tag)), value)
	return append(binary.AppendUvarint(b, uint64(len(name))), name...)
}

func appendTracked(b []byte, values map[Key]uint64) []byte {
	for key, value := range values {
		b = appendField(b, key.Tag, key.Name, value)
	}
	return b
}

// cutField returns the tag 0 at the end of a trailer.
func cutField(b []byte) (tag Tag, name []byte, value uint64, rest []byte) {
	if len(b) == 0 {
		return 0, nil, 0, nil
	}
	value, n := binary.Uvarint(b[1:])
	if n <= 0 {
		return 0, nil, 0, nil
	}
	size, m := binary.Uvarint(b[1+n:])
	if m <= 0 || size > uint64(len(b)-1-n-m) {
		return 0, nil, 0, nil
	}
	rest = b[1+n+m:]
	return Tag(b[0]), rest[:size], value, rest[size:]
}

// tracking is what a stream remembers beside its messages.
type tracking struct {
	tracked      map[Key]uint64
	producers    producers
	transactions transactions
}

func newTracking() tracking { return tracking{tracked: map[Key]uint64{}, producers: producers{}} }

// appendTracking encodes everything except the aborted ranges as trailer fields.
func (t *tracking) appendTracking(b []byte) []byte {
	return t.transactions.appendOpen(t.producers.appendTo(appendTracked(b, t.tracked)))
}

// applyTrailer copies the tracked values, the producers and the transactions of a trailer.
func (t *tracking) applyTrailer(trailer []byte) {
	for tag, name, value, rest := cutField(trailer); tag != 0; tag, name, value, rest = cutField(rest) {
		switch tag {
		case filterValue, mark:
		case produced:
			t.producers.apply(name, value)
		case transactionOpened, transactionEnded, transactionAborted, earlierAborts:
			t.transactions.apply(tag, name, value)
		default:
			t.tracked[Key{tag, string(name)}] = value
		}
	}
}

// segment describes a file. Its first four fields are in the file's name.
type segment struct {
	number    uint64 // rises by one within the stream, except after damage
	first     uint64 // offset
	after     int64  // Unix ms of the newest message before the segment
	salt      uint32
	offloaded bool   // it has no local file
	size      int64  // including the chunks that are not in the file yet
	skipped   uint64 // unused offsets just before first
	base      int64  // address of its first byte; see Log

	// recordsAfter is the highest record timestamp before the segment, or noRecordTime. It is 0 until
	// loadRecordTime has read it.
	recordsAfter int64
	marker       lastMarker

	compacted
}

func (s *segment) name(id uint64) string {
	name := fmt.Sprintf("%d-%010d-%d-%d-%08x", id, s.number, s.first, s.after, s.salt)
	if s.generation > 0 {
		name += fmt.Sprintf("-%d-%d-%d-%d", s.oldest, s.generation, s.removed, s.marked)
	}
	return name + ".seg"
}

func (s *segment) sameFile(o *segment) bool {
	return s.number == o.number && s.first == o.first && s.after == o.after && s.salt == o.salt
}

// below returns how many bytes of the segment precede an address.
func (s *segment) below(address int64) int64 { return min(max(address-s.base, 0), s.size) }

func parseName(name string) (id uint64, s segment, ok bool) {
	var fields [9]uint64
	rest := strings.TrimSuffix(name, ".seg")
	for i, base := range [...]int{10, 10, 10, 10, 16, 10, 10, 10, 10} {
		if rest == "" {
			break
		}
		var text string
		text, rest, _ = strings.Cut(rest, "-")
		fields[i], _ = strconv.ParseUint(text, base, 64) // an invalid field fails the comparison
	}
	s = segment{number: fields[1], first: fields[2], after: int64(fields[3]), salt: uint32(fields[4])}
	s.compacted = compacted{oldest: fields[5], generation: fields[6], removed: fields[7], marked: int64(fields[8])}
	return fields[0], s, s.name(fields[0]) == name && s.oldest <= s.number
}
