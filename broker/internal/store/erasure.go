package store

import (
	"context"

	"github.com/firemq/firemq/journal"
)

// The journal has copies of small stream writes, which outlast their removal from the stream. An
// erasure seals the current segment and does what lets the journal free it and its predecessors: it
// records the state of the streams again, and copies the live messages forward. The journal alone
// decides when a segment can go, so a failed erasure loses nothing.

const (
	// erasureDelay is how many seconds traffic gets to replace the segments. It also limits how often
	// a quiet broker has to fill a new one with zeros.
	erasureDelay = 3600
	// erasureSteps is how many seconds an erasure waits for the segments to be freed.
	erasureSteps = 10
	// maxErasureCopy is the size of the live messages above which compaction copies them gradually.
	maxErasureCopy = 64 << 20
	// erasureSpace is for the next segment and the reserve, beside the overdraft that affords allows.
	erasureSpace = 4 * journal.DefaultSegmentBytes
)

// erasure belongs to the compactor's goroutine, except for requests.
type erasure struct {
	requests chan chan struct{} // each is closed when it has been served

	removals uint64   // the count of the streams that end accounts for
	end      Position // removed messages may precede it; 0 for none
	delay    int      // seconds until an erasure for end begins
	sealed   Position // in the segment that the last erasure sealed
	steps    int      // left for the running erasure; 0 if none runs
	waiter   chan struct{}
}

// EraseRemoved frees the journal segments that may have messages which streams have removed. It
// returns when that has succeeded or proved impossible, or when ctx ends.
func (s *Store) EraseRemoved(ctx context.Context) {
	if s.j == nil || s.streams == nil || s.streams.Removals() == 0 || s.j.Stalled() {
		return
	}
	done := make(chan struct{})
	requests := s.compactor.erasure.requests
	for {
		select {
		case requests <- done:
			requests = nil
		case <-done:
			return
		case <-ctx.Done():
			return
		case <-s.compactor.quit:
			return
		}
	}
}

// nextRequest is nil during an erasure, which may have begun before the request's removals.
func (e *erasure) nextRequest() <-chan chan struct{} {
	if e.steps > 0 {
		return nil
	}
	return e.requests
}

// advanceErasure is called once per second, and for each request.
func (s *Store) advanceErasure() {
	if s.streams == nil {
		return
	}
	s.Maintenance.Lock()
	defer s.Maintenance.Unlock()
	e := &s.compactor.erasure
	if e.steps == 0 && s.erasureDue() {
		e.delay = erasureDelay // for another attempt
		if s.beginErasure() {
			e.steps = erasureSteps
		}
	}
	if e.steps > 0 {
		s.continueErasure()
	}
	if e.steps == 0 && e.waiter != nil {
		close(e.waiter)
		e.waiter = nil
	}
}

func (s *Store) erasureDue() bool {
	e := &s.compactor.erasure
	if e.end != 0 && !s.j.HoldsUpTo(e.end) {
		e.end = 0
	}
	if removals := s.streams.Removals(); e.end == 0 && removals != e.removals {
		s.j.Lock()
		e.removals, e.end, e.delay = removals, s.j.End(), erasureDelay
		s.j.Unlock()
	}
	e.delay--
	return e.end != 0 && (e.delay <= 0 || e.waiter != nil)
}

func (s *Store) beginErasure() bool {
	e, stats := &s.compactor.erasure, s.j.Stats()
	gradual := stats.LiveSize > maxErasureCopy
	if gradual && !s.allowsGaps() {
		s.options.Log.Info("the journal keeps its copies of removed stream messages until the queues are shorter or all nodes are upgraded",
			"live_bytes", stats.LiveSize, "limit", maxErasureCopy)
		return false
	}
	if stats.Stalled || s.j.Low() || !s.affords(erasureSpace+min(stats.LiveSize, maxErasureCopy)+s.streams.DescriptionSize()) {
		s.options.Log.Info("the journal keeps its copies of removed stream messages until more disk space is free")
		return false
	}
	removals := s.streams.Removals()
	if _, ok := s.prepareDescription(); !ok {
		return false
	}
	// While something keeps the last sealed segment, each further one would only waste its space.
	if e.sealed == 0 || !s.j.HoldsUpTo(e.sealed) {
		e.sealed = s.j.SealForErasure()
		e.removals, e.end = removals, e.sealed
	}
	if gradual {
		s.compactor.conditions.EraseUpTo = e.sealed / uint64(s.j.SegmentBytes())
		s.writeCheckpoint() // replaces the stream records, and the checkpoint that keeps an old segment
		return false
	}
	return s.replaceStreamRecords()
}

// continueErasure repeats the copying, which misses messages that are between a channel and their queue.
func (s *Store) continueErasure() {
	c := &s.compactor
	e := &c.erasure
	e.steps--
	if !s.j.HoldsUpTo(e.sealed) {
		e.steps = 0
		return
	}
	for _, number := range s.j.LiveSegments(e.sealed) {
		if !s.affords(s.j.LiveBytes(number)) {
			return
		}
		if err := s.copySegment(number); err != nil {
			s.options.Log.Warn("cannot erase removed stream messages from the journal; retrying later", "error", err)
			e.steps = 0
			return
		}
	}
	if s.j.Kept() && s.affords(c.size) {
		s.writeCheckpoint()
	}
}
