// Package wal is the write-ahead log of a Raft member: its entries and its hard state.
//
// Invariants:
//   - Save writes one batch, and a crash keeps all of it or nothing.
//   - A segment is never written again after a restart, so an incomplete batch stays the last.
//   - Each synced byte has a witness in another file: the next segment's header, or the mark.
//     Read therefore tells an interrupted write from damage, a shortened file and a missing one.
//   - An operation that fails with an error of vfs.Full may be repeated with the same arguments.
//     Any other error is final.
package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"slices"
	"sync"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/vfs"
)

const (
	// maxSpares is the number of released segments that are kept for reuse. Overwriting needs no
	// free space, and syncs faster than appending.
	maxSpares = 3
	// A batch below smallBatch that extends its file also appends up to growBytes of zeros. The next
	// batches then overwrite, so their fsyncs need not write the file's length.
	smallBatch, growBytes = 16 << 10, 256 << 10
)

// Options locate a log.
type Options struct {
	FS           vfs.FS
	Dir          string
	SegmentBytes int // a segment ends after the batch that reaches this size
	// Restore, if not nil, overwrites the data of a damaged entry from another copy, as far as it can.
	Restore func(index uint64, data []byte)
	// KeepSuspects accepts an entry that stays damaged if its index, term and size fit its neighbours.
	// The caller must prove that nothing depends on its data.
	KeepSuspects bool
}

// Log is an open log. One goroutine calls Save and Reset, and another one may call Release.
type Log struct {
	// BetweenSyncs, if not nil, is called by Save and Reset after each fsync of a new segment, so that
	// the caller need not stay silent for several fsyncs in a row. It must not use the log.
	BetweenSyncs func()

	o Options

	mu       sync.Mutex // guards all below; held during I/O
	segments []header   // in use, oldest first
	spares   []uint64   // segment numbers
	file     vfs.File   // the last segment; nil if it takes no more batches
	end      int        // of the batches in the last segment
	size     int        // of the last segment's file, at least
	mark     vfs.File
	hard     *pb.HardState
	base     uint64
	last     uint64 // index of the last entry
	buf      []byte
}

// Create replaces any log in the directory by an empty one that continues base.
func Create(o Options, base Base) error {
	if err := o.FS.MakeDir(o.Dir); err != nil {
		return err
	}
	if err := removeAll(o, func(string) bool { return true }); err != nil {
		return err
	}
	return create(o, &Content{Hard: &pb.HardState{}, base: base})
}

// create writes a log with the given content. The mark comes last and validates it.
func create(o Options, c *Content) error {
	l := &Log{o: o, hard: &pb.HardState{}, base: c.base.Index, last: c.base.Index}
	defer l.Close()
	if err := l.save(c.Hard, c.Entries); err != nil {
		return err
	}
	return vfs.WriteFile(o.FS, o.path(markFile), l.synced().encode(nil))
}

func removeAll(o Options, match func(name string) bool) error {
	names, err := o.FS.List(o.Dir)
	for _, name := range names {
		if err == nil && match(name) {
			err = o.FS.Remove(o.path(name))
		}
	}
	if err != nil {
		return err
	}
	return o.FS.SyncDir(o.Dir)
}

// Open continues the log for which Read has returned c without an error. It needs no free space,
// unless it converts a log of an older release.
func Open(o Options, c *Content) (_ *Log, err error) {
	if c.legacy {
		if c, err = convert(o, c); err != nil {
			return nil, fmt.Errorf("convert the Raft log: %w", err)
		}
	}
	// This also syncs the name of a segment that a killed process has just started.
	if err := removeAll(o, func(name string) bool { return isLegacy(name) || name == tempFile }); err != nil {
		return nil, err
	}
	l := &Log{o: o, segments: c.headers, spares: c.unused, end: c.end, hard: c.Hard, base: c.base.Index, last: c.lastIndex()}
	if err := c.secure(o, o.segmentPath(l.synced().segment)); err != nil {
		return nil, err
	}
	if l.mark, err = o.FS.OpenWrite(o.path(markFile)); err != nil {
		return nil, err
	}
	if err := errors.Join(l.writeMark(), syncFile(l.mark)); err != nil {
		return nil, errors.Join(err, l.mark.Close())
	}
	return l, nil
}

// secure makes the last batch durable, because the member is about to acknowledge it. An earlier
// process may have been killed before its fsync, or that fsync may have failed.
func (c *Content) secure(o Options, path string) error {
	from := int64(c.end - len(c.unproven))
	unchanged := func(content *io.SectionReader) bool {
		stored := make([]byte, len(c.unproven))
		return vfs.ReadFull(content, stored, from) == nil && bytes.Equal(stored, c.unproven)
	}
	return vfs.Rewrite(o.FS, path, vfs.Unproven{From: from, To: int64(c.end), Intact: unchanged})
}

// syncFile hides the kind of error, because a failed fsync must never be retried.
func syncFile(f vfs.File) error {
	if err := f.Sync(); err != nil {
		return errors.New("fsync: " + err.Error())
	}
	return nil
}

// Save appends a batch and syncs it. The entries replace all entries from their first index on.
func (l *Log) Save(hard *pb.HardState, entries []*pb.Entry) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.save(hard, entries); err != nil {
		return err
	}
	return l.writeMark()
}

