package journal

// Streams have their own segment files and use the journal as their write-ahead log. The content of
// a stream record is opaque to the journal.

// Streams takes part in each commit.
type Streams interface {
	// Seal calls AppendStream for all changes that have no record yet. Lock is held.
	Seal()
	// Cut assigns everything sealed so far to the commit that begins, and reports whether there is
	// anything. Lock is held.
	Cut() bool
	// Committed follows a Cut that returned true, when the commit is on disk and before
	// Journal.Committed moves. It runs on the writer's goroutine and must not block.
	Committed()
}

// StreamReplay is an optional extension of Replay. A Replay without it skips stream records.
type StreamReplay interface {
	// Stream receives the body of a stream record, which is valid during the call only.
	Stream(pos Position, body []byte) error
}

// AppendStream appends a stream record. It keeps its segment until ReleaseStreams has passed it.
// Records before a checkpoint are not replayed. Lock is held.
func (j *Journal) AppendStream(body []byte) {
	rec, pos := j.place(recordHead+len(body), 0)
	if rec == nil {
		return
	}
	copy(rec[recordHead:], body)
	j.cur.stream.Store(pos)
	putHead(rec, j.start, kindStream, 0)
}

// Stream adds a stream record to the batch.
func (b *Batch) Stream(body []byte) {
	copy(b.add(kindStream, 0, recordHead+len(body))[recordHead:], body)
	b.streams = true
}

// End returns a position that is above every record so far, and above no later one. Lock is held.
func (j *Journal) End() Position { return j.cur.base + uint64(j.cur.end) }

// ReleaseStreams says that committed records have replaced the stream records before pos.
func (j *Journal) ReleaseStreams(pos Position) {
	j.released.Store(pos)
	j.kickKeeper()
}

// StreamTail is Tail for the position of the last ReleaseStreams.
func (j *Journal) StreamTail() int64 { return j.Tail(j.released.Load()) }

// HeldByStreams reports whether ReleaseStreams would leave a segment unused. Lock is not held.
func (j *Journal) HeldByStreams() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.log.Load().contains(func(s *segment) bool { return s.empty() && j.hasNeededStreams(s) })
}

func (j *Journal) hasNeededStreams(s *segment) bool {
	pos := s.stream.Load()
	return pos != 0 && pos >= j.released.Load()
}

// Stalled reports whether the journal waits for disk space; see Options.OnStall. It takes no lock.
func (j *Journal) Stalled() bool { return j.stalled.Load() }

// SyncUnlessStalled is Sync, but it also returns nil while the journal waits for disk space.
func (j *Journal) SyncUnlessStalled(pos Position) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.waits++
	defer func() { j.waits-- }()
	for j.committed.Load() <= pos && j.failed == nil && !j.stalled.Load() {
		j.done.Wait()
	}
	return j.failed
}

// cutStreams ends the batch with the outstanding stream records. mu is held.
func (j *Journal) cutStreams() bool {
	if j.o.Streams == nil {
		return false
	}
	if !j.closed {
		j.o.Streams.Seal()
		j.appended.Store(j.total)
	}
	return j.o.Streams.Cut()
}
