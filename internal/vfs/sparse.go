package vfs

import (
	"bytes"
	"slices"
)

// sparse is the content of a file in memory. It does not store trailing zeros, because the journal
// fills whole segments with them and most tests then use only the start.
type sparse struct {
	head []byte // all later bytes are zero
	size int64  // at least len(head)
}

var zeroPage [4096]byte

// sparseOf returns p as content that shares its memory.
func sparseOf(p []byte) sparse {
	head := p
	for bytes.HasSuffix(head, zeroPage[:]) {
		head = head[:len(head)-len(zeroPage)]
	}
	return sparse{head: bytes.TrimRight(head, "\x00"), size: int64(len(p))}
}

func (s sparse) clone() sparse {
	return sparse{head: slices.Clone(s.head), size: s.size}
}

// slice returns the range [from, to), which shares the memory of s.
func (s sparse) slice(from, to int64) sparse {
	stored := int64(len(s.head))
	return sparse{head: s.head[min(from, stored):min(to, stored)], size: to - from}
}

// readAt returns the number of bytes that it copied to p.
func (s sparse) readAt(p []byte, off int64) int {
	part := s.slice(min(off, s.size), min(off+int64(len(p)), s.size))
	copied := copy(p, part.head)
	clear(p[copied:part.size])
	return int(part.size)
}

func (s *sparse) truncate(size int64) {
	*s = s.slice(0, size)
}

func (s *sparse) writeAt(p sparse, off int64) {
	end := int(off) + len(p.head)
	if len(p.head) > 0 && end > len(s.head) {
		s.extend(end)
	}
	s.size = max(s.size, off+p.size)
	p.readAt(s.slice(off, off+p.size).head, 0)
}

// extend stores zeros up to the offset end.
func (s *sparse) extend(end int) {
	stored := len(s.head)
	if end > cap(s.head) {
		// append would grow a large file by only a quarter at a time.
		s.head = slices.Grow(s.head, max(end-stored, stored))
	}
	s.head = s.head[:end]
	clear(s.head[stored:])
}
