package stream

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/vfs"
)

// A replacement is written under a temporary name, fsynced and renamed. The rename commits it: the
// name says which segments it replaces, and recovery prefers it to them, whatever the journal has
// recorded. The replaced files are then removed like expired ones.
//
// A chunk is copied, split or dropped, but never joined with another. A reader whose file is replaced
// therefore finds a chunk boundary at its offset.

const (
	temporarySuffix = ".seg.tmp"
	// replacementStep is the size of a write. Each is fsynced, because a commit of the journal may
	// have to wait for all dirty data of the file system.
	replacementStep = 512 << 10
)

// ErrNoSpace ends a pass whose copy does not fit on the disk.
var ErrNoSpace = errors.New("not enough disk space for the compacted copy of a segment; free disk space")

// Mark says since when nothing depends on the tombstones and transaction markers in a range of
// offsets. They can be removed after Compaction.DeleteRetention.
type Mark struct {
	First, End uint64
	Since      int64 // Unix ms; positive
}

// Marks appends the marks of a chunk, in order.
func (c *Chunk) Marks(list []Mark) []Mark {
	for tag, name, value, rest := cutField(c.trailer); tag != 0; tag, name, value, rest = cutField(rest) {
		if tag != mark {
			continue
		}
		in := uvarint.Reader{Rest: name}
		m := Mark{First: in.Next(), End: in.Next(), Since: int64(value)}
		if !in.Malformed && m.Since > 0 {
			list = append(list, m)
		}
	}
	return list
}

// AppendEntry adds an entry to a chunk after Reset. It does not update the checksum.
func (c *Chunk) AppendEntry(e chunk.Entry, filter []byte) {
	c.Data = append(c.Data, e...)
	if len(filter) > 0 {
		c.filters = appendField(c.filters, filterValue, filter, uint64(c.Entries))
		c.trailer = c.filters
	}
	c.Entries++
	c.Records += uint32(e.Records())
}

// Replacement is a new segment that takes the place of consecutive ones. Discard must end it.
type Replacement struct {
	plan     *Plan
	from, to int // of plan.Segments
	segment  segment
	spend    func(bytes int64) bool

	tracking          // as of the last chunk that was read
	messages   uint64 // written
	timestamp  int64  // of the last chunk that was read
	recordTime []byte // that chunk's field

	pending []byte  // the last bytes of the segment, which are not written yet
	blocks  []block // the other bytes, if the stream is in memory
	created bool    // the temporary file may exist
}

// Replace begins a replacement whose first input is segment i. spend must grant each write.
func (p *Plan) Replace(i int, spend func(bytes int64) bool) *Replacement {
	first := &p.Segments[i].segment
	s := segment{first: first.first, after: first.after, salt: rand.Uint32()}
	s.oldest = first.firstNumber()
	return &Replacement{
		plan: p, from: i, to: i, segment: s, spend: spend, tracking: newTracking(), timestamp: s.after, pending: p.buffer,
	}
}

// Size returns the bytes of the replacement so far.
func (r *Replacement) Size() int64 { return r.segment.size }

// Include reads the next segment. It passes each chunk with messages to rewrite, which calls Append
// for the parts that remain. The errors are those of Plan.Read.
func (r *Replacement) Include(rewrite func(*Chunk) error) error {
	in := &r.plan.Segments[r.to]
	r.segment.number = in.segment.number
	r.segment.generation = max(r.segment.generation, in.segment.generation+1)
	r.to++
	return r.plan.Read(r.to-1, func(c *Chunk) error {
		if c.Kind == state {
			clear(r.transactions.open)
		}
		r.applyTrailer(c.trailer)
		r.timestamp, r.recordTime = c.Timestamp, r.recordTime[:0]
		if c.hasField(recordTime) {
			r.recordTime = appendField(r.recordTime, recordTime, "", uint64(c.recordTime()))
		}
		switch {
		case r.segment.size == 0: // the state chunk
			start := r.open(c.Data)
			r.pending = append(r.pending, c.trailer...)
			return r.seal(c.Header, start, len(c.Data))
		case c.Records > 0:
			return rewrite(c)
		}
		return nil
	})
}

