package stream

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/pool"
)

const (
	// maxFlushThreshold bounds the buffers that may wait for more data. The more a stream has
	// collected, the less its fsync costs per message.
	maxFlushThreshold = 32 << 20
	// flushesPerTick is how many streams are written each second without another reason.
	flushesPerTick = 16
	// minFlushStep keeps the fsyncs of deferred writes a small part of their cost.
	minFlushStep = 256 << 10
)

// flushThreshold returns the size of all buffers from which the largest are written. Producers wait
// at twice this size.
func (s *Set) flushThreshold() int64 { return min(maxFlushThreshold, s.o.MemoryLimit()/2) }

func (s *Set) wakeFlusher() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// completedSegment reports whether a segment that takes no more chunks is not stored completely.
// l.mu is held.
func (l *Log) completedSegment() bool {
	n := len(l.segments)
	return n > 1 && l.stored < min(l.segments[n-1].base, l.committed.at)
}

// backlog is a stream with committed chunks that are not in its files.
type backlog struct {
	log       *Log
	to        int64 // address
	cost      int64
	completed bool
}

// hasBacklog requires l.mu, like listBacklog.
func (l *Log) hasBacklog() bool { return l.stored < l.committed.at && !l.deleted }

// listBacklog tells the flusher what is left to write.
func (l *Log) listBacklog() {
	if !l.hasBacklog() || !l.set.durable() {
		return
	}
	l.set.backlogged.add(l)
	if l.completedSegment() {
		l.set.completed.add(l)
	}
}

func backlogsOf(logs []*Log) (list []backlog) {
	for _, l := range logs {
		l.mu.Lock()
		if l.hasBacklog() {
			b := backlog{log: l, to: l.committed.at, completed: l.completedSegment()}
			for i := range l.blocks {
				b.cost += l.blocks[i].cost
			}
			list = append(list, b)
		}
		l.mu.Unlock()
	}
	return list
}

func largestFirst(list []backlog) []backlog {
	slices.SortFunc(list, func(a, b backlog) int { return cmp.Compare(b.cost, a.cost) })
	return list
}

// FlushAll writes all committed chunks to their files, as far as the disk has space. After Stop it
// writes only the largest buffers.
func (s *Set) FlushAll() { s.flushBacklogs(largestFirst(backlogsOf(s.Logs()))) }

// flushDue writes completed segments, and the largest buffers while memory is above the threshold.
func (s *Set) flushDue() {
	logs := s.completed.take(math.MaxInt)
	excess := s.buffered.Load() - s.flushThreshold()
	if excess > 0 {
		logs = append(logs, s.backlogged.all()...)
		excess += s.flushThreshold() / 4 // so that the next commit does not start another round
	}
	all := largestFirst(backlogsOf(byID(logs)))
	due := all[:0]
	for _, b := range all {
		if excess > 0 || b.completed {
			due, excess = append(due, b), excess-b.cost
		}
	}
	s.flushBacklogs(due)
}

// flushSome writes the next few streams in turn, so that idle streams give up their memory.
func (s *Set) flushSome() {
	var next []backlog
	for len(next) < flushesPerTick {
		logs := s.backlogged.take(flushesPerTick - len(next))
		if len(logs) == 0 {
			break
		}
		next = append(next, backlogsOf(logs)...)
	}
	if len(next) == 0 {
		s.full.Store(false) // nothing is waiting for space
	}
	s.flushBacklogs(next)
}

// flushBacklogs keeps the chunks in memory if the disk is full. The journal has them too. Any other
// error fails the next commit, which stops the broker.
func (s *Set) flushBacklogs(list []backlog) {
	if len(list) == 0 || s.failure.Load() != nil {
		return
	}
	err := inParallel(len(list), func(i int) error {
		if !s.mayChangeFile() {
			return nil
		}
		err := list[i].log.flushInSteps(list[i].to, s.flushStep(len(list)))
		s.o.Journal.CommitSoon() // records the progress, so that recovery has few files to repair
		s.o.OnFlush()
		return err
	})
	for _, b := range list {
		b.log.mu.Lock()
		b.log.listBacklog()
		b.log.mu.Unlock()
	}
	wasFull := s.full.Swap(vfs.Full(err))
	if vfs.Full(err) && !wasFull {
		s.o.Log.Warn("cannot write stream segments; the journal keeps their messages until space is free", "error", err)
	}
}

// flushStep returns the bytes that each of several streams writes per fsync. A commit shares the disk
// with these writes, so it waits for one step of each writer.
func (s *Set) flushStep(streams int) int64 {
	if s.o.Backlog == nil {
		return math.MaxInt64
	}
	return max(s.o.Backlog.Target()/int64(min(streams, maxWriters)), minFlushStep)
}

