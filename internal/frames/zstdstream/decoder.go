package zstdstream

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/firemq/firemq/frames/fmq1"
)

// Decoder is a wirecodec.Decoder that replaces compressed frames with their content. The parser of
// that content applies the frame limit, as soon as it sees a frame's len. Every error is an
// *fmq1.Error. The zero value is ready to use.
type Decoder struct {
	zstd    *zstd.Decoder // nil until the first compressed frame
	payload bytes.Reader

	passing int64 // remaining bytes of an ordinary frame

	// The position in the expanded frames.
	prefix [lenSize + 1]byte
	have   int   // bytes of prefix
	left   int64 // bytes after the prefix
}

func invalid(format string, args ...any) error {
	return &fmq1.Error{Code: fmq1.FrameError, Text: fmt.Sprintf(format, args...)}
}

// Decode implements wirecodec.Decoder.
func (d *Decoder) Decode(dst, src []byte) (out []byte, n int, err error) {
	for n < len(src) && cap(dst)-len(dst) > MaxExpanded {
		rest := src[n:]
		switch {
		case d.passing > 0:
			size := int(min(d.passing, int64(len(rest)), MaxExpanded))
			dst = append(dst, rest[:size]...)
			d.passing -= int64(size)
			n += size
		case len(rest) <= lenSize:
			return dst, n, nil
		case fmq1.Op(rest[lenSize]) == fmq1.OpCompressed:
			f, size, _, err := fmq1.Next(rest, MaxFrame)
			if size == 0 {
				return dst, n, err
			}
			expanded, err := d.expand(dst[len(dst):][:MaxExpanded+1], f.Payload)
			if err != nil {
				return dst, n, err
			}
			dst = dst[:len(dst)+expanded]
			n += size
		case d.have > 0 || d.left > 0:
			return dst, n, invalid("an uncompressed frame interrupts a compressed one")
		default:
			d.passing = lenSize + int64(binary.BigEndian.Uint32(rest))
		}
	}
	return dst, n, nil
}

// expand returns how many bytes it has written to room, which is one byte longer than the limit.
func (d *Decoder) expand(room, payload []byte) (n int, err error) {
	if d.zstd == nil {
		// With a concurrency of 1, each Read decodes one block and reads nothing beyond it. It
		// therefore never reaches the end of a valid payload, which it could not recover from.
		d.zstd, err = zstd.NewReader(&d.payload, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(Window))
		mustSucceed(err)
	}
	d.payload.Reset(payload)
	defer d.payload.Reset(nil)
	for d.payload.Len() > 0 {
		size, err := d.zstd.Read(room[n:])
		n += size
		switch {
		case n > MaxExpanded:
			return 0, invalid("a compressed frame expands to more than %d bytes; split its content", MaxExpanded)
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return 0, invalid("a compressed frame must end with a complete block that has content; flush the stream without ending it")
		case err != nil:
			return 0, invalid("a compressed frame is not Zstandard with a window of at most %d bytes: %v", Window, err)
		}
	}
	return n, d.follow(room[:n])
}

// follow tracks the frames in expanded bytes, and refuses those that must not be compressed.
func (d *Decoder) follow(b []byte) error {
	for int64(len(b)) > d.left {
		b = b[d.left:]
		d.left = 0
		n := copy(d.prefix[d.have:], b)
		b = b[n:]
		d.have += n
		if d.have < len(d.prefix) {
			return nil
		}
		switch op := fmq1.Op(d.prefix[lenSize]); op {
		case fmq1.OpHello, fmq1.OpAuth, fmq1.OpUpdateSecret, fmq1.OpCompressed:
			return invalid("op %s must not be compressed", op)
		}
		d.have = 0
		d.left = max(int64(binary.BigEndian.Uint32(d.prefix[:]))-1, 0)
	}
	d.left -= int64(len(b))
	return nil
}
