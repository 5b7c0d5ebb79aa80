package stream

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"sync"

	"github.com/firemq/firemq/internal/chunk"
	"github.com/firemq/firemq/pool"
)

const (
	// DefaultSegmentBytes bounds what a start reads of each stream.
	DefaultSegmentBytes = 64 << 20
	// MaxTracked limits the named publishers and consumers of one stream.
	MaxTracked = 1 << 16

	// A chunk grows to the segment size, within these bounds. The lower one limits the files that one
	// commit creates. The upper one leaves room for a short trailer in a 256 KiB buffer.
	minChunkBytes = 32 << 10
	maxChunkBytes = 255 << 10
	firstBuffer   = 1 << 10
)

// Config is the part of a stream's settings that concerns its files.
type Config struct {
	Definition   []byte // opaque; stored in each segment
	SegmentBytes int64  // 0: DefaultSegmentBytes
	MaxBytes     int64  // negative: unlimited
	MaxAge       int64  // ms; 0: unlimited
}

func (c *Config) segmentBytes() int64 { return cmp.Or(c.SegmentBytes, DefaultSegmentBytes) }

// Log is one stream. Its methods are safe for concurrent use.
type Log struct {
	ID   uint64
	set  *Set
	salt uint32 // of new segments

	mu           sync.Mutex
	config       Config
	pending      []pendingChunk
	open         bool           // the last pending chunk takes more entries
	trailer      []byte         // filter values of the open chunk
	changed      map[Key]uint64 // tracked values of the open chunk
	tracked      map[Key]uint64 // including pending ones
	appended     end
	committed    end
	segments     []segment
	bytes        int64  // of segments
	stateSegment uint64 // number of the newest segment with an intact state chunk
	waiting      map[*Reader]struct{}
	dirty        bool // in Set.dirty
	written      bool
	closed       bool
	deleted      bool
	deletedAt    uint64 // journal position

	writing   sync.Mutex // guards the next three fields
	unwritten []pendingChunk
	stored    map[Key]uint64 // tracked values on disk
	stateSize int64          // of the last segment's state chunk

	expired      []string // files to remove; guarded by Set.sweeping, like removeFailed
	removeFailed bool
}

// end is the state after a chunk.
type end struct {
	next      uint64 // offset
	timestamp int64  // of the newest message
	lastChunk uint64 // first offset of the newest chunk with messages
}

func (e *end) pass(h *Header) {
	if e.next, e.timestamp = h.End(), h.Timestamp; h.Records > 0 {
		e.lastChunk = h.First
	}
}

type pendingChunk struct {
	Header
	buf *pool.Buf // space for the header, then data and trailer
}

// Configure applies new settings.
func (l *Log) Configure(c Config) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.config = c
}

// Delete removes the files once the journal has committed pos. Nothing may be appended afterwards.
func (l *Log) Delete(pos uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deleted, l.deletedAt = true, pos
}

// AppendRouted appends one message, given in two parts.
func (l *Log) AppendRouted(head, content []byte, filter string, now int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	size := len(head) + len(content)
	c := l.reserve(Routed, chunk.MessageHeader+size)
	c.buf.B = append(append(binary.BigEndian.AppendUint32(c.buf.B, uint32(size)), head...), content...)
	if filter != "" {
		l.trailer = appendField(l.trailer, filterValue, filter, uint64(c.Entries))
	}
	l.count(c, 1, now)
}

// AppendNative appends entries and returns the number of messages stored. With a publisher name it
// skips each entry whose ID is not above the publisher's sequence. The sequence is stored in the same
// chunk as its entry, so a crash keeps both or neither.
func (l *Log) AppendNative(publisher string, entries []chunk.Published, now int64) (records uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return 0
	}
	key, before := Key{Sequence, publisher}, l.appended.next
	sequence, known := l.tracked[key]
	track := func() {
		if publisher != "" && l.appended.next > before {
			l.tracked[key], l.changed[key] = sequence, sequence
		}
	}
	for i := range entries {
		e := &entries[i]
		if known && e.ID <= sequence {
			continue
		}
		if !l.fits(Native, len(e.Entry)) {
			track()
		}
		c := l.reserve(Native, len(e.Entry))
		c.buf.B = append(c.buf.B, e.Entry...)
		if len(e.Filter) > 0 {
			l.trailer = appendField(l.trailer, filterValue, e.Filter, uint64(c.Entries))
		}
		l.count(c, e.Entry.Records(), now)
		sequence, known = e.ID, publisher != ""
	}
	track()
	return l.appended.next - before
}

