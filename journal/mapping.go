package journal

import (
	"math/bits"
	"os"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/internal/vfs"
)

// A page fault that waits for the disk blocks its goroutine's P and every garbage collection, so it
// stalls other clients even if it happens in the background. The journal therefore touches only
// mapped pages that are in the page cache, and uses read calls for all others.

const (
	groupPages = 32 // checked by one call of vfs.CachedPages
	// checkMillis is how long a page counts as cached after a check. If the kernel evicts the page in
	// that time, one access waits for it.
	checkMillis = 128
)

var pageShift = bits.TrailingZeros(uint(os.Getpagesize()))

// mapping is a segment's file in memory. The zero value has no cached page.
type mapping struct {
	data []byte
	// groups has, for each groupPages pages, the period of the last check in the high half and its
	// result in the low half.
	groups []atomic.Uint64
}

// mapSegment returns the zero value if the file cannot be mapped, as at an address space limit.
func mapSegment(f vfs.File, size int64) mapping {
	if !vfs.ReportsCachedPages {
		return mapping{}
	}
	data, err := f.Map(size)
	if err != nil {
		return mapping{}
	}
	vfs.DisableReadAhead(data)
	return mapping{data, make([]atomic.Uint64, len(data)>>pageShift/groupPages+1)}
}

// cached reports whether the bytes between two offsets can be accessed without a disk read.
func (m *mapping) cached(from, to, now int64) bool {
	if to > int64(len(m.data)) {
		return false
	}
	period := uint64(uint32(uint64(now) / checkMillis))
	for page := uint64(from) >> pageShift; page <= uint64(to-1)>>pageShift; page++ {
		group, bit := page/groupPages, uint64(1)<<(page%groupPages)
		known := m.groups[group].Load()
		if known>>32 == period && known&bit != 0 {
			continue
		}
		known = period<<32 | uint64(vfs.CachedPages(m.data[group*groupPages<<pageShift:]))
		m.groups[group].Store(known)
		if known&bit == 0 {
			return false
		}
	}
	return true
}

// cachedRecord returns the body of a record that is in the page cache and intact. s.mu is
// read-locked.
func (s *segment) cachedRecord(pos Position, now int64) (h head, body []byte, ok bool) {
	off := int64(pos - s.base)
	if !s.m.cached(off, off+recordHead, now) {
		return h, nil, false
	}
	b := s.m.data[off:]
	err := guard(func() error {
		h, ok = parseHead(b, off, s.epoch, pos)
		ok = ok && s.m.cached(off, off+h.length, now) && h.intact(b, s.epoch) && h.wellFormed()
		return nil
	})
	if err != nil || !ok {
		return h, nil, false
	}
	return h, b[recordHead:h.length], true
}

// TryRead is Read for a caller that must not wait for the disk. It does not call f if the record is
// not in the page cache, or if Read would fail. now is a monotonic time in ms.
func (j *Journal) TryRead(pos Position, now int64, f func(payload []byte)) {
	s := j.log.Load().find(pos >> j.shift)
	if s == nil || pos >= j.committed.Load() || !s.mu.TryRLock() {
		return
	}
	defer s.mu.RUnlock()
	if h, body, ok := s.cachedRecord(pos, now); ok {
		f(h.payload(body))
	}
}

// Prefetch starts reading n bytes of a segment into the page cache. It may wait for the disk.
func (j *Journal) Prefetch(pos Position, n int64) {
	j.withMapped(pos, n, func(s *segment, from, to int64) {
		vfs.Prefetch(s.m.data[from>>pageShift<<pageShift : to])
	})
}

var readBuffers = sync.Pool{New: func() any { return new([chunkBytes]byte) }}

// Warm reads n bytes of a segment into the page cache, and reports whether TryRead finds them there.
func (j *Journal) Warm(pos Position, n, now int64) (cached bool) {
	j.withMapped(pos, n, func(s *segment, from, to int64) {
		buffer := readBuffers.Get().(*[chunkBytes]byte)
		defer readBuffers.Put(buffer)
		for at := from; at < to; at += chunkBytes {
			end := min(at+chunkBytes, to)
			if !s.m.cached(at, end, now) && s.readAt(buffer[:end-at], at) != nil {
				return
			}
		}
		cached = s.m.cached(from, to, now)
	})
	return cached
}

// withMapped calls use with the file offsets of the committed part of a range, if that is mapped.
func (j *Journal) withMapped(pos Position, n int64, use func(s *segment, from, to int64)) {
	s := j.log.Load().find(pos >> j.shift)
	if s == nil {
		return
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.prepareRead() != nil {
		return
	}
	from := int64(pos - s.base)
	to := min(from+n, j.committedEnd(s), int64(len(s.m.data)))
	if from < to {
		use(s, from, to)
	}
}

// committedEnd returns the file offset up to which a segment can be read.
func (j *Journal) committedEnd(s *segment) int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return min(s.end, int64(j.committed.Load())-int64(s.base))
}
