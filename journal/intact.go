package journal

import (
	"bufio"
	"bytes"
	"io"

	"github.com/cespare/xxhash/v2"
)

// FindIntact calls intact, in ascending order, for the ranges of a segment file whose checksums are
// correct. name is without a directory. It finds nothing in other files, or without a usable header.
func FindIntact(name string, content *io.SectionReader, intact func(from, to int64)) {
	number, ok := parseSegmentName(name)
	if !ok {
		return
	}
	data := make([]byte, content.Size())
	n, _ := io.ReadFull(content, data) // the rest is not intact
	sc := scan{data: data[:n]}
	h, err := parseHeader(sc.data)
	if err != nil || h.number != number {
		return
	}
	if bytes.HasPrefix(sc.data, h.append(nil)) {
		intact(0, headerBytes)
	}
	sc.read(h.epoch, h.number*uint64(h.segSize))
	for _, r := range sc.runs {
		intact(r.from, min(r.to, int64(n)))
	}
}

// IntactUpTo returns where the intact records of a segment file end that begin at from, which is 0 or
// the offset of a record. Unlike FindIntact, it takes no memory for the file.
func IntactUpTo(name string, content *io.SectionReader, from int64) int64 {
	var first [headerBytes]byte
	n, _ := content.ReadAt(first[:], 0) // the rest is not intact
	h, err := parseHeader(first[:n])
	if err != nil || segmentName(h.number) != name {
		return from
	}
	const readBytes, checksumBytes = 64 << 10, 8
	at := max(from, headerBytes)
	r := bufio.NewReaderSize(io.NewSectionReader(content, at, content.Size()-at), readBytes)
	sum := xxhash.New()
	for {
		b, _ := r.Peek(recordHead)
		record, ok := parseHead(b, at, h.epoch, h.number*uint64(h.segSize)+uint64(at))
		if !ok {
			return at
		}
		want := order.Uint64(b) ^ h.epoch
		r.Discard(checksumBytes)
		sum.Reset()
		for left := record.length - checksumBytes; left > 0; left -= int64(len(b)) {
			b, err = r.Peek(int(min(left, readBytes)))
			if err != nil {
				return at
			}
			sum.Write(b)
			r.Discard(len(b))
		}
		if sum.Sum64() != want {
			return at
		}
		r.Discard(int(padded(record.length) - record.length))
		at += padded(record.length)
	}
}
