package stream

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"sort"
	"time"
)

// Origin is the type of a Start.
type Origin uint8

// The places at which a reader can start.
const (
	FromNext   Origin = iota // the next message to be appended
	FromFirst                // the oldest message
	FromLast                 // the newest chunk
	FromOffset               // an offset, limited to the range of the stream
	FromTime                 // the first chunk that ends at or after a time, in Unix ms
	// FromExact is an offset from which the reader never skips ahead of retention. It fails instead.
	FromExact
)

// The errors of a reader that started with FromExact. They are permanent. See also WaitForBucket.
var (
	ErrExpired = errors.New("retention has removed the offset")
	ErrDeleted = errors.New("the stream has been deleted")
)

// holdSweeps is how many sweeps a reader that was at the end may take to read newer messages before
// retention removes them. A burst above the size limit would otherwise expire as it commits.
const holdSweeps = 5

// hold keeps a segment and all later ones from being removed.
type hold struct {
	segment uint64
	sweeps  int // remaining
}

// Start says where a reader begins.
type Start struct {
	Origin Origin
	Value  uint64
}

// Damage is a range of a segment that is missing or has no intact chunk.
type Damage struct {
	File          string
	Offset, Bytes int64
	Reason        string
}

const (
	corruptChunk = "corrupt stream chunk"
	shortSegment = "the end of the stream segment is missing"
	lostInBucket = "acknowledged loss in the bucket"
)

// Acknowledged reports whether the range is in an offloaded segment, whose loss an operator has accepted.
func (d *Damage) Acknowledged() bool { return d.Reason == lostInBucket }

func (d *Damage) Error() string {
	if d.Acknowledged() {
		return fmt.Sprintf("the bucket has lost %d bytes at position %d of the segment %s", d.Bytes, d.Offset, filepath.Base(d.File))
	}
	return fmt.Sprintf("%d bytes at position %d of %s are corrupt", d.Bytes, d.Offset, d.File)
}

// Reader iterates over the chunks of a stream. It belongs to one goroutine.
type Reader struct {
	// From is the first offset wanted. The first chunk may begin before it. Next raises it to the
	// stream's start offset.
	From uint64
	// Reached is the end of the stream, or its stable offset, as of the last Next that returned nil.
	Reached uint64
	// Passed is the end of the messages that the reader has skipped as being before its start.
	Passed uint64
	// Missed counts the offsets that retention removed after the reader had started, but before it
	// read them.
	Missed uint64
	// Lost is the end of the last offsets that were absent for another reason than compaction. It is
	// the maximum between a Damage and the next chunk.
	Lost uint64
	// InTrash lets the reader wait for the bucket although the stream is suspended.
	InTrash bool

	log     *Log
	wake    func()
	time    timeStart
	next    uint64 // offset at pos
	resume  uint64 // it has read all earlier offsets from a file that was then replaced
	exact   bool
	started bool // it has chosen its first position, and may finish segments that are no longer visible
	located bool
	search  bisection // until located
	waiter  *waiter   // see WaitForBucket
	file    scanner
	pos     int64
	chunk   Chunk
	stable  uint64 // the stable offset that it last saw; the maximum unless it reads committed
	blocked uint64 // the end of the chunk for which it waits, or 0

	forgotten *forgottenAborts // since it last checked that its file is current
}

// NewReader does no I/O. After Next has reached the end, wake is called when there are new messages,
// or the stream or a segment is removed. It also follows ErrCold. It must not block or take a lock.
func (l *Log) NewReader(start Start, wake func()) *Reader {
	return l.newReader(start, wake, math.MaxUint64)
}

// NewCommittedReader is NewReader for a reader to which the stream ends at its stable offset.
func (l *Log) NewCommittedReader(start Start, wake func()) *Reader {
	return l.newReader(start, wake, 0)
}

func (l *Log) newReader(start Start, wake func(), stable uint64) *Reader {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &Reader{From: l.appended.next, log: l, wake: wake, file: scanner{log: l}, stable: stable, forgotten: l.forgotten}
	r.file.wake = wake
	switch start.Origin {
	case FromFirst:
		r.From = 0
	case FromLast:
		r.From = l.committed.lastChunk
	case FromOffset, FromExact:
		r.From, r.exact = min(start.Value, r.From), start.Origin == FromExact
	case FromTime:
		if at, found := l.seekTime(int64(start.Value)); found {
			r.From, r.time = 0, at
		}
	}
	if relative := start.Origin == FromNext || start.Origin == FromLast; relative && stable == 0 {
		r.From = min(r.From, l.appended.stable()) // so that it gets the whole of an open transaction
	}
	if r.From == l.appended.next {
		l.closeChunk() // a client that asks for new messages does not skip older ones in a chunk
	}
	if all := l.visible(); len(all) > 0 && r.From >= l.committed.next {
		r.file.moveTo(all[len(all)-1], l.committed.at)
		r.pos, r.located = r.file.size, true
	}
	if r.From >= l.committed.next {
		r.started, l.holds[r] = true, hold{r.file.number, holdSweeps}
		l.set.unswept.add(l)
	}
	return r
}

// Close frees the reader's buffer.
func (r *Reader) Close() {
	r.file.release()
	r.file.closeCursor()
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	delete(r.log.waiting, r)
	delete(r.log.holds, r)
	delete(r.log.cold, r)
}

// Idle frees the reader's buffer until the next read.
func (r *Reader) Idle() { r.file.release() }

