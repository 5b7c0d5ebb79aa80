package stream

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/firemq/firemq/internal/offload"
)

// A cold read is one of an offloaded segment. It takes no read slot and never waits: it returns ErrCold,
// and is repeated after a wake-up. The cache can have lost earlier bytes by then, so each search
// remembers how far it has come.

// ErrCold means that Next should be repeated after the reader's wake function has been called.
var ErrCold = offload.ErrCold

// ErrUnavailable is wrapped by the errors of a reader that has given up waiting for the bucket.
var ErrUnavailable = errors.New("cannot read offloaded messages from the bucket")

// maxColdWait bounds each wait of a reader whose client expects a response.
const maxColdWait = 10 * time.Second

// coldReads is the part of a scanner for offloaded segments.
type coldReads struct {
	wake       func() // nil: the caller tries again on its own
	cachedOnly bool
	cursor     *offload.Cursor

	headerSearch, chunkSearch search
}

// search is a search from one position that ErrCold has interrupted at another.
type search struct{ from, reached int64 }

// resume returns where to continue a search from pos, and forgets that.
func (s *search) resume(pos int64) int64 {
	if s.from == pos {
		pos = max(pos, s.reached)
	}
	*s = search{}
	return pos
}

func (s *search) interrupt(from, reached int64, err error) {
	if err == ErrCold {
		*s = search{from, reached}
	}
}

func (c *coldReads) closeCursor() {
	if c.cursor != nil {
		c.cursor.Close()
		c.cursor = nil
	}
}

// readCold fills the buffer with need to limit bytes.
func (s *scanner) readCold(pos, need, limit int64) (err error) {
	l := s.log
	switch {
	case !l.has(&s.segment):
		return fs.ErrNotExist
	case s.wake == nil:
		s.cursor = l.set.o.Tier.NewCursor(func() {})
		defer s.closeCursor()
	case s.cursor == nil:
		s.cursor = l.set.o.Tier.NewCursor(s.wake)
	}
	s.cursor.CachedOnly = s.cachedOnly
	var fresh int64
	s.buf, fresh, err = s.cursor.Read(filepath.Base(s.path()), pos, need, limit)
	if fresh > 0 {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.offloaded.readBytes += fresh
	}
	return err
}

func (l *Log) isOffloaded(s *segment) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.indexOf(s)
	return i >= 0 && l.segments[i].offloaded
}

// SetCachedOnly makes Next return ErrCold without a download, and so without a wake-up.
func (r *Reader) SetCachedOnly(cachedOnly bool) { r.file.cachedOnly = cachedOnly }

// Downloading reports whether a download for the last ErrCold is queued, running or unread.
func (r *Reader) Downloading() (downloading bool) {
	if r.file.cursor != nil {
		downloading, _ = r.file.cursor.Status()
	}
	return downloading
}

// waiter is the state of WaitForBucket.
type waiter struct {
	signal chan struct{} // holds one token
	quit   <-chan struct{}
}

// WaitForBucket makes Next wait instead of returning ErrCold, and precedes its first call. Next then fails
// with ErrUnavailable if a download fails or takes too long, or when quit is closed. quit may be nil.
// It fails with ErrDeleted instead of waiting for a suspended stream; see InTrash.
func (r *Reader) WaitForBucket(quit <-chan struct{}) {
	w := &waiter{make(chan struct{}, 1), quit}
	r.waiter = w
	r.file.wake = func() {
		select {
		case w.signal <- struct{}{}:
		default:
		}
	}
}

// awaitCold follows ErrCold. It returns nil if Next should try again at once.
func (r *Reader) awaitCold(deadline *time.Time) error {
	exists, suspended := r.registerCold()
	// A consumer's feed needs no error, because the deletion stops it.
	if suspended && !r.InTrash && (r.exact || r.waiter != nil) {
		r.file.closeCursor()
		return ErrDeleted
	}
	if !exists {
		return nil
	}
	if r.waiter == nil {
		return ErrCold
	}
	if _, err := r.file.cursor.Status(); err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if deadline.IsZero() {
		*deadline = time.Now().Add(maxColdWait)
	}
	select {
	case <-r.waiter.signal:
		return nil
	case <-r.waiter.quit:
		return fmt.Errorf("%w: the request has ended", ErrUnavailable)
	case <-time.After(time.Until(*deadline)):
		return fmt.Errorf("%w: timeout after %v; check the store and the network", ErrUnavailable, maxColdWait)
	}
}

// registerCold lets retention and deletion wake the reader, which must not wait for removed
// messages. They still exist if the stream is suspended, because the trash keeps its segments.
func (r *Reader) registerCold() (exists, suspended bool) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cold == nil {
		l.cold = map[*Reader]struct{}{}
	}
	l.cold[r] = struct{}{}
	return l.indexOf(&r.file.segment) >= 0 && l.committed.start <= r.wanted(), l.config.Suspended
}

// wakeCold follows the removal of messages, or a suspension. l.mu is held.
func (l *Log) wakeCold() {
	for r := range l.cold {
		r.file.wake()
	}
	l.cold = nil
}
