// Package chunk encodes the entries of a stream chunk. The stream protocol and the segment files
// share this format, so a stored chunk is sent without being decoded. Integers are big-endian.
//
//	message  0 (1 bit), size (31 bits), data
//	batch    1 (1 bit), compression (3), zero (4), records u16, uncompressed size u32, size u32, data
//
// The uncompressed data of a batch is a sequence of message entries.
package chunk

import "encoding/binary"

const (
	// MessageHeader is the number of bytes before the data of a message entry.
	MessageHeader = 4
	batchHeader   = 11
)

var be = binary.BigEndian

// Entry is one complete entry, as returned by Cut.
type Entry []byte

// Cut splits the first entry off b. The entry is nil if b does not start with a complete one.
func Cut(b []byte) (e Entry, rest []byte) {
	header := MessageHeader
	if len(b) > 0 && Entry(b).IsBatch() {
		header = batchHeader
	}
	if len(b) < header {
		return nil, b
	}
	end := uint64(header) + uint64(be.Uint32(b[header-4:]))
	if end > uint64(len(b)) {
		return nil, b
	}
	return b[:end], b[end:]
}

// IsBatch reports whether e is a sub-entry batch.
func (e Entry) IsBatch() bool { return e[0]&0x80 != 0 }

// Records returns the number of messages in e.
func (e Entry) Records() int {
	if e.IsBatch() {
		return int(be.Uint16(e[1:]))
	}
	return 1
}

// Message returns the data of an entry that is not a batch.
func (e Entry) Message() []byte { return e[MessageHeader:] }

// Compressed reports whether e is a compressed batch.
func (e Entry) Compressed() bool { return e.IsBatch() && e.compression() != none }

// ExpandedSize returns the uncompressed size that a batch declares.
func (e Entry) ExpandedSize() int64 { return int64(be.Uint32(e[3:])) }

func (e Entry) compression() byte { return e[0] >> 4 & 7 }

// Published is an entry with the attributes that its publisher gave it.
type Published struct {
	ID     uint64
	Filter []byte // empty: no filter value
	Entry  Entry
}
