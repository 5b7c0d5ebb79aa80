package zstdstream

import (
	"encoding/binary"

	"github.com/klauspost/compress/zstd"

	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/websocket"
)

const (
	// batchSize leaves room in MaxFrame for what Zstandard adds to incompressible input.
	batchSize = MaxFrame - 1<<10
	// minInput is the smallest write that can gain more than the 12 bytes of framing cost. A single
	// ack or confirm is below it.
	minInput = 48
)

// Encoder is a wirecodec.Encoder for a stream of frames. The input may be split anywhere except
// within the first five bytes of a frame. The zero value is ready to use.
type Encoder struct {
	zstd *zstd.Encoder // nil until the first compressed frame
	out  appender

	left     int  // bytes of the current input frame
	compress bool // that frame is compressed
	taken    int  // input bytes of this batch
	open     bool // the output ends in an unfinished compressed frame
	start    int  // its position
}

type appender []byte

func (a *appender) Write(b []byte) (int, error) {
	*a = append(*a, b...)
	return len(b), nil
}

// Encode implements wirecodec.Encoder.
func (e *Encoder) Encode(dst, src []byte) (out []byte, n int) {
	e.out = dst
	for n < len(src) && e.taken < batchSize {
		rest := src[n:]
		if e.left == 0 {
			e.left, e.compress = e.classify(rest)
		}
		size := min(e.left, len(rest))
		if e.compress {
			size = min(size, batchSize-e.taken)
			e.openFrame()
			_, err := e.zstd.Write(rest[:size])
			mustSucceed(err)
		} else {
			e.closeFrame()
			e.out = append(e.out, rest[:size]...)
		}
		e.left -= size
		e.taken += size
		n += size
	}
	return e.out, n
}

// Flush implements wirecodec.Encoder.
func (e *Encoder) Flush(dst []byte) []byte {
	e.out = dst
	e.closeFrame()
	dst = e.out
	e.out, e.taken = nil, 0
	return dst
}

// classify returns the size of the frame that src begins with, and whether to compress it.
func (e *Encoder) classify(src []byte) (size int, compress bool) {
	if size, ok := websocket.StreamControlSize(src); ok {
		return size, false
	}
	size = lenSize + int(binary.BigEndian.Uint32(src))
	// The connection's own ops include all that carry credentials or precede the welcome.
	if op := fmq1.Op(src[lenSize]); op < fmq1.OpDeclareExchange && op != fmq1.OpOK {
		return size, false
	}
	return size, e.open || max(size, len(src)) >= minInput
}

func (e *Encoder) openFrame() {
	if e.open {
		return
	}
	e.open, e.start = true, len(e.out)
	e.out = fmq1.Begin(e.out, fmq1.OpCompressed)
	if e.zstd != nil {
		return
	}
	// A concurrency of 1 starts no goroutines. A checksum would follow the end of the stream, which
	// never comes. The next level has five times the hash tables.
	var err error
	e.zstd, err = zstd.NewWriter(&e.out, zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false),
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(Window), zstd.WithLowerEncoderMem(true))
	mustSucceed(err)
}

func (e *Encoder) closeFrame() {
	if !e.open {
		return
	}
	mustSucceed(e.zstd.Flush())
	binary.BigEndian.PutUint32(e.out[e.start:], uint32(len(e.out)-e.start-lenSize))
	e.open = false
}

// mustSucceed is for calls that fail only with invalid options or a failing writer.
func mustSucceed(err error) {
	if err != nil {
		panic("BUG: zstdstream: " + err.Error())
	}
}
