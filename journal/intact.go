package journal

import (
	"bytes"
	"io"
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
