package kafka

import (
	"encoding/binary"
	"hash/crc32"
	"math"
)

// The positions of the fields of a record batch, version 2. Its checksum covers the bytes from the
// attributes on, so the broker can assign the offset without computing it again.
const (
	atLength       = 8
	atLeaderEpoch  = 12
	atMagic        = 16
	atCRC          = 17
	atAttributes   = 21
	atLastDelta    = 23
	atTimestamp    = 27
	atMaxTimestamp = 35
	atProducer     = 43
	atEpoch        = 51
	atSequence     = 53
	atCount        = 57

	// BatchHeader is the number of bytes before the records.
	BatchHeader = 61

	magic = 2
)

// The attributes of a batch.
const (
	compressionMask = 7
	logAppendTime   = 1 << 3
	transactional   = 1 << 4
	control         = 1 << 5
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errRecords = &Error{InvalidRecord, "the records do not match the count, the sizes or the offsets of their batch"}

// Batch is one complete record batch, as returned by CutBatch.
type Batch []byte

// CutBatch splits the first batch off b. The batch is nil if b does not start with a complete one.
func CutBatch(b []byte) (batch Batch, rest []byte) {
	if len(b) < BatchHeader {
		return nil, b
	}
	size := atLeaderEpoch + int64(be.Uint32(b[atLength:]))
	if size < BatchHeader || size > int64(len(b)) {
		return nil, b
	}
	return b[:size], b[size:]
}

// Offset returns the offset of the first record, even if compaction has removed that.
func (b Batch) Offset() uint64 { return be.Uint64(b) }

// BaseTimestamp returns the time to which the records' timestamps are relative, in Unix ms.
func (b Batch) BaseTimestamp() int64 { return int64(be.Uint64(b[atTimestamp:])) }

// End returns the offset after the last record. Compaction can leave gaps before that.
func (b Batch) End() uint64 { return b.Offset() + uint64(be.Uint32(b[atLastDelta:])) + 1 }

// Count returns the number of records.
func (b Batch) Count() int { return int(int32(be.Uint32(b[atCount:]))) }

// Compressed reports whether Records has to decompress.
func (b Batch) Compressed() bool { return b.attributes()&compressionMask != 0 }

func (b Batch) attributes() uint16 { return be.Uint16(b[atAttributes:]) }

// Place assigns the offset. It leaves the leader epoch unknown, so that clients do not check for
// truncation. Committed records are never truncated.
func (b Batch) Place(offset uint64) {
	be.PutUint64(b, offset)
	be.PutUint32(b[atLeaderEpoch:], math.MaxUint32)
}

// Producer returns the idempotent producer of the batch. Without one, id is negative.
func (b Batch) Producer() (id int64, epoch int16, sequence int32) {
	return int64(be.Uint64(b[atProducer:])), int16(be.Uint16(b[atEpoch:])), int32(be.Uint32(b[atSequence:]))
}

// Checked is a batch that a producer may store.
type Checked struct {
	Batch
	Newest   int64 // the highest timestamp of its records. Some clients leave the header's empty.
	Expanded int   // bytes of its records without compression

	Oldest     int64 // the lowest timestamp of the records that have one, or math.MaxInt64
	AppendTime int64 // for the response: the time that the broker has given the records, or -1
	largest    int   // bytes of one record with its length field
	Keyless    bool  // one of its records has a null key

	RefusedBy *RecordRules // nil unless single records have caused a refusal; see Enforce

	// OwnEpoch is set by the caller if each transaction of the producer has a new epoch, so that its
	// sequence numbers start at 0.
	OwnEpoch bool
}

// Check validates what a producer sent for one partition, including every record. For a compressed
// batch it may block, so it must not run on an event loop then.
func Check(records []byte) (c Checked, e *Error) {
	b, e := checkHeader(records)
	if e != nil {
		return c, e
	}
	all, e := b.Records()
	if e != nil {
		return Checked{Expanded: MaxExpanded}, e // the failure may have cost that much
	}
	defer all.Close()
	c = Checked{Batch: b, Newest: -1, Expanded: len(all.d.rest), Oldest: math.MaxInt64, AppendTime: -1}
	var r Record
	for i := range uint64(b.Count()) {
		before := len(all.d.rest)
		if !all.Next(&r) || r.Offset != b.Offset()+i {
			return c, errRecords
		}
		c.Newest = max(c.Newest, r.Timestamp)
		if r.Timestamp != -1 {
			c.Oldest = min(c.Oldest, r.Timestamp)
		}
		c.largest = max(c.largest, before-len(all.d.rest))
		c.Keyless = c.Keyless || r.Key == nil
	}
	if len(all.d.rest) > 0 {
		return c, errRecords
	}
	return c, nil
}

func checkHeader(records []byte) (Batch, *Error) {
	if len(records) > atMagic && records[atMagic] != magic {
		return nil, Errorf(InvalidRecord, "message format %d is not supported; use a client for Kafka 0.11 or later", records[atMagic])
	}
	b, rest := CutBatch(records)
	if b == nil || len(rest) > 0 {
		return nil, Errorf(InvalidRecord, "a partition of a Produce request must have exactly one record batch")
	}
	id, epoch, sequence := b.Producer()
	switch {
	case crc32.Checksum(b[atAttributes:], castagnoli) != be.Uint32(b[atCRC:]):
		return nil, Errorf(CorruptMessage, "the record batch does not match its checksum")
	case b.attributes()&control != 0:
		return nil, Errorf(InvalidRecord, "clients cannot write control records")
	case b.Transactional() && id < 0:
		return nil, Errorf(InvalidRecord, "a transactional batch needs a producer ID")
	case b.attributes()&logAppendTime != 0:
		return nil, Errorf(InvalidTimestamp, "producers must use the timestamp type CreateTime")
	case b.Count() <= 0 || int(be.Uint32(b[atLastDelta:])) != b.Count()-1:
		return nil, errRecords
	case id >= 0 && (epoch < 0 || sequence < 0):
		return nil, Errorf(InvalidRecord, "a batch with a producer ID needs an epoch and a sequence number")
	}
	return b, nil
}

// Builder encodes an uncompressed batch whose records have the broker's timestamp.
type Builder struct {
	batch, headers []byte
	records        int
	headerCount    int
}

// Reset discards the batch and keeps the memory.
func (w *Builder) Reset() {
	w.batch = append(w.batch[:0], make([]byte, BatchHeader)...)
	w.records = 0
}

// Size returns the bytes of the batch so far.
func (w *Builder) Size() int { return len(w.batch) }

// Header adds a header to the next record. A nil value is null.
func (w *Builder) Header(name string, value []byte) {
	w.headers = append(binary.AppendVarint(w.headers, int64(len(name))), name...)
	w.headers = appendNullable(w.headers, value)
	w.headerCount++
}

// Record adds a record. A nil key or value is null.
func (w *Builder) Record(key, value []byte) {
	const attributesAndTimestamp = 2 // both are 0
	size := attributesAndTimestamp + varintSize(w.records) + varintSize(len(key)) + len(key) +
		varintSize(len(value)) + len(value) + varintSize(w.headerCount) + len(w.headers)
	b := append(binary.AppendVarint(w.batch, int64(size)), 0, 0)
	b = binary.AppendVarint(b, int64(w.records))
	b = appendNullable(appendNullable(b, key), value)
	w.batch = append(binary.AppendVarint(b, int64(w.headerCount)), w.headers...)
	w.headers, w.headerCount = w.headers[:0], 0
	w.records++
}

// Finish returns the batch, or nil if it has no records. It is valid until the next Reset.
func (w *Builder) Finish(offset uint64, timestamp int64) Batch {
	if w.records == 0 {
		return nil
	}
	b := Batch(w.batch)
	b.Place(offset)
	be.PutUint32(b[atLength:], uint32(len(b)-atLeaderEpoch))
	b[atMagic] = magic
	be.PutUint16(b[atAttributes:], logAppendTime)
	be.PutUint32(b[atLastDelta:], uint32(w.records-1))
	be.PutUint64(b[atTimestamp:], uint64(timestamp))
	be.PutUint64(b[atMaxTimestamp:], uint64(timestamp))
	for i := atProducer; i < atCount; i++ {
		b[i] = 0xff // -1 as producer ID, epoch and sequence
	}
	be.PutUint32(b[atCount:], uint32(w.records))
	be.PutUint32(b[atCRC:], crc32.Checksum(b[atAttributes:], castagnoli))
	return b
}

func appendNullable(dst, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

// varintSize is also correct for a null field, because -1 and 0 both take one byte.
func varintSize(n int) int {
	var b [binary.MaxVarintLen64]byte
	return binary.PutVarint(b[:], int64(n))
}
