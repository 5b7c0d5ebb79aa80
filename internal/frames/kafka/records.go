package kafka

import (
	"bytes"
	"errors"

	"github.com/golang/snappy"

	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/pool"
)

// MaxExpanded limits the uncompressed size of a compressed batch.
const MaxExpanded = 64 << 20

// Record is one record. Its slices are valid until Records.Close, and nil if they are null.
type Record struct {
	Offset     uint64
	Timestamp  int64 // Unix ms, or -1
	Key, Value []byte
	headers    []byte
}

// Headers yields the headers in order.
func (r *Record) Headers(yield func(name string, value []byte) bool) {
	for d := (decoder{rest: r.headers}); len(d.rest) > 0; {
		if !yield(borrowed(d.take(d.varint())), d.take(d.varint())) {
			return
		}
	}
}

// Records iterates over the records of a batch. The zero value has none.
type Records struct {
	d         decoder
	offset    uint64
	timestamp int64
	stamped   bool      // all records have that timestamp, which is the broker's
	buf       *pool.Buf // the decompressed records
}

// Records decompresses the batch, which may block. The caller closes the result.
func (b Batch) Records() (Records, *Error) {
	all := Records{offset: b.Offset(), timestamp: int64(be.Uint64(b[atTimestamp:]))}
	if b.attributes()&logAppendTime != 0 {
		all.timestamp, all.stamped = int64(be.Uint64(b[atMaxTimestamp:])), true
	}
	all.d.rest = b[BatchHeader:]
	var err error
	switch compression := byte(b.attributes() & compressionMask); compression {
	case 0:
		return all, nil
	case snappyCompression:
		all.buf, err = expandSnappy(all.d.rest)
	default: // the stream protocol has the same numbers and formats
		all.buf, err = chunk.Decompress(all.d.rest, compression, MaxExpanded)
	}
	if errors.Is(err, chunk.ErrTooLarge) {
		return Records{}, Errorf(MessageTooLarge, "the record batch expands to more than %d bytes; use smaller batches", MaxExpanded)
	}
	if err != nil {
		return Records{}, Errorf(InvalidRecord, "cannot decompress the record batch: %v", err)
	}
	all.d.rest = all.buf.B
	return all, nil
}

// Next reads a record. It reports false after the last one, and for a malformed one.
func (all *Records) Next(r *Record) bool {
	if len(all.d.rest) == 0 {
		return false
	}
	d := decoder{rest: all.d.take(all.d.varint())}
	d.take(1) // attributes, which have no meaning yet
	r.Timestamp = all.timestamp + d.varlong()
	if all.stamped {
		r.Timestamp = all.timestamp
	}
	r.Offset = all.offset + uint64(d.varint())
	r.Key = d.take(d.varint())
	r.Value = d.take(d.varint())
	headers := d.varint()
	r.headers = d.rest
	for ; headers > 0 && !d.malformed; headers-- {
		if d.take(d.varint()) == nil { // a name cannot be null
			return false
		}
		d.take(d.varint())
	}
	return !d.malformed && headers == 0 && len(d.rest) == 0
}

// Close frees the decompressed records. It may be repeated.
func (all *Records) Close() {
	if all.buf != nil {
		all.buf.Release()
	}
	*all = Records{}
}

const snappyCompression = 2

// The Java client sends a header with this prefix and two version numbers, and then Snappy blocks
// that follow their sizes. Other clients send one bare block.
var xerialMagic = []byte("\x82SNAPPY\x00")

const xerialHeader = 16

// expandSnappy uses the reference decoder. That of klauspost/compress also accepts S2, which
// consumers could not read.
func expandSnappy(src []byte) (*pool.Buf, error) {
	size := 0
	err := eachSnappyBlock(src, func(block []byte) error {
		const maxRatio = 32 // three bytes of the format yield at most 64
		n, err := snappy.DecodedLen(block)
		if n > maxRatio*len(block) {
			return snappy.ErrCorrupt
		}
		size += n
		return err
	})
	if err == nil && size > MaxExpanded {
		err = chunk.ErrTooLarge
	}
	if err != nil {
		return nil, err
	}
	buf := pool.Get(size, pool.Messages)
	rest := buf.B
	err = eachSnappyBlock(src, func(block []byte) error {
		decoded, err := snappy.Decode(rest, block)
		rest = rest[len(decoded):]
		return err
	})
	if err != nil {
		buf.Release()
		return nil, err
	}
	return buf, nil
}

func eachSnappyBlock(src []byte, visit func(block []byte) error) error {
	if len(src) < xerialHeader || !bytes.HasPrefix(src, xerialMagic) {
		return visit(src)
	}
	for d := (decoder{rest: src[xerialHeader:]}); len(d.rest) > 0; {
		err := visit(d.take(d.length())) // a truncated block is nil, which is corrupt
		if err != nil {
			return err
		}
	}
	return nil
}
