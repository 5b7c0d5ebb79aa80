package kafka

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io"
	"slices"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// The compression types beside snappyCompression.
const (
	gzipCompression = 1
	lz4Compression  = 3
	zstdCompression = 4
)

// zstdWindow bounds the encoder's memory, and that of each consumer's decoder.
const zstdWindow = 1 << 20

// Filter removes records from stored batches. It keeps its encoders and buffers between calls. The
// zero value is ready.
type Filter struct {
	plain []byte
	gzip  *gzip.Writer
	lz4   *lz4.Writer
	zstd  *zstd.Encoder
}

// Append appends b with only the records whose offsets keep accepts, or nothing if there are none.
// The remaining records keep their bytes, and the batch keeps its base offset, its producer and its
// compression type. It may block, like Batch.Records.
func (f *Filter) Append(dst []byte, b Batch, keep func(offset uint64) bool) ([]byte, error) {
	all, e := b.Records()
	if e != nil {
		return dst, errors.New(e.Text)
	}
	defer all.Close()
	var r Record
	var count, last uint32
	f.plain = f.plain[:0]
	for rest := all.d.rest; len(rest) > 0; rest = all.d.rest {
		if !all.Next(&r) || all.d.malformed {
			return dst, errors.New(errRecords.Text)
		}
		if keep(r.Offset) {
			f.plain = append(f.plain, rest[:len(rest)-len(all.d.rest)]...)
			last = uint32(r.Offset - b.Offset())
			count++
		}
	}
	if count == 0 {
		return dst, nil
	}
	out, err := f.compress(append(dst, b[:BatchHeader]...), byte(b.attributes()&compressionMask))
	if err != nil {
		return dst, err
	}
	b = out[len(dst):]
	be.PutUint32(b[atLength:], uint32(len(b)-atLeaderEpoch))
	// Kafka keeps the original last offset for its producer state, which FireMQ stores elsewhere. A
	// fetch that returns this batch therefore always has a record at or after the requested offset.
	be.PutUint32(b[atLastDelta:], last)
	be.PutUint32(b[atCount:], count)
	be.PutUint32(b[atCRC:], crc32.Checksum(b[atAttributes:], castagnoli))
	return out, nil
}

// compress appends f.plain.
func (f *Filter) compress(dst []byte, compression byte) (_ []byte, err error) {
	switch compression {
	case snappyCompression:
		dst = slices.Grow(dst, snappy.MaxEncodedLen(len(f.plain)))
		block := snappy.Encode(dst[len(dst):cap(dst)], f.plain)
		return dst[:len(dst)+len(block)], nil
	case gzipCompression:
		if f.gzip == nil {
			f.gzip = gzip.NewWriter(nil)
		}
		return f.stream(dst, f.gzip)
	case lz4Compression:
		if f.lz4 == nil {
			f.lz4 = lz4.NewWriter(nil)
			err = f.lz4.Apply(lz4.BlockSizeOption(lz4.Block64Kb)) // a consumer allocates one block
		}
		if err != nil {
			return nil, err
		}
		return f.stream(dst, f.lz4)
	case zstdCompression:
		if f.zstd == nil { // a concurrency of 1 starts no goroutines
			f.zstd, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(zstdWindow))
		}
		if err != nil {
			return nil, err
		}
		return f.zstd.EncodeAll(f.plain, dst), nil
	}
	return append(dst, f.plain...), nil
}

type compressor interface {
	io.WriteCloser
	Reset(io.Writer)
}

func (f *Filter) stream(dst []byte, w compressor) ([]byte, error) {
	out := bytes.NewBuffer(dst)
	w.Reset(out)
	_, err := w.Write(f.plain)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}