// flushInSteps is flush for chunks that the journal has. A direct write can pass between two steps.
func (l *Log) flushInSteps(to, step int64) error {
	for {
		next := l.endOfStep(to, step)
		if err := l.flush(next, true); err != nil || next == to {
			return err
		}
	}
}

// endOfStep returns the end of the first block that completes step unstored bytes, but at most to.
func (l *Log) endOfStep(to, step int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.blocks {
		if end := l.blocks[i].end(); end-l.stored >= step {
			return min(end, to)
		}
	}
	return to
}

// inParallel calls do for each index on up to maxWriters goroutines. It stops at the first error,
// and prefers a final error to one that satisfies vfs.Full.
func inParallel(n int, do func(i int) error) (err error) {
	var next atomic.Int64
	var errs [maxWriters]error
	var workers sync.WaitGroup
	for w := range min(n, maxWriters) {
		workers.Go(func() {
			for i := int(next.Add(1) - 1); i < n; i = int(next.Add(1) - 1) {
				errs[w] = do(i)
				if errs[w] != nil {
					next.Store(int64(n))
				}
			}
		})
	}
	workers.Wait()
	for _, e := range errs {
		if e != nil && (err == nil || vfs.Full(err)) {
			err = e
		}
	}
	return err
}

// piece is a part of a block that is being written.
type piece struct {
	buf  *pool.Buf
	data []byte
}

// flush stores the chunks before an address. A segment is complete and fsynced before its successor
// exists. A retry after an error writes the same bytes to the same positions. If the journal has the
// chunks, the write can wait, and leaves the last inodes to others.
func (l *Log) flush(to int64, canWait bool) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	var scratch [8]piece
	for {
		s, pos, pieces := l.nextWrite(to, scratch[:0])
		if len(pieces) == 0 {
			return nil
		}
		if err := l.set.failure.Load(); err != nil {
			release(pieces)
			return *err
		}
		if canWait && pos == 0 && !l.set.canCreate(1) {
			release(pieces)
			return errNoInodes
		}
		n, err := l.set.write(l.path(&s), pos, pieces)
		release(pieces)
		l.mu.Lock()
		l.dropBefore(s.base + pos + n)
		l.measure()
		if l.stored > l.promised {
			l.markDirty()
		}
		l.mu.Unlock()
		if err != nil {
			err := fmt.Errorf("write stream segment: %w", err)
			if !vfs.Full(err) {
				l.set.failure.Store(&err)
			}
			return err
		}
	}
}

// nextWrite returns the unstored chunks before an address that belong to the oldest such segment.
func (l *Log) nextWrite(to int64, pieces []piece) (s segment, pos int64, _ []piece) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stored >= to {
		return s, 0, nil
	}
	all := l.segments
	s = all[sort.Search(len(all), func(i int) bool { return all[i].base+all[i].size > l.stored })]
	l.created = max(l.created, s.number)
	to = min(to, s.base+s.size)
	for i := 0; i < len(l.blocks) && l.blocks[i].at < to; i++ {
		b := &l.blocks[i]
		b.buf.Retain()
		pieces = append(pieces, piece{b.buf, b.buf.B[:min(to, b.end())-b.at]})
	}
	return s, l.stored - s.base, pieces
}

func release(pieces []piece) {
	for _, p := range pieces {
		p.buf.Release()
	}
}

// write appends to a file, or creates it if pos is 0. It returns how many bytes are durable. That
// includes the pieces before a failed one, because a replicated file cannot take them again.
func (s *Set) write(path string, pos int64, pieces []piece) (n int64, err error) {
	s.writers <- struct{}{}
	defer func() { <-s.writers }()
	var f vfs.File
	if pos > 0 {
		f, err = s.o.FS.OpenWrite(path)
	} else {
		f, err = s.create(path)
	}
	if err != nil {
		return 0, err
	}
	for _, p := range pieces {
		_, err = f.WriteAt(p.data, pos+n)
		if err != nil {
			break
		}
		n += int64(len(p.data))
	}
	if err := finish(f, n > 0 && !s.o.NoSync); err != nil {
		return 0, err
	}
	if pos == 0 && n > 0 && !s.o.NoSync {
		if err := s.o.FS.SyncDir(s.o.Dir); err != nil {
			return 0, err
		}
	}
	return n, err
}

func (s *Set) create(path string) (vfs.File, error) {
	if err := s.o.FS.MakeDir(s.o.Dir); err != nil {
		return nil, err
	}
	return s.o.FS.Create(path)
}

// finish syncs and closes a file.
func finish(f vfs.File, sync bool) (err error) {
	if sync {
		err = f.Sync()
	}
	if err := cmp.Or(err, f.Close()); err != nil {
		return fmt.Errorf("fsync: %v", err) // not wrapped: a failed fsync must never be retried
	}
	return nil
}