// Append adds the chunk that is being rewritten, or a part of it, with those of the marks that
// concern it. A Kafka chunk may have gaps, which its Records include.
func (r *Replacement) Append(c *Chunk, marks []Mark) error {
	start := r.open(c.Data)
	filters := c.trailer
	for tag, _, _, rest := cutField(filters); tag == filterValue; tag, _, _, rest = cutField(filters) {
		filters = rest
	}
	r.pending = append(r.pending, c.trailer[:len(c.trailer)-len(filters)]...)
	r.pending = append(r.pending, r.recordTime...)
	first, _ := slices.BinarySearchFunc(marks, c.First+1, func(m Mark, end uint64) int { return cmp.Compare(m.End, end) })
	for _, m := range marks[first:] {
		if m.First >= c.End() {
			break
		}
		var scratch [2 * binary.MaxVarintLen64]byte
		r.pending = appendField(r.pending, mark, uvarint.Append(scratch[:0], m.First, m.End), uint64(m.Since))
		r.segment.marked = min(cmp.Or(r.segment.marked, m.Since), m.Since)
	}
	r.messages += c.messages()
	return r.seal(c.Header, start, len(c.Data))
}

func (c *Chunk) messages() (n uint64) {
	if c.Kind != Kafka {
		return uint64(c.Records)
	}
	for b, rest := kafka.CutBatch(c.Data); b != nil; b, rest = kafka.CutBatch(rest) {
		n += uint64(b.Count())
	}
	return n
}

// open begins a chunk, and returns its position in r.pending. The caller appends the trailer.
func (r *Replacement) open(data []byte) (start int) {
	start = len(r.pending)
	r.pending = append(r.pending, make([]byte, headerSize)...)
	r.pending = append(r.pending, data...)
	return start
}

func (r *Replacement) seal(h Header, start, dataSize int) error {
	s := &r.segment
	h.dataSize = uint32(dataSize)
	h.seal(r.pending[start:], s.salt, s.size, s.size) // the file appears complete, so it is never torn
	s.size += int64(len(r.pending) - start)
	if len(r.pending) < replacementStep {
		return nil
	}
	return r.flush()
}

func (r *Replacement) temporaryPath() string {
	l := r.plan.Log
	return filepath.Join(l.set.o.Dir, fmt.Sprintf("%d-%08x%s", l.ID, r.segment.salt, temporarySuffix))
}

func (r *Replacement) flush() error {
	l, size := r.plan.Log, int64(len(r.pending))
	s, pos := l.set, r.segment.size-size
	switch {
	case size == 0:
	case !s.durable():
		b := l.newBlock(pos, int(size), false)
		b.buf.B = append(b.buf.B, r.pending...)
		r.blocks = append(r.blocks, b)
	case pos == 0 && !s.canCreate(1) || !r.spend(size):
		return ErrNoSpace
	default:
		r.created = true
		_, err := s.write(r.temporaryPath(), pos, []piece{{data: r.pending}})
		if vfs.Full(err) {
			return fmt.Errorf("%w: %v", ErrNoSpace, err)
		}
		if err != nil {
			return fmt.Errorf("write compacted segment: %w", err)
		}
	}
	r.pending = r.pending[:0]
	return nil
}

// Discard ends a replacement, and drops it unless Commit has succeeded.
func (r *Replacement) Discard() {
	l := r.plan.Log
	for i := range r.blocks {
		l.free(&r.blocks[i])
	}
	if r.created && l.set.o.FS.Remove(r.temporaryPath()) != nil {
		l.set.sweeping.Lock()
		l.expired = append(l.expired, r.temporaryPath())
		l.set.sweeping.Unlock()
	}
	r.blocks, r.created, r.plan.buffer = nil, false, r.pending[:0]
}