// Track appends a tracked value. It takes no offset.
func (l *Log) Track(key Key, value uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old, ok := l.tracked[key]; l.closed || ok && old == value {
		return
	}
	if !l.open {
		l.reserve(Native, 0)
	}
	l.tracked[key], l.changed[key] = value, value
}

// Tracked returns a tracked value, which may not be committed yet.
func (l *Log) Tracked(key Key) (value uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	value, ok = l.tracked[key]
	return value, ok
}

// AllTracked returns a copy of the tracked values.
func (l *Log) AllTracked() map[Key]uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.tracked)
}

// fits reports whether the open chunk takes an entry of n bytes.
func (l *Log) fits(kind Kind, n int) bool {
	if !l.open {
		return false
	}
	c, limit := &l.pending[len(l.pending)-1], min(max(l.config.segmentBytes(), minChunkBytes), maxChunkBytes)
	// Some clients read the number of entries as a signed integer.
	return c.Entries == 0 || c.Kind == kind && c.Entries < math.MaxInt16 && int64(len(c.buf.B)+len(l.trailer)+n) <= limit
}

// reserve returns an open chunk with capacity for n more bytes.
func (l *Log) reserve(kind Kind, n int) *pendingChunk {
	if !l.fits(kind, n) {
		size := firstBuffer
		if l.open && l.pending[len(l.pending)-1].Kind == kind { // a burst: skip the growth steps
			size = min(len(l.pending[len(l.pending)-1].buf.B), maxChunkBytes)
		}
		l.closeChunk()
		buf := l.buffer(max(size, headerSize+n))
		buf.B = buf.B[:headerSize]
		l.pending = append(l.pending, pendingChunk{Header{First: l.appended.next, Timestamp: l.appended.timestamp}, buf})
		l.open = true
		l.markDirty()
	}
	c := &l.pending[len(l.pending)-1]
	c.Kind = kind
	l.grow(c, n)
	return c
}

func (l *Log) markDirty() {
	if s := l.set; !l.dirty && s.o.Dir != "" {
		l.dirty = true
		s.mu.Lock()
		s.dirty = append(s.dirty, l)
		s.mu.Unlock()
	}
}

func (l *Log) buffer(n int) *pool.Buf {
	buf := pool.Get(n, pool.Messages)
	l.set.pending.Add(int64(cap(buf.B)))
	return buf
}

func (l *Log) free(buf *pool.Buf) {
	l.set.pending.Add(-int64(cap(buf.B)))
	buf.Release()
}

func (l *Log) grow(c *pendingChunk, n int) {
	if old := c.buf; len(old.B)+n > cap(old.B) {
		c.buf = l.buffer(max(len(old.B)+n, min(16*cap(old.B), maxChunkBytes)))
		c.buf.B = append(c.buf.B[:0], old.B...)
		l.free(old)
	}
}

func (l *Log) count(c *pendingChunk, records int, now int64) {
	c.Entries++
	c.Records += uint32(records)
	c.Timestamp = max(c.Timestamp, now)
	l.appended.pass(&c.Header)
}

// closeChunk gives the open chunk its trailer.
func (l *Log) closeChunk() {
	if !l.open {
		return
	}
	c := &l.pending[len(l.pending)-1]
	for key, value := range l.changed {
		l.trailer = appendField(l.trailer, key.Tag, key.Name, value)
	}
	clear(l.changed)
	c.dataSize = uint32(len(c.buf.B) - headerSize)
	l.grow(c, len(l.trailer))
	c.buf.B = append(c.buf.B, l.trailer...)
	if l.open, l.trailer = false, l.trailer[:0]; cap(l.trailer) > minChunkBytes {
		l.trailer = nil
	}
}

// Stats describe the committed part of a stream.
type Stats struct {
	First, Next uint64 // the offsets from First to Next-1 are stored
	LastChunk   uint64 // first offset of the newest chunk
	Segments    int
	Bytes       int64
	Tracked     int // named publishers and consumers
}

// Stats returns the current figures.
func (l *Log) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := Stats{l.committed.next, l.committed.next, l.committed.lastChunk, len(l.segments), l.bytes, len(l.tracked)}
	if len(l.segments) > 0 {
		s.First = l.segments[0].first
	}
	return s
}
