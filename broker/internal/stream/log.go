package stream

import (
	"cmp"
	"encoding/binary"
	"maps"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/pool"
)

const (
	// DefaultSegmentBytes is the size at which a new segment starts.
	DefaultSegmentBytes = 64 << 20
	// MaxTracked limits the named publishers and consumers of one stream.
	MaxTracked = 1 << 16

	// A chunk grows to the segment size, within these bounds. The lower one limits the files that one
	// commit creates. The upper one leaves room for a short trailer in a 256 KiB buffer.
	minChunkBytes = 32 << 10
	maxChunkBytes = 255 << 10
	// maxChunkEntries is RabbitMQ's bound. It limits what a consumer that starts at the last chunk
	// replays, and what one credit delivers.
	maxChunkEntries = 8192
)

// Config is the part of a stream's settings that concerns its files.
type Config struct {
	Definition   []byte          // opaque; stored in each segment
	SegmentBytes int64           // 0: DefaultSegmentBytes
	MaxBytes     int64           // negative: unlimited
	MaxAge       int64           // ms; 0: unlimited
	Retention    int64           // like MaxAge, but by record timestamps, and also for the newest segment
	RecordLead   int64           // ms by which a timestamp in the future can extend Retention
	SegmentAge   int64           // ms after its first message at which a segment is closed; 0: never
	Compaction   *Compaction     // nil: off
	Local        *LocalRetention // nil: no further segment is offloaded
	Suspended    bool            // Kafka clients find it deleted, but their transactions can still end
	// OnChange is called under the log's lock when the number of messages may have changed. It may
	// be nil.
	OnChange func()
}

func (c *Config) segmentBytes() int64 { return cmp.Or(c.SegmentBytes, DefaultSegmentBytes) }

// Log is one stream. Its methods are safe for concurrent use.
//
// An address counts the bytes of all segments in order, from an origin that each start chooses.
// Every chunk is appended, sealed and committed, in that order. It is stored in its file after the
// commit, or just before it if it is written directly. All these addresses are chunk boundaries.
type Log struct {
	ID   uint64
	set  *Set
	salt uint32 // of new segments
	gaps *Gaps  // immutable once the stream has clients

	start atomic.Uint64 // committed.start, for readers without the lock

	mu        sync.Mutex
	config    Config
	meter     *quota.Meter // nil without a limit on bytes
	appended  end          // its address excludes the open chunk
	sealed    int64        // earlier bytes are covered by a journal record
	committed end
	stored    int64 // earlier bytes are fsynced in their files, or have expired
	promised  int64 // what the journal's last record gives as stored
	recorded  int64 // likewise, of its last committed record
	counted   int64 // earlier bytes are in Set.appended

	open      bool           // the last block ends with a chunk that takes more entries
	chunk     Header         // of the open chunk
	trailer   []byte         // filter values or producers of the open chunk
	changed   map[Key]uint64 // tracked values of the open chunk
	unsealed  []byte         // tracked values of the other chunks after sealed, as trailer fields
	tracking                 // including uncommitted changes
	prunedAt  int64          // Unix ms of the last expiry of producers
	blocks    []block        // all bytes from stored on
	chunkHint int            // expected size of the next chunk

	segments     []segment
	skipped      uint64 // sum over the segments after the first
	lastNumber   uint64 // of the newest segment that ever existed
	lastExpired  uint64 // number of the newest segment that retention has removed
	created      uint64 // segments with higher numbers have no file
	stateSegment uint64 // number of the newest segment with an intact state chunk
	stateSize    int64  // of the last segment's state chunk
	begun        segmentTime
	compaction   compactionState
	offloaded    offloadState
	forgotten    *forgottenAborts // the empty end of the list

	waiting   map[*Reader]struct{}
	cold      map[*Reader]struct{} // may wait for a download
	holds     map[*Reader]hold
	dirty     bool // in Set.dirty
	described bool // the next journal record need not repeat the complete state
	known     bool // the journal has committed a complete state
	closed    bool // appends have no effect
	deleted   bool
	deletedAt uint64 // journal position

	listed          uint8 // a bit for each worklist that has the stream
	descriptionCost int64 // see measure

	writing sync.Mutex // held while stored is advanced

	// Guarded by Set.sweeping.
	expired       []string // files to remove
	removeFailed  bool
	sweepAt       int64 // Unix ms
	deadlineIndex int
	markerSearch  *markerSearch // nil unless one is unfinished

	replayed *replayed // until Recover
}

// segmentTime is the time of a segment's first message; see loadBeginning.
type segmentTime struct {
	segment uint64 // number
	at      int64  // Unix ms
}

// end is the state after a chunk.
type end struct {
	at        int64  // address
	next      uint64 // offset
	timestamp int64  // of the newest message
	lastChunk uint64 // first offset of the newest chunk with messages

	// These follow from the tracked values, so the journal does not record them.
	start   uint64 // offset; see startKey
	pending uint64 // 1 + the first offset of the oldest open transaction, or 0
}

