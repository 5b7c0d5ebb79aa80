package stream

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/firemq/firemq/internal/vfs"
)

// Flush is Set.Flush for one stream. A broker without a journal calls it after each append.
func (l *Log) Flush() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	for l.takePending(); len(l.unwritten) > 0; {
		if err := l.commit(); err != nil {
			l.mu.Lock()
			l.markDirty()
			l.mu.Unlock()
			return fmt.Errorf("write stream segment: %w", err)
		}
	}
	return nil
}

func (l *Log) takePending() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closeChunk()
	l.unwritten = append(l.unwritten, l.pending...)
	clear(l.pending)
	l.pending, l.dirty = l.pending[:0], false
}

func (l *Log) release(n int) {
	for _, c := range l.unwritten[:n] {
		l.free(c.buf)
	}
	l.unwritten = slices.Delete(l.unwritten, 0, n)
}

// commit writes the unwritten chunks that belong in the last segment, or starts a new segment. A
// retry after an error writes the same bytes to the same positions.
func (l *Log) commit() error {
	var last segment
	l.mu.Lock()
	if n := len(l.segments); n > 0 {
		last = l.segments[n-1]
	}
	config, at, closing := l.config, l.committed, l.closed
	hasState := last.number != 0 && last.number == l.stateSegment
	l.mu.Unlock()
	if !hasState || last.size-l.stateSize >= config.segmentBytes() && !closing {
		return l.startSegment(segment{number: last.number + 1, first: at.next, after: at.timestamp, salt: l.salt}, config.Definition)
	}
	f, err := l.set.o.FS.OpenWrite(last.path)
	if err != nil {
		return err
	}
	n, size := 0, last.size
	for ; err == nil && n < len(l.unwritten) && (n == 0 || size-l.stateSize < config.segmentBytes()); n++ {
		c := &l.unwritten[n]
		c.seal(c.buf.B, last.salt, size, last.size)
		_, err = f.WriteAt(c.buf.B, size)
		size += int64(len(c.buf.B))
	}
	if err := finish(f, err, !l.set.o.NoSync); err != nil {
		return err
	}
	for i := range n {
		c := &l.unwritten[i]
		applyTrailer(l.stored, c.buf.B[headerSize+c.dataSize:])
		at.pass(&c.Header)
	}
	l.release(n)
	l.mu.Lock()
	defer l.mu.Unlock()
	if at.next > l.committed.next {
		for r := range l.waiting {
			r.wake()
		}
		clear(l.waiting)
	}
	l.segments[len(l.segments)-1].size = size
	l.committed, l.bytes, l.written = at, l.bytes+size-last.size, true
	return nil
}

// finish syncs and closes a file whose writes ended with err.
func finish(f vfs.File, err error, sync bool) error {
	if err != nil {
		f.Close()
		return err
	}
	if sync {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return fmt.Errorf("fsync: %v", err) // not wrapped: a failed fsync must never be retried
	}
	return nil
}

func (l *Log) startSegment(s segment, definition []byte) error {
	o := &l.set.o
	b := append(make([]byte, headerSize), definition...)
	for key, value := range l.stored {
		b = appendField(b, key.Tag, key.Name, value)
	}
	h := Header{Kind: state, First: s.first, Timestamp: s.after, dataSize: uint32(len(definition))}
	h.seal(b, s.salt, 0, 0)
	s.path, s.size = filepath.Join(o.Dir, s.name(l.ID)), int64(len(b))
	if s.number == 1 {
		if err := o.FS.MakeDir(o.Dir); err != nil {
			return err
		}
	}
	f, err := o.FS.Create(s.path)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, 0)
	if err := finish(f, err, true); err != nil {
		return err
	}
	if err := o.FS.SyncDir(o.Dir); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments, l.bytes = append(l.segments, s), l.bytes+s.size
	l.stateSegment, l.stateSize = s.number, s.size
	return nil
}
