package kafka

import (
	"bytes"
	"hash/crc32"
	"io"
	"sync"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// This file has the changes that a topic's settings make to a producer's batch.

// Codec returns the number of the batch's compression type, which is 0 for none.
func (b Batch) Codec() int { return int(b.attributes() & compressionMask) }

// Stamp gives all records the broker's time, in place. Readers then ignore the records' own.
func (c *Checked) Stamp(now int64) {
	b := c.Batch
	be.PutUint16(b[atAttributes:], b.attributes()|logAppendTime)
	be.PutUint64(b[atMaxTimestamp:], uint64(now))
	be.PutUint32(b[atCRC:], crc32.Checksum(b[atAttributes:], castagnoli))
	c.Oldest, c.Newest = now, now
}

// LargestRecord returns the uncompressed size of the largest record, without its length field.
func (c *Checked) LargestRecord() int {
	size := c.largest - 1
	for size+varintSize(size) > c.largest {
		size--
	}
	return size
}

// recodeSlots bounds the CPU time and the encoder memory of Recode in the whole process.
var recodeSlots = make(chan struct{}, 2)

// Recode returns a copy of a checked batch with another codec. It may block, so it must not run on
// an event loop.
func (b Batch) Recode(codec int) (Batch, *Error) {
	recodeSlots <- struct{}{}
	defer func() { <-recodeSlots }()
	all, e := b.Records()
	if e != nil {
		return nil, e
	}
	defer all.Close()
	if len(all.d.rest) > MaxExpanded { // no reader would decompress it
		return b, nil
	}
	recoded := Batch(appendEncoded(bytes.Clone(b[:BatchHeader]), all.d.rest, codec))
	be.PutUint32(recoded[atLength:], uint32(len(recoded)-atLeaderEpoch))
	be.PutUint16(recoded[atAttributes:], b.attributes()&^compressionMask|uint16(codec))
	be.PutUint32(recoded[atCRC:], crc32.Checksum(recoded[atAttributes:], castagnoli))
	return recoded, nil
}

// streamEncoder is what the writers of gzip, LZ4 and Zstandard have in common.
type streamEncoder interface {
	io.WriteCloser
	Reset(io.Writer)
}

// streamEncoders is indexed by codec. Their options are constant and valid.
var streamEncoders = [...]sync.Pool{
	1: {New: func() any { return gzip.NewWriter(nil) }},
	3: {New: func() any {
		w := lz4.NewWriter(nil)
		w.Apply(lz4.BlockSizeOption(lz4.Block64Kb)) // consumers allocate a block for each batch
		return w
	}},
	4: {New: func() any {
		w, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
		return w
	}},
}

// appendEncoded ignores the errors of the encoders, because writes to memory cannot fail.
func appendEncoded(dst, plain []byte, codec int) []byte {
	switch codec {
	case 0:
		return append(dst, plain...)
	case snappyCompression:
		return append(dst, snappy.Encode(nil, plain)...)
	}
	out := bytes.NewBuffer(dst)
	w := streamEncoders[codec].Get().(streamEncoder)
	w.Reset(out)
	w.Write(plain)
	w.Close()
	w.Reset(io.Discard) // the pool must not keep the batch
	streamEncoders[codec].Put(w)
	return out.Bytes()
}