// NextSize returns the data size of the next chunk if its header is in the buffer, or else 0.
func (r *Reader) NextSize() int {
	f := &r.file
	if f.buf == nil || r.pos < f.start || r.pos > f.start+int64(len(f.buf.B)) {
		return 0
	}
	h, _ := parseHeader(f.buf.B[r.pos-f.start:], f.salt, r.pos)
	return int(h.dataSize)
}

// Unread makes Next return its last chunk again.
func (r *Reader) Unread() { r.pos, r.next = r.pos-r.chunk.size(), r.chunk.First }

// wanted returns the lowest offset that the reader's next message can have.
func (r *Reader) wanted() uint64 { return r.log.gaps.Skip(max(r.From, r.next, r.resume)) }

func (r *Reader) wants(end uint64, timestamp int64) bool {
	return end > r.log.gaps.Skip(max(r.From, r.resume)) && r.time.reached(end, timestamp)
}

// Next returns the next chunk with messages, or nil at the end of the stream. It reads from disk. A
// *Damage error reports a range that was skipped. After any other error, Next may be retried.
func (r *Reader) Next() (*Chunk, error) {
	var deadline time.Time
	for {
		more, err := r.advance()
		if !more {
			r.file.release()
			return nil, err
		}
		found, err := r.step()
		if err == ErrCold {
			r.file.release()
			err = r.awaitCold(&deadline)
		}
		if err != nil && !r.expired() {
			r.file.release()
			return nil, err
		}
		if found && !r.ready(r.chunk.End()) {
			r.blocked = r.chunk.End()
			r.Unread()
		} else if found {
			return &r.chunk, nil
		}
	}
}

// advance selects a segment with unread bytes, or registers the reader for a wake-up.
func (r *Reader) advance() (more bool, err error) {
	if err := r.followStart(); err != nil {
		return false, err
	}
	if r.pos < r.file.size && r.blocked == 0 {
		return true, nil
	}
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.exact && (l.deleted || l.config.Suspended) {
		return false, ErrDeleted
	}
	if stable := l.committed.stable(); r.blocked > stable {
		r.await(stable)
		return false, nil
	}
	r.blocked = 0
	all := l.visible()
	if r.started {
		all = l.retained()
	}
	if wanted := r.wanted(); len(all) > 0 && wanted < all[0].first {
		if r.exact {
			return false, ErrExpired
		}
		if r.started {
			r.Missed += l.gaps.Count(wanted, all[0].first)
		}
	}
	r.started = true
	i := sort.Search(len(all), func(i int) bool {
		return all[i].number >= r.file.number && (i == len(all)-1 || r.wants(all[i+1].first, all[i+1].after))
	})
	for _, s := range all[i:] {
		if !s.sameFile(&r.file.segment) {
			r.enter(&s)
		}
		r.forgotten = l.forgotten
		r.file.moveTo(s, l.committed.at)
		if r.pos < r.file.size {
			if h, holding := l.holds[r]; holding {
				l.holds[r] = hold{s.number, h.sweeps}
			}
			return true, nil
		}
	}
	r.await(l.committed.next)
	return false, nil
}

// enter begins another file. If that replaces the current one, the reader searches for its offset.
func (r *Reader) enter(s *segment) {
	if s.firstNumber() <= r.file.number {
		r.resume, r.located = max(r.resume, r.next), false
	} else if s.first > r.log.gaps.Skip(r.next) {
		r.Lost = max(r.Lost, s.first)
	}
	r.file.release()
	r.pos, r.next = 0, s.first
	r.search = bisection{}
}

// await registers the reader for a wake-up. l.mu is held.
func (r *Reader) await(reached uint64) {
	r.log.waiting[r], r.Reached = struct{}{}, reached
	r.log.holds[r] = hold{r.file.number, holdSweeps}
}

// wakeReaders wakes the readers that are at the end. l.mu is held.
func (l *Log) wakeReaders() {
	for r := range l.waiting {
		r.wake()
	}
}

// ageHolds counts a sweep, and returns the number of the oldest segment that a reader still holds.
// l.mu is held.
func (l *Log) ageHolds() (oldest uint64) {
	oldest = math.MaxUint64
	for r, h := range l.holds {
		_, atEnd := l.waiting[r]
		switch {
		case atEnd:
		case h.sweeps == 0:
			delete(l.holds, r)
		default:
			l.holds[r] = hold{h.segment, h.sweeps - 1}
			oldest = min(oldest, h.segment)
		}
	}
	return oldest
}

// expired reports whether the current segment has been removed or replaced, and leaves it if so.
func (r *Reader) expired() bool {
	if r.log.has(&r.file.segment) {
		return false
	}
	r.pos = r.file.size
	return true
}

// step reads one chunk and reports whether the caller wants it.
func (r *Reader) step() (bool, error) {
	if !r.located {
		return false, r.locate()
	}
	c := &r.chunk
	at, err := r.file.findConfirmed(r.pos, c)
	if err != nil {
		return false, err
	}
	if from := r.pos; at > from {
		r.pos, r.Lost = at, math.MaxUint64
		d := &Damage{r.file.path(), from, at - from, corruptChunk}
		if r.file.offloaded {
			d.Reason = lostInBucket
		}
		return false, d
	}
	if r.Lost == math.MaxUint64 || c.First > r.next && r.file.generation == 0 {
		r.Lost = c.First
	}
	r.pos, r.next = r.pos+c.size(), c.End()
	wanted := r.wants(c.End(), c.Timestamp)
	if c.Records > 0 && !wanted {
		r.Passed = c.End()
	}
	return c.Records > 0 && wanted, nil
}
