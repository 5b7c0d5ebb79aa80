package stream

import (
	"fmt"
	"syscall"
)

// spareInodes is the number of free inodes that segments may not use. Without them, neither the
// journal nor the definitions could record the deletion that ends a shortage.
const spareInodes = 64

var errNoInodes = fmt.Errorf("fewer than %d inodes are free: %w", spareInodes, syscall.ENOSPC)

// canCreate reports whether the file system has inodes for n more segments.
func (s *Set) canCreate(n int) bool {
	return n == 0 || s.o.FreeInodes == nil || s.o.FreeInodes()-spareInodes >= int64(n)
}

// missingFiles returns the number of segments that have no stored bytes yet. l.mu is held.
func (l *Log) missingFiles() (n int) {
	for n < len(l.segments) && l.segments[len(l.segments)-1-n].base >= l.stored {
		n++
	}
	return n
}
