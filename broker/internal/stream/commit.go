package stream

import (
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/vfs"
)

const (

	// directBytes is the size from which an fsync costs less than writing the data twice.
	directBytes = 64 << 10
	// One Seal copies at most maxInline bytes of new data into the journal. For streams that must
	// not be written directly, the limit is what a journal record holds beside a transaction.
	maxInline       = 32 << 20
	maxInlineForced = 256 << 20
	// recordBytes is the size at which Seal starts another record.
	recordBytes = 64 << 10
)

// commit is the part of a journal commit that concerns the streams.
type commit struct {
	ends   []sealedEnd // become visible with it
	direct []sealedEnd // must be stored before it
}

type sealedEnd struct {
	log *Log
	end
	recorded bool  // a journal record has it
	promised int64 // see Log
}

// Seal closes the open chunks and passes the records for all changes to emit. The journal's lock is
// held, so the order of the records is that of the changes.
func (s *Set) Seal(emit func(body []byte)) {
	if !s.anyDirty.Load() {
		return
	}
	s.mu.Lock()
	dirty := s.dirty
	s.dirty = s.spareDirty
	s.anyDirty.Store(false)
	s.mu.Unlock()
	body, inline := s.record[:0], int64(0)
	for i, l := range dirty {
		body = l.seal(body, &inline)
		if len(body) >= recordBytes || i == len(dirty)-1 && len(body) > 0 {
			emit(body)
			body = body[:0]
		}
	}
	if cap(body) <= 4*recordBytes {
		s.record = body
	}
	clear(dirty)
	s.spareDirty = dirty[:0]
}

// seal appends the stream's item to body, and adds the new bytes in it to inline.
func (l *Log) seal(body []byte, inline *int64) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.set
	l.closeChunk()
	e := sealedEnd{log: l, end: l.appended, recorded: s.journaled.Load()}
	l.promised = max(l.promised, l.stored)
	switch size := e.at - l.sealed; {
	case size == 0 || l.deleted:
	case !e.recorded || l.writesDirectly(size, *inline):
		l.promised = e.at
		s.sealing.direct = append(s.sealing.direct, e)
	default:
		*inline += size
	}
	if e.recorded {
		body = l.appendItem(body)
		l.described = true
		e.promised = l.promised
	}
	l.sealed, l.unsealed, l.dirty = e.at, emptied(l.unsealed), false
	s.sealing.ends = append(s.sealing.ends, e)
	return body
}

// writesDirectly decides whether size new bytes bypass the journal. Up to maxWriters streams do so
// for speed, because their fsyncs run in parallel.
func (l *Log) writesDirectly(size, inline int64) bool {
	s := l.set
	faster := size >= directBytes && len(s.sealing.direct) < maxWriters
	if !faster && inline+size <= maxInline {
		return false
	}
	// Recovery takes all files of an unknown stream for committed, and a direct write that finds no
	// space holds up the journal. The other direct writers of the commit may need as many inodes.
	if !l.known || s.full.Load() || s.o.Journal.Full() || !s.canCreate(maxWriters*l.missingFiles()) {
		return inline+size > maxInlineForced
	}
	return true
}

// Cut assigns everything sealed so far to the commit that begins, and reports whether there is
// anything. The journal's lock is held.
func (s *Set) Cut() bool {
	s.committing, s.sealing = s.sealing, s.committing
	return len(s.committing.ends) > 0
}

// BeforeCommit stores the chunks that the commit's records only refer to. After an error that
// satisfies vfs.Full it may be called again. Any other error is final.
func (s *Set) BeforeCommit() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	switch direct := s.committing.direct; len(direct) {
	case 0:
		return nil
	case 1: // without goroutines and allocations
		return direct[0].log.flush(direct[0].at, false)
	default:
		return inParallel(len(direct), func(i int) error { return direct[i].log.flush(direct[i].at, false) })
	}
}

// Committed shows the commit's chunks to readers.
func (s *Set) Committed() {
	c, due := &s.committing, s.buffered.Load() > s.flushThreshold()
	before := s.committed.Load()
	for i := range c.ends {
		e := &c.ends[i]
		e.log.mu.Lock()
		e.log.known = e.log.known || e.recorded
		e.log.recorded = e.promised
		e.log.commit(e.end)
		due = due || e.log.completedSegment()
		e.log.mu.Unlock()
	}
	s.o.Backlog.Include(s.committed.Load() - before)
	clear(c.ends)
	clear(c.direct)
	c.ends, c.direct = c.ends[:0], c.direct[:0]
	if due && !s.full.Load() {
		s.wakeFlusher()
	}
}

// commit requires l.mu.
func (l *Log) commit(e end) {
	if e.at < l.committed.at { // discarded meanwhile
		return
	}
	if (e.next > l.committed.next || e.start > l.committed.start) && len(l.waiting) > 0 {
		l.wakeReaders()
		clear(l.waiting)
	}
	if e.start > l.committed.start {
		l.set.removals.Add(1)
		l.wakeCold()
	}
	l.set.committed.Add(e.at - l.committed.at)
	l.committed = e
	l.start.Store(e.start)
	l.reportChange()
	l.set.unswept.add(l)
	l.listBacklog()
	l.measure()
}

// CommitInMemory shows all appends to readers. A broker without a journal calls it after each.
func (l *Log) CommitInMemory() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commitInMemory()
}

func (l *Log) commitInMemory() {
	l.closeChunk()
	l.unsealed = emptied(l.unsealed)
	l.commit(l.appended)
}

// DescribeAll makes the next Seal record the complete state of every stream.
func (s *Set) DescribeAll() {
	if !s.journaled.Load() {
		return
	}
	for _, l := range s.Logs() {
		l.mu.Lock()
		l.described = false
		l.markDirty()
		l.mu.Unlock()
	}
}

// DescriptionSize estimates the bytes that DescribeAll adds to the journal.
func (s *Set) DescriptionSize() int64 {
	size := s.unstored()
	for _, l := range s.Logs() {
		l.mu.Lock()
		size += l.stateBytes()
		l.mu.Unlock()
	}
	return size
}

// DescriptionCost estimates the work of FlushAll and DescribeAll, as bytes written to the journal.
// It takes constant time.
func (s *Set) DescriptionCost() int64 { return s.descriptionCost.Load() }

// stateBytes requires l.mu, like measure.
func (l *Log) stateBytes() int64 {
	const perSegment, perName, perProducer, perTransaction = 32, 64, 32 * recentBatches, 24
	size := len(l.config.Definition) + perSegment*(len(l.segments)+1) + perName*len(l.tracked)
	return int64(size + perProducer*len(l.producers) + perTransaction*(len(l.transactions.open)+l.transactions.aborts))
}

// measure updates the stream's share of DescriptionCost.
func (l *Log) measure() {
	cost := int64(0)
	if !l.deleted {
		cost = l.stateBytes()
	}
	if l.hasBacklog() {
		cost += directBytes
	}
	if cost != l.descriptionCost {
		l.set.descriptionCost.Add(cost - l.descriptionCost)
		l.descriptionCost = cost
	}
}

// useJournal begins to write stream records, as soon as every node of a cluster can read them.
// Until then, all chunks are written directly, and the files alone define each stream.
func (s *Set) useJournal() error {
	if s.journaled.Load() || !s.durable() || vfs.ReadableFormat(s.o.FS) < dataformat.StreamRecords {
		return nil
	}
	if s.o.Upgrade != nil {
		if err := s.o.Upgrade(); err != nil {
			return err
		}
	}
	s.journaled.Store(true)
	s.DescribeAll()
	return nil
}
