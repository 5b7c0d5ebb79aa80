package journal

import (
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/firemq/firemq/internal/vfs"
)

// The layout of a segment is part of the disk format; the package comment draws it.
const (
	version = 1

	headerBytes = 4096 // records start here
	headerCopy  = 2048 // the header is there twice, at 0 and here
	headerUsed  = 56   // its bytes, the checksum included

	// DefaultSegmentBytes is the size of a segment unless Options say otherwise.
	DefaultSegmentBytes = 32 << 20
	minSegmentBytes     = 2 * headerBytes

	magic = "FireMQ-J"

	segmentSuffix = ".seg"
	damagedSuffix = ".damaged"
	spareName     = "spare"   // a file of the segment's size whose content does not matter
	reserveName   = "reserve" // another one, given up when the disk is full
	newName       = "new.tmp" // a segment that is being made
)

// segment is one file of the log. It covers the positions from base to base+SegmentBytes, or
// more for a record that alone is larger (an oversize segment).
type segment struct {
	number  uint64   // immutable: base / SegmentBytes
	prev    uint64   // immutable: the number of the segment before it, 0 for the first; see isCopy
	epoch   uint64   // immutable: random, mixed into every checksum
	base    Position // immutable: the position of the file's first byte
	fs      vfs.FS   // immutable
	name    string   // immutable: the file's path
	segSize int64    // immutable: SegmentBytes

	end    int64 // file offset of the next record; guarded by Journal.mu
	sealed bool  // guarded by Journal.mu
	large  bool  // its first record takes more than a third of it; guarded by Journal.mu
	early  bool  // seal it at the next append: see prepare, endIfConsumed and SealForErasure; guarded by Journal.mu

	live     atomic.Int64  // targets that are not settled; any goroutine
	weight   atomic.Int64  // of these targets; any goroutine
	topology atomic.Uint64 // position of its last topology record, 0 for none; any goroutine
	stream   atomic.Uint64 // position of its last stream record, 0 for none; any goroutine
	kept     atomic.Uint64 // position of its last record that Keep was called for, 0 for none; any goroutine

	// Guarded by Journal.mu.
	tally       Tally // gives the bytes of live and weight
	unlisted    bool  // the manifest at unlistedAt and all later ones omit it
	unlistedAt  Position
	incomplete  bool     // a copy segment that is being written
	completedAt Position // of a copy segment that was written since Open

	barrier int64 // see Journal.freeable; owned by the keeper

	allocated atomic.Int64 // size of its file, unless the records have extended it; any goroutine

	exists atomic.Bool // the file has its name and header; changes under Journal.files
	grows  bool        // the file is not written to its full size yet; guarded by Journal.files

	f vfs.File // owned by the writer, and by Close when that has ended

	readers *readerPool // immutable

	opening sync.Mutex // taken before mu is write-locked, so either lock allows reading the fields below
	mu      sync.RWMutex
	m       mapping // empty before the first read or if mapping failed; guarded by mu
	mapped  bool    // mapping was attempted; guarded by mu
	gone    bool    // freed: it is not to be read; guarded by mu
}

func segmentName(number uint64) string { return fmt.Sprintf("%010d%s", number, segmentSuffix) }

func parseSegmentName(name string) (number uint64, ok bool) {
	digits, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok || len(digits) < 10 {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 10, 63)
	return number, err == nil && number > 0 && segmentName(number) == name
}

// newSegment gives a segment that has no file yet.
func (j *Journal) newSegment(number, prev uint64) *segment {
	var e [8]byte
	rand.Read(e[:]) // never fails (crypto/rand)
	return j.segment(header{number: number, prev: prev, segSize: j.segSize, epoch: order.Uint64(e[:])})
}

func (j *Journal) segment(h header) *segment {
	return &segment{
		number: h.number, prev: h.prev, epoch: h.epoch, base: h.number * uint64(h.segSize), segSize: h.segSize,
		fs: j.o.FS, name: filepath.Join(j.o.Dir, segmentName(h.number)), end: headerBytes,
		readers: &j.readers,
	}
}