func (e *end) pass(h *Header) {
	e.next, e.timestamp = h.End(), h.Timestamp
	if h.Records > 0 {
		e.lastChunk = h.First
	}
}

func (l *Log) path(s *segment) string { return filepath.Join(l.set.o.Dir, s.name(l.ID)) }

// Configure applies new settings.
func (l *Log) Configure(c Config) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.config = c
	l.reportChange()
	if c.Suspended {
		l.wakeReaders()
		l.wakeCold()
	}
	l.set.unswept.add(l)
	l.measure()
	if !l.described {
		l.markDirty()
	}
}

// Delete removes the files once the journal has committed pos. Later appends have no effect.
func (l *Log) Delete(pos uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed, l.deleted, l.deletedAt = true, true, pos
	l.set.unswept.add(l)
	l.wakeReaders()
	l.markDirty()
}

// AppendRouted appends one message, given in two parts.
func (l *Log) AppendRouted(head, content []byte, filter string, now int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	l.followClock(now)
	size := len(head) + len(content)
	buf := l.reserve(Routed, chunk.MessageHeader+size)
	buf.B = append(append(binary.BigEndian.AppendUint32(buf.B, uint32(size)), head...), content...)
	if filter != "" {
		l.trailer = appendField(l.trailer, filterValue, filter, uint64(l.chunk.Entries))
	}
	l.count(1, now)
	l.account()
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
	l.followClock(now)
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
		buf := l.reserve(Native, len(e.Entry))
		buf.B = append(buf.B, e.Entry...)
		if len(e.Filter) > 0 {
			l.trailer = appendField(l.trailer, filterValue, e.Filter, uint64(l.chunk.Entries))
		}
		l.count(e.Entry.Records(), now)
		sequence, known = e.ID, publisher != ""
	}
	track()
	l.account()
	return l.appended.next - before
}

// Track appends a tracked value. It takes no offset.
func (l *Log) Track(key Key, value uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.track(key, value)
}