// Commit puts the replacement in the place of its inputs. It returns how many messages that has
// removed, or ErrExpired if an input is gone.
func (r *Replacement) Commit() (removed uint64, err error) {
	if err := r.complete(); err != nil {
		return 0, err
	}
	l := r.plan.Log
	s := l.set
	s.sweeping.Lock() // retention must not remove an input between the check and the exchange
	defer s.sweeping.Unlock()
	if !l.has(&r.plan.Segments[r.from].segment) {
		return 0, ErrExpired
	}
	if s.durable() {
		if err := r.publish(); err != nil {
			return 0, err
		}
	}
	removed = r.exchange()
	s.removeReplaced(l)
	return removed, nil
}

// complete ends the segment with a second state chunk. Its offset shows that nothing is missing at
// the end, and its trailer has the tracked values of the chunks that were dropped.
func (r *Replacement) complete() error {
	l, end := r.plan.Log, r.plan.Segments[r.to-1].End
	l.mu.Lock()
	r.transactions.forgetAborted(l.tracked[cleanKey])
	l.mu.Unlock()
	start := r.open(r.plan.definition)
	r.pending = r.transactions.appendAborted(r.appendTracking(r.pending))
	r.segment.removed = end - r.segment.first - r.messages
	err := r.seal(Header{Kind: state, First: end, Timestamp: r.timestamp}, start, len(r.plan.definition))
	if err != nil {
		return err
	}
	return r.flush()
}

// publish gives the file its name.
func (r *Replacement) publish() error {
	s := r.plan.Log.set
	if err := s.failure.Load(); err != nil {
		return *err
	}
	if err := s.o.FS.Rename(r.temporaryPath(), r.plan.Log.path(&r.segment)); err != nil {
		return fmt.Errorf("rename compacted segment: %w", err)
	}
	r.created = false
	if s.o.NoSync {
		return nil
	}
	err := s.o.FS.SyncDir(s.o.Dir)
	if err != nil { // only a restart can tell which files count
		err = fmt.Errorf("fsync the stream directory: %v", err)
		s.failure.Store(&err)
	}
	return err
}

// exchange changes the list of segments. The earlier ones get new addresses, because appends and
// commits that are in progress refer to those of the later ones. Set.sweeping is held.
func (r *Replacement) exchange() (removed uint64) {
	l, s := r.plan.Log, r.segment
	l.mu.Lock()
	defer l.mu.Unlock()
	from := l.indexOf(&r.plan.Segments[r.from].segment)
	to := from + r.to - r.from
	first, end := l.segments[from], l.segments[to].base
	s.base, s.skipped, s.recordsAfter = end-s.size, first.skipped, first.recordsAfter
	shift := s.base - first.base
	removed = s.removed
	for i := from; i < to; i++ {
		removed -= l.segments[i].removed
		if l.set.durable() {
			l.expired = append(l.expired, l.path(&l.segments[i]))
		}
	}
	for i := range from {
		l.segments[i].base += shift
	}
	if !l.set.durable() {
		r.exchangeBlocks(first.base, end, shift)
	}
	l.segments = slices.Replace(l.segments, from, to, s)
	l.compaction.removed += removed
	l.set.removals.Add(removed)
	l.described = false
	l.markDirty()
	l.measure()
	l.reportChange()
	return removed
}

// exchangeBlocks is exchange for the content of a stream in memory. l.mu is held.
func (r *Replacement) exchangeBlocks(start, end, shift int64) {
	l := r.plan.Log
	from, to := l.blockAt(start), l.blockAt(end)
	for i := range from {
		l.blocks[i].at += shift
	}
	for i := from; i < to; i++ {
		l.free(&l.blocks[i])
	}
	for i := range r.blocks {
		r.blocks[i].at += start + shift
	}
	l.blocks = slices.Replace(l.blocks, from, to, r.blocks...)
	r.blocks = nil
	l.stored += shift
	l.set.stored.Add(shift)
	l.set.o.OnFlush()
}

// removeReplaced frees the disk space before the next copy begins, unless a backup is running. After
// an error, a Sweep tries again and logs it. Set.sweeping is held.
func (s *Set) removeReplaced(l *Log) {
	if len(l.expired) == 0 || !s.removing.TryLock() {
		return
	}
	defer s.removing.Unlock()
	if s.o.Journal.Commit() == nil && l.removeExpired() == nil {
		s.closeFiles()
	}
}