// disk is how many bytes its file takes, once all its records are written. Journal.mu is held.
func (s *segment) disk() int64 {
	if s.sealed {
		return max(s.end, s.allocated.Load())
	}
	return max(s.end, s.segSize)
}

// slots is how many segment numbers the bytes up to end take.
func (s *segment) slots(end int64) uint64 { return uint64((end + s.segSize - 1) / s.segSize) }

// header is what a segment's first bytes say.
type header struct {
	number  uint64
	prev    uint64
	segSize int64
	epoch   uint64
}

// append adds the whole header area, both copies and the zeros between.
func (h header) append(dst []byte) []byte {
	var b [headerUsed]byte
	copy(b[:], magic)
	order.PutUint32(b[8:], version)
	order.PutUint32(b[12:], headerBytes)
	order.PutUint64(b[16:], h.number)
	order.PutUint64(b[24:], h.prev)
	order.PutUint64(b[32:], uint64(h.segSize))
	order.PutUint64(b[40:], h.epoch)
	order.PutUint64(b[48:], xxhash.Sum64(b[:48]))
	for range headerBytes / headerCopy {
		dst = append(dst, b[:]...)
		dst = append(dst, make([]byte, headerCopy-headerUsed)...)
	}
	return dst
}

var (
	errHeader  = errors.New("the header is damaged")
	errVersion = errors.New("written by a newer version of FireMQ")
)

// parseHeader reads a segment's first bytes, of which there may be fewer than a whole header.
// The header's copy stands in for it; errVersion means that neither is ours to read.
func parseHeader(b []byte) (h header, err error) {
	err = errHeader
	for _, at := range [...]int{0, headerCopy} {
		if len(b) < at+headerUsed {
			break
		}
		c := b[at : at+headerUsed]
		if string(c[:8]) != magic {
			continue
		}
		if v := order.Uint32(c[8:]); v > version {
			err = fmt.Errorf("%w: its format is %d, but this version reads up to %d", errVersion, v, version)
			continue
		}
		if order.Uint64(c[48:]) != xxhash.Sum64(c[:48]) {
			continue
		}
		h = header{order.Uint64(c[16:]), order.Uint64(c[24:]), int64(order.Uint64(c[32:])), order.Uint64(c[40:])}
		if order.Uint32(c[8:]) != version || order.Uint32(c[12:]) != headerBytes || !validSegmentBytes(h.segSize) {
			continue
		}
		return h, nil
	}
	return header{}, err
}

func validSegmentBytes(n int64) bool { return n >= minSegmentBytes && n <= 1<<32 && n&(n-1) == 0 }

// prepareRead maps the segment at its first read. The caller holds mu for reading, and it may be
// released meanwhile.
func (s *segment) prepareRead() (err error) {
	if !s.mapped && !s.gone {
		s.mu.RUnlock()
		err = s.open()
		s.mu.RLock()
	}
	if s.gone {
		return errGone
	}
	return err
}

func (s *segment) open() error {
	// Only the first reader takes the write lock. A later one would wait for the first one's read.
	s.opening.Lock()
	defer s.opening.Unlock()
	if s.mapped || s.gone {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.releaseFile()
	return s.withFile(func(f vfs.File) error {
		size, err := f.Size()
		if err != nil {
			return err
		}
		// A file that still grows is mapped at its full size: only committed records are read,
		// and those are inside it.
		s.m = mapSegment(f, max(size, s.segSize))
		s.mapped = true
		return nil
	})
}

// close ends reading; with gone it never starts again.
func (s *segment) close(gone bool) error {
	s.opening.Lock()
	defer s.opening.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	if s.m.data != nil {
		err = s.fs.Unmap(s.m.data)
	}
	s.releaseFile()
	s.m, s.mapped, s.gone = mapping{}, false, s.gone || gone
	return err
}
