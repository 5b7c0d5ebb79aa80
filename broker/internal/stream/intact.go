package stream

import (
	"bufio"
	"hash/crc32"
	"io"
)

// FindIntact calls intact, in ascending order, for the chunks of a segment file whose checksums are
// correct. name is without a directory. It finds nothing in other files.
func FindIntact(name string, content io.Reader, intact func(from, to int64)) {
	findIntactFrom(name, content, 0, intact)
}

// IntactUpTo returns where the intact chunks of a segment file end that begin at from.
func IntactUpTo(name string, content *io.SectionReader, from int64) int64 {
	end := from
	findIntactFrom(name, io.NewSectionReader(content, from, content.Size()-from), from, func(from, to int64) {
		if from == end {
			end = to
		}
	})
	return end
}

// findIntactFrom reads content, which begins at the file position pos.
func findIntactFrom(name string, content io.Reader, pos int64, intact func(from, to int64)) {
	_, s, ok := parseName(name)
	if !ok {
		return
	}
	r := bufio.NewReaderSize(content, readAhead)
	for {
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
func hasChecksum(r *bufio.Reader, size, want uint32) bool {
	var sum uint32
	for size > 0 {
		b, err := r.Peek(int(min(size, readAhead)))
		r.Discard(len(b)) // b stays valid, because this reads nothing
		if err != nil {
			return false
		}
		sum = crc32.Update(sum, crc32.IEEETable, b)
		size -= uint32(len(b))
	}
	return sum == want
}
