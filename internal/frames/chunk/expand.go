package chunk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/firemq/firemq/pool"
)

// MaxExpanded limits the uncompressed size of one batch.
const MaxExpanded = 16 << 20

// The compression types of a batch.
const (
	none = iota
	gzipped
	snappyFramed
	lz4Framed
	zstandard
)

var errBatch = errors.New("sub-entry batch does not match its declared size or message count")

// slots bounds the CPU and the decoder memory that decompression takes in the whole process.
var slots = make(chan struct{}, 2)

// Expand returns the message entries of a batch, after checking their size and number. The caller
// releases the buffer. For a compressed batch it may block, so it must not run on an event loop.
func (e Entry) Expand() (_ *pool.Buf, err error) {
	data, size := e[batchHeader:], e.ExpandedSize()
	if !e.Compressed() {
		size = int64(len(data))
	}
	if size > MaxExpanded {
		return nil, fmt.Errorf("sub-entry batch expands to %d bytes, above the limit of %d; use smaller batches", size, MaxExpanded)
	}
	var buf *pool.Buf
	if e.Compressed() {
		slots <- struct{}{}
		buf = pool.Get(int(size), pool.Messages)
		err = decompress(buf.B, data, e.compression())
		<-slots
	} else {
		buf = pool.Get(int(size), pool.Messages)
		copy(buf.B, data)
	}
	if err == nil && !holds(buf.B, e.Records()) {
		err = errBatch
	}
	if err != nil {
		buf.Release()
		return nil, err
	}
	return buf, nil
}

// holds reports whether b consists of exactly n messages, and at least one. Batches do not nest.
func holds(b []byte, n int) bool {
	for range n {
		var e Entry
		if e, b = Cut(b); e == nil || e.IsBatch() {
			return false
		}
	}
	return n > 0 && len(b) == 0
}

// decoders are created on first use and recycled, because each has large buffers.
type decoders struct {
	source bytes.Reader
	gzip   gzip.Reader
	snappy *snappy.Reader
	lz4    *lz4.Reader
	zstd   *zstd.Decoder
}

var decoderPool = sync.Pool{New: func() any { return new(decoders) }}

func (d *decoders) open(compression byte) (_ io.Reader, err error) {
	switch compression {
	case gzipped:
		return &d.gzip, d.gzip.Reset(&d.source)
	case snappyFramed:
		if d.snappy == nil {
			d.snappy = snappy.NewReader(nil)
		}
		d.snappy.Reset(&d.source)
		return d.snappy, nil
	case lz4Framed:
		if d.lz4 == nil {
			d.lz4 = lz4.NewReader(nil)
		}
		d.lz4.Reset(&d.source)
		return d.lz4, nil
	case zstandard:
		if d.zstd == nil { // a concurrency of 1 starts no goroutines
			d.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(MaxExpanded))
			if err != nil {
				return nil, err
			}
		}
		return d.zstd, d.zstd.Reset(&d.source)
	}
	return nil, fmt.Errorf("unknown compression type %d; use gzip, snappy, lz4 or zstd", compression)
}

// decompress fills dst exactly. It stops one byte past dst, whatever src would expand to.
func decompress(dst, src []byte, compression byte) error {
	d := decoderPool.Get().(*decoders)
	d.source.Reset(src)
	r, err := d.open(compression)
	if err == nil {
		_, err = io.ReadFull(r, dst)
	}
	if err != nil {
		return fmt.Errorf("decompress sub-entry batch: %w", err)
	}
	if _, err := io.ReadFull(r, make([]byte, 1)); err != io.EOF {
		return errBatch
	}
	d.source.Reset(nil)
	decoderPool.Put(d)
	return nil
}

// ErrTooLarge reports that data expands beyond the limit of Decompress.
var ErrTooLarge = errors.New("the uncompressed data exceeds the limit")

// Decompress expands data of an unknown size, up to limit bytes. The caller releases the buffer. It
// may block, so it must not run on an event loop.
func Decompress(src []byte, compression byte, limit int) (*pool.Buf, error) {
	slots <- struct{}{}
	defer func() { <-slots }()
	d := decoderPool.Get().(*decoders)
	d.source.Reset(src)
	r, err := d.open(compression)
	if err != nil {
		return nil, err
	}
	const usualRatio = 4
	buf := pool.Get(min(usualRatio*len(src), limit)+1, pool.Messages)
	buf.B = buf.B[:0]
	for err == nil && len(buf.B) <= limit {
		if len(buf.B) == cap(buf.B) {
			buf = Grow(buf, min(usualRatio*len(buf.B), limit+1))
		}
		var n int
		n, err = r.Read(buf.B[len(buf.B):cap(buf.B)])
		buf.B = buf.B[:len(buf.B)+n]
	}
	if len(buf.B) > limit {
		err = ErrTooLarge
	}
	if err != io.EOF {
		buf.Release()
		return nil, err
	}
	d.source.Reset(nil)
	decoderPool.Put(d)
	return buf, nil
}

// Grow moves the content of old, which may be nil, to a buffer of at least the given capacity.
func Grow(old *pool.Buf, capacity int) *pool.Buf {
	buf := pool.Get(capacity, pool.Messages)
	buf.B = buf.B[:0]
	if old != nil {
		buf.B = append(buf.B, old.B...)
		old.Release()
	}
	return buf
}