func (l *Log) track(key Key, value uint64) {
	if old, ok := l.tracked[key]; l.closed || ok && old == value {
		return
	}
	if !l.open {
		l.reserve(Native, 0)
		l.account()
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

// The remaining methods require l.mu, except for Stats.

// fits reports whether the open chunk takes an entry of n bytes.
func (l *Log) fits(kind Kind, n int) bool {
	if !l.open {
		return false
	}
	c, limit := &l.chunk, min(max(l.config.segmentBytes(), minChunkBytes), maxChunkBytes)
	size := l.bufferedEnd() - l.appended.at + int64(len(l.trailer)+n)
	return c.Entries == 0 || c.Kind == kind && c.Entries < maxChunkEntries && size <= limit
}

// reserve returns a buffer that ends with an open chunk and has capacity for n more bytes.
func (l *Log) reserve(kind Kind, n int) *pool.Buf {
	if !l.fits(kind, n) {
		l.closeChunk()
		last := len(l.segments) - 1
		if last < 0 || l.segments[last].number != l.stateSegment ||
			l.segments[last].size-l.stateSize >= l.config.segmentBytes() {
			l.startSegment(0)
		}
		l.openChunk(kind, n)
	}
	l.chunk.Kind = kind
	return l.room(n)
}

// startSegment appends a segment with its state chunk, after leaving skip offsets unused.
func (l *Log) startSegment(skip uint64) {
	l.lastNumber++
	l.appended.next += skip
	if len(l.segments) > 0 {
		l.skipped += skip
	}
	l.segments = append(l.segments, segment{
		number: l.lastNumber, first: l.appended.next, after: l.appended.timestamp, salt: l.salt,
		skipped: skip, base: l.appended.at, recordsAfter: cmp.Or(int64(l.tracked[recordTimeKey]), noRecordTime),
		marker: lastMarker{known: true},
	})
	buf := l.openChunk(state, len(l.config.Definition))
	buf.B = append(buf.B, l.config.Definition...)
	l.trailer = l.appendTracking(l.trailer)
	l.closeChunk()
	l.stateSegment, l.stateSize = l.lastNumber, l.segments[len(l.segments)-1].size
}

// SegmentSizes returns the size of the state chunk that a new segment would begin with, and the bytes
// after it from which a segment is full. Both are positive.
func (l *Log) SegmentSizes() (header, data int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	header = int64(headerSize + len(l.config.Definition) + len(l.appendTracking(nil)))
	return header, max(l.config.segmentBytes(), 1)
}

func (l *Log) openChunk(kind Kind, n int) *pool.Buf {
	buf := l.roomForChunk(headerSize + n)
	buf.B = buf.B[:len(buf.B)+headerSize]
	l.open, l.chunk = true, Header{Kind: kind, First: l.appended.next, Timestamp: l.appended.timestamp}
	l.markDirty()
	return buf
}

func (l *Log) count(records int, now int64) {
	c := &l.chunk
	c.Entries++
	c.Records += uint32(records)
	c.Timestamp = max(c.Timestamp, now)
	l.appended.pass(c)
}

// addFields replaces the open chunk's trailer with a longer one, and tells the journal the new fields.
func (l *Log) addFields(trailer []byte) {
	l.unsealed = append(l.unsealed, trailer[len(l.trailer):]...)
	l.trailer = trailer
}

// closeChunk gives the open chunk its trailer and its header.
func (l *Log) closeChunk() {
	if !l.open {
		return
	}
	if _, tracked := l.tracked[recordTimeKey]; tracked && l.chunk.Records > 0 && l.chunk.Kind != Kafka {
		l.raiseRecordTime(l.chunk.Timestamp)
	}
	if filters := len(l.trailer); len(l.changed) > 0 {
		l.trailer = appendTracked(l.trailer, l.changed)
		l.unsealed = append(l.unsealed, l.trailer[filters:]...)
		clear(l.changed)
	}
	l.chunk.dataSize = uint32(l.bufferedEnd() - l.appended.at - headerSize)
	buf := l.room(len(l.trailer))
	buf.B = append(buf.B, l.trailer...)
	size, s := int(l.bufferedEnd()-l.appended.at), &l.segments[len(l.segments)-1]
	l.chunk.seal(buf.B[len(buf.B)-size:], s.salt, s.size, s.below(l.stored))
	s.size += int64(size)
	l.appended.at += int64(size)
	l.chunkHint = max(size, l.chunkHint/2)
	if size > sharedBlockBytes { // a burst: skip the growth steps, which copy
		l.chunkHint = maxChunkBytes
	}
	l.open, l.trailer = false, emptied(l.trailer)
	l.account()
}

// emptied returns b for reuse, unless it is too large to keep for each stream.
func emptied(b []byte) []byte {
	if cap(b) > minChunkBytes {
		return nil
	}
	return b[:0]
}

func (l *Log) markDirty() {
	if s := l.set; !l.dirty && s.durable() {
		l.dirty = true
		s.mu.Lock()
		s.dirty = append(s.dirty, l)
		s.anyDirty.Store(true)
		s.mu.Unlock()
	}
}

// retained returns the segments that have committed bytes. The last may have other bytes too.
func (l *Log) retained() []segment {
	n := len(l.segments)
	for n > 0 && l.segments[n-1].base >= l.committed.at {
		n--
	}
	return l.segments[:n]
}

// visible returns the segments in which a reader can start. Those beyond the size limit are hidden
// at once, although only a Sweep removes them.
func (l *Log) visible() []segment {
	first := 0
	for l.isExpired(first, false) {
		first++
	}
	return l.retained()[first:]
}

// Stats describe the committed part of a stream.
type Stats struct {
	First, Next uint64 // the offsets from First to Next-1 are stored
	LastChunk   uint64 // first offset of the newest chunk
	LastTime    int64  // Unix ms of the newest chunk
	Segments    int
	Bytes       int64
	Tracked     int    // named publishers and consumers
	Producers   int    // idempotent Kafka producers
	Messages    uint64 // Next-First, without the offsets that were compacted or skipped
	Stable      uint64 // first offset of the oldest open Kafka transaction, or else Next
	Aborted     int    // Kafka transactions
	Gaps        *Gaps  // its type is internal to FireMQ

	// The part of Segments and Bytes that is only in the bucket.
	OffloadedSegments int
	OffloadedBytes    int64
	FirstLocal        uint64 // offset
	ColdReadBytes     int64  // read from offloaded segments since the broker's start
}

// Stats returns the current figures.
func (l *Log) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.statsAt(&l.committed)
}

// statsAt takes l.committed, or a copy with a later start offset. l.mu is held.
func (l *Log) statsAt(e *end) Stats {
	s := Stats{First: e.next, Next: e.next, LastChunk: e.lastChunk, LastTime: e.timestamp, Tracked: len(l.tracked), Producers: len(l.producers)}
	if all := l.visible(); len(all) > 0 {
		s.First, s.Segments, s.Bytes = all[0].first, len(all), e.at-all[0].base
		s.Messages = s.Next - s.First - l.skipped
		for i := 0; l.segments[i].number < all[0].number; i++ {
			s.Messages += l.segments[i+1].skipped // lies before First
		}
		if e.start > s.First {
			s.Messages -= min(e.start-s.First-skippedBefore(all[1:], e.start), s.Messages)
			s.First = e.start
		}
		s.Messages -= min(l.removedFrom(s.First), s.Messages)
	}
	s.Stable, s.Aborted = max(e.stable(), s.First), l.transactions.aborts
	s.Gaps = l.gaps
	l.describeOffloaded(&s, len(l.retained())-s.Segments)
	return s
}

// skippedBefore counts the unused offsets of consecutive segments that precede an offset.
func skippedBefore(segments []segment, offset uint64) (n uint64) {
	for i := 0; i < len(segments) && segments[i].first-segments[i].skipped < offset; i++ {
		s := &segments[i]
		n += min(offset, s.first) - (s.first - s.skipped)
	}
	return n
}
