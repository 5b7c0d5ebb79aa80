package kafka

import (
	"bytes"
	"hash/crc32"
	"sync"
)

// This file has the changes that the broker makes to a producer's batch.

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

// CorrectHeader gives the header the highest timestamp of the records, in place.
func (c *Checked) CorrectHeader() {
	b := c.Batch
	if int64(be.Uint64(b[atMaxTimestamp:])) != c.Newest {
		be.PutUint64(b[atMaxTimestamp:], uint64(c.Newest))
		be.PutUint32(b[atCRC:], crc32.Checksum(b[atAttributes:], castagnoli))
	}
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

// recoders are used only for their encoders.
var recoders = sync.Pool{New: func() any { return new(Filter) }}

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
	f := recoders.Get().(*Filter)
	f.plain = all.d.rest
	encoded, err := f.compress(bytes.Clone(b[:BatchHeader]), byte(codec))
	f.plain = nil
	recoders.Put(f)
	if err != nil {
		return nil, Errorf(UnknownServerError, "cannot apply the topic's compression.type: %v; set it to producer", err)
	}
	recoded := Batch(encoded)
	be.PutUint32(recoded[atLength:], uint32(len(recoded)-atLeaderEpoch))
	be.PutUint16(recoded[atAttributes:], b.attributes()&^compressionMask|uint16(codec))
	be.PutUint32(recoded[atCRC:], crc32.Checksum(recoded[atAttributes:], castagnoli))
	return recoded, nil
}