func (l *Log) save(hard *pb.HardState, entries []*pb.Entry) error {
	if l.file == nil || l.end >= l.o.SegmentBytes {
		if err := l.startSegment(); err != nil {
			return err
		}
	}
	end, err := l.writeBatch(hard, entries)
	if vfs.Full(err) && len(l.spares) > 0 {
		l.closeSegment() // the next attempt overwrites a spare
	}
	if err != nil {
		return err
	}
	if err := syncFile(l.file); err != nil {
		return err
	}
	l.hard, l.end = hard, end
	if len(entries) > 0 {
		l.last = entries[len(entries)-1].GetIndex()
	}
	return nil
}

func (l *Log) writeBatch(hard *pb.HardState, entries []*pb.Entry) (end int, err error) {
	var head [hardSize]byte
	h := &l.segments[len(l.segments)-1]
	w := pageWriter{file: l.file, pos: l.end, buf: l.buf[:0]}
	for _, e := range entries {
		h.writeRecord(&w, l.end, kindEntry, appendEntryHead(head[:0], e), e.Data)
	}
	h.writeRecord(&w, l.end, kindHard, appendHard(head[:0], hard), nil)
	end = w.end()
	err = w.finish(l.size)
	l.buf = w.buf
	if err == nil && l.size < end && end < l.o.SegmentBytes && end-l.end < smallBatch {
		err = l.grow(end)
	}
	return end, err
}

// grow appends zeros after end. The batch is complete without them, so a full disk is no error.
func (l *Log) grow(end int) error {
	l.size = min(end+growBytes, l.o.SegmentBytes)
	l.buf = slices.Grow(l.buf[:0], l.size-end)[:l.size-end]
	clear(l.buf)
	_, err := l.file.WriteAt(l.buf, int64(end))
	if vfs.Full(err) {
		return nil
	}
	return err
}

func (l *Log) synced() mark {
	if len(l.segments) == 0 {
		return mark{}
	}
	return mark{segment: l.segments[len(l.segments)-1].number, end: l.end}
}

// writeMark records the synced position. It is not synced itself, which would double the cost of a
// batch. The mark is within one sector, so a power failure leaves an earlier valid one.
func (l *Log) writeMark() error {
	l.buf = l.synced().encode(l.buf)
	_, err := l.mark.WriteAt(l.buf, 0)
	return err
}

func (l *Log) closeSegment() {
	if l.file != nil {
		l.file.Close() // its batches are synced
		l.file = nil
	}
}

// startSegment gives a file its name only when its header is synced.
func (l *Log) startSegment() error {
	l.closeSegment()
	h := header{number: l.synced().segment + 1, salt: rand.Uint64(), prevEnd: l.end, first: l.last + 1, base: l.base, hard: l.hard}
	path, open := l.o.path(tempFile), l.o.FS.Create
	if len(l.spares) > 0 {
		path, open = l.o.segmentPath(l.spares[0]), l.o.FS.OpenWrite
	}
	f, err := open(path)
	if errors.Is(err, fs.ErrNotExist) && len(l.spares) > 0 { // deleted by an operator
		l.spares = l.spares[1:]
		return l.startSegment()
	}
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil {
		_, err = f.WriteAt(h.encode(), 0)
	}
	if err == nil {
		err = syncFile(f)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	l.notifySync()
	if err := l.o.FS.Rename(path, l.o.path(h.name())); err != nil {
		return err
	}
	l.spares = l.spares[min(1, len(l.spares)):]
	l.segments, l.end, l.size = append(l.segments, h), headerSize, int(size)
	if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
		return err
	}
	l.notifySync()
	l.file, err = l.o.FS.OpenWrite(l.o.path(h.name()))
	return err
}

func (l *Log) notifySync() {
	if l.BetweenSyncs != nil {
		l.BetweenSyncs()
	}
}

// Reset discards all entries, after a snapshot with the given index has become the durable state.
func (l *Log) Reset(index uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.base, l.last = index, index
	if err := l.startSegment(); err != nil {
		return err
	}
	return l.writeMark()
}

// Release frees the segments that only have entries up to index, which the durable state includes.
func (l *Log) Release(index uint64) error {
	l.mu.Lock()
	start := 0
	for i, h := range l.segments {
		if h.first <= index+1 {
			start = i
		}
	}
	for _, h := range l.segments[:start] {
		l.spares = append(l.spares, h.number)
	}
	l.segments = l.segments[start:]
	l.mu.Unlock()
	// Syncing bounds how far a power failure can set the mark back.
	return errors.Join(syncFile(l.mark), l.TrimSpares(maxSpares))
}

// TrimSpares deletes released segments until at most keep are left.
func (l *Log) TrimSpares(keep int) (err error) {
	l.mu.Lock()
	keep = min(len(l.spares), keep)
	excess := slices.Clone(l.spares[keep:])
	l.spares = l.spares[:keep]
	l.mu.Unlock()
	for _, number := range excess {
		if e := l.o.FS.Remove(l.o.segmentPath(number)); !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// Close syncs the mark and closes the files.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closeSegment()
	if l.mark == nil {
		return nil
	}
	return errors.Join(syncFile(l.mark), l.mark.Close())
}
