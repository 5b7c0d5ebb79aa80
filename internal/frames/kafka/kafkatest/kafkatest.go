// Package kafkatest is a minimal Kafka client for tests. It uses kmsg, and so shares no code with
// the parsers that it feeds.
package kafkatest

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Request returns a whole frame with the correlation ID 1.
func Request(r kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, r, 1)
}

// Values returns one record for each value.
func Values(values ...string) (records []kmsg.Record) {
	for _, v := range values {
		records = append(records, kmsg.Record{Value: []byte(v)})
	}
	return records
}

// Batch encodes records without a producer ID. Their timestamps are their TimestampDelta64.
func Batch(compression int16, records ...kmsg.Record) []byte {
	return Encode(Unsealed(compression, records...))
}

// Sequenced is Batch for an idempotent producer.
func Sequenced(producer int64, epoch int16, sequence int32, records ...kmsg.Record) []byte {
	b := Unsealed(0, records...)
	b.ProducerID, b.ProducerEpoch, b.FirstSequence = producer, epoch, sequence
	return Encode(b)
}

// Unsealed returns a batch whose fields can be changed before Encode.
func Unsealed(compression int16, records ...kmsg.Record) kmsg.RecordBatch {
	var plain []byte
	for i, r := range records {
		r.OffsetDelta, r.Length = int32(i), 0
		r.Length = int32(len(r.AppendTo(nil)) - 1) // without the one byte of the length 0
		plain = r.AppendTo(plain)
	}
	return kmsg.RecordBatch{
		Magic: 2, Attributes: compression, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		NumRecords: int32(len(records)), LastOffsetDelta: int32(len(records) - 1), Records: Compress(compression, plain),
	}
}

// Encode fills in the length and the checksum.
func Encode(b kmsg.RecordBatch) []byte { return Seal(b.AppendTo(nil)) }

// Seal corrects the length and the checksum of an encoded batch in place.
func Seal(b []byte) []byte {
	const lengthEnd, crcEnd = 12, 21
	if len(b) >= crcEnd {
		binary.BigEndian.PutUint32(b[lengthEnd-4:], uint32(len(b)-lengthEnd))
		binary.BigEndian.PutUint32(b[crcEnd-4:], crc32.Checksum(b[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	}
	return b
}

// Compress applies the codec with Kafka's number. Writes to memory cannot fail.
func Compress(compression int16, plain []byte) []byte {
	var out bytes.Buffer
	var w io.WriteCloser
	switch compression {
	case 1:
		w = gzip.NewWriter(&out)
	case 2:
		return snappy.Encode(nil, plain)
	case 3:
		blocks := lz4.NewWriter(&out)
		blocks.Apply(lz4.BlockSizeOption(lz4.Block64Kb)) // as Kafka's Java client; the size is valid
		w = blocks
	case 4:
		w, _ = zstd.NewWriter(&out, zstd.WithEncoderConcurrency(1))
	default:
		return plain
	}
	w.Write(plain)
	w.Close()
	return out.Bytes()
}
