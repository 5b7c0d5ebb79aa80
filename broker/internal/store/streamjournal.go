package store

import "github.com/firemq/firemq/broker/internal/stream"

// streamJournal connects the streams with the journal. It implements journal.Streams and
// stream.Journal.
type streamJournal struct{ s *Store }

// NewStreams returns the set of streams that commits with this store. Call it before Open.
func (s *Store) NewStreams(o stream.Options) *stream.Set {
	o.Journal = streamJournal{s}
	o.Backlog = s.options.Backlog
	s.streams = stream.NewSet(o)
	s.options.Streams, s.options.BeforeCommit = streamJournal{s}, s.streams.BeforeCommit
	return s.streams
}

func (x streamJournal) Seal()            { x.s.streams.Seal(x.s.j.AppendStream) }
func (x streamJournal) Cut() bool        { return x.s.streams.Cut() }
func (x streamJournal) Committed()       { x.s.streams.Committed() }
func (x streamJournal) Position() uint64 { return x.s.Committed() }
func (x streamJournal) Full() bool       { return x.s.Full() }
func (x streamJournal) Commit() error    { return x.s.j.SyncUnlessStalled(x.s.Barrier()) }

func (x streamJournal) CommitSoon() {
	x.s.j.Lock()
	defer x.s.j.UnlockDeferred()
	x.s.j.Barrier()
}

// Stream implements journal.StreamReplay.
func (r *Replay) Stream(pos Position, body []byte) error { return r.streams.Replay(pos, body) }

// describeStreams appends the complete state of all streams. Once that is committed, it replaces
// the stream records before the returned position.
func (s *Store) describeStreams() (pos Position, size int64) {
	s.j.Lock()
	defer s.j.Unlock()
	pos = s.j.End()
	if s.streams != nil {
		s.streams.DescribeAll()
		streamJournal{s}.Seal()
	}
	return pos, int64(s.j.End() - pos)
}

// prepareDescription writes the buffered stream data to its files, because a description repeats
// whatever is left. It estimates the description's size and reports whether there is space for it.
func (s *Store) prepareDescription() (size int64, ok bool) {
	if s.streams == nil {
		return 0, true
	}
	s.streams.FlushAll()
	size = s.streams.DescriptionSize()
	// A small description fits into the journal's reserve, and frees far more than it takes.
	return size, size <= HighWater/2 || !s.j.Low() && s.affords(size)
}

// describeStreamsWhenDue frees the segments that only stream records keep. It leaves that to the
// next checkpoint if the description would be a large share of all writes and space is not short.
func (s *Store) describeStreamsWhenDue() {
	if !s.j.HeldByStreams() {
		return
	}
	tail, ratio := s.j.StreamTail(), int64(checkpointRatio)
	if s.j.Low() || !s.affords(tail) {
		ratio = 2 // the tail includes the last description
	} else if tail < ratio*s.streams.DescriptionCost() {
		return
	}
	if size, ok := s.prepareDescription(); !ok || tail < ratio*size {
		return
	}
	s.replaceStreamRecords()
}

// replaceStreamRecords lets the journal free all stream records so far. It reports whether it did.
func (s *Store) replaceStreamRecords() bool {
	described, _ := s.describeStreams()
	if s.j.Sync(s.Barrier()) != nil {
		return false
	}
	s.j.ReleaseStreams(described)
	return true
}
