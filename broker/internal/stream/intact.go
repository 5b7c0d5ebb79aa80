package stream

import (
	"bufio"
	"hash/crc32"
	"io"
)

// FindIntact calls intact, in ascending order, for the chunks of a segment file whose checksums are
// correct. name is without a directory. It finds nothing in other files.
func FindIntact(name string, content io.Reader, intact func(from, to int64)) {
	_, s, ok := parseName(name)
	if !ok {
		return
	}
	r := bufio.NewReaderSize(content, readAhead)
	for pos := int64(0); ; {
		b, err := r.Peek(headerSize)
		if err != nil {
			return
		}
		h, ok := parseHeader(b, s.salt, pos)
		if !ok {
			r.Discard(1)
			pos++
			continue
		}
		r.Discard(headerSize)
		data := hasChecksum(r, h.dataSize, h.CRC)
		trailer := hasChecksum(r, h.trailerSize, h.trailerCRC)
		if data && trailer {
			intact(pos, pos+h.size())
		}
		pos += h.size()
	}
}

// hasChecksum consumes size bytes.
func hasChecksum(r io.Reader, size, want uint32) bool {
	sum := crc32.NewIEEE()
	_, err := io.CopyN(sum, r, int64(size))
	return err == nil && sum.Sum32() == want
}
