package store

import (
	"cmp"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/internal/reclaim"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/iopace"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

const (
	// compactAttempts is how often one segment is copied per tick. An attempt misses the messages
	// that are between a channel and their queue at that moment.
	compactAttempts = 3
	// defaultCheckpointBytes bounds how much of the journal a start replays after a crash.
	defaultCheckpointBytes = 96 << 20
	// checkpointRatio keeps checkpoints a small share of all writes when they are large.
	checkpointRatio = 8
	// captureRatio is how many times its duration passes after a summary or a survey, both of which
	// visit all messages.
	captureRatio    = 30
	maxCaptureDelay = 30 * time.Second
	// quietBytes is the traffic per tick below which the disk has bandwidth for regrouping.
	quietBytes = 4 << 20
)

// compactor compacts the journal and writes checkpoints. The two share a goroutine because no
// record may move while a checkpoint is written. Nothing else waits for that goroutine.
type compactor struct {
	wake    chan struct{} // holds one token
	quit    chan struct{}
	running sync.WaitGroup
	copied  atomic.Int64 // records
	erasure erasure

	// Guarded by Store.Maintenance.
	policy     reclaim.Policy
	conditions reclaim.Conditions
	usage      []journal.SegmentUsage // scratch
	appended   int64                  // at the last tick
	surveyAt   time.Time              // no survey starts earlier
	checkpoint Position               // of the last checkpoint
	size       int64                  // of the last checkpoint, in bytes
	keptStates bool                   // the replay has kept a segment until the next checkpoint
	summary    struct {
		ended    time.Time
		took     time.Duration
		size     int64
		targets  int64 // that were live
		stranded int64 // bytes of empty segments that it has filled itself
		failures int   // in a row
	}
	oldest struct { // see compactOldest
		segment   uint64 // the segment copied last
		attempts  int    // on segment, since the last tick
		candidate uint64 // a segment that was slightly wasteful at the last tick
	}
}

func (c *compactor) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Copied returns the number of records that compaction has copied.
func (s *Store) Copied() int64 { return s.compactor.copied.Load() }

func (s *Store) runCompactor() {
	c := &s.compactor
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-c.quit:
			return
		case <-c.wake:
			s.Compact(false)
		case <-tick.C:
			s.Compact(true)
			s.advanceErasure()
		case c.erasure.waiter = <-c.erasure.nextRequest():
			s.advanceErasure()
		}
	}
}

func (c *compactor) stopping() bool {
	select {
	case <-c.quit:
		return true
	default:
		return false
	}
}

// Compact does one round of compaction, and writes a checkpoint or a summary if one is due. tick means
// that a second has passed. The store calls it in the background.
func (s *Store) Compact(tick bool) {
	c := &s.compactor
	s.Maintenance.Lock()
	defer s.Maintenance.Unlock()
	s.observe(tick)
	s.releaseSegments()
	s.trimSegments()
	measured, measureErr := s.measureWhenDue()
	compact := s.compactChosen
	if !s.allowsGaps() || c.summary.failures >= compactAttempts {
		compact = s.compactOldest
	}
	copied, err := compact(tick)
	err = cmp.Or(measureErr, err)
	if err != nil && err != errStopping && err != errNoSpace {
		s.options.Log.Warn("journal compaction failed and will be retried", "error", err)
	}
	if copied || measured {
		c.signal()
	}
}

// allowsGaps is false while a cluster has a node that can free segments only in order.
func (s *Store) allowsGaps() bool { return vfs.ReadableFormat(s.options.FS) >= dataformat.JournalGaps }

// observe updates the policy's inputs.
func (s *Store) observe(tick bool) {
	c := &s.compactor
	c.usage = s.j.Usage(c.usage[:0])
	c.conditions.SegmentBytes, c.conditions.Free = s.j.SegmentBytes(), math.MaxInt64
	if s.margin != nil && len(c.usage) > 1 {
		c.conditions.Free = s.margin()
	}
	if s.j.Low() {
		c.conditions.Free = min(c.conditions.Free, 0)
	}
	if tick {
		stats := s.j.Stats()
		c.conditions.Quiet = stats.Appended-c.appended < quietBytes
		c.conditions.Idle = stats.Appended == c.appended
		c.appended = stats.Appended
		if stats.Live < c.summary.targets-c.summary.targets/8 {
			c.conditions.SummaryBytes = 0 // outdated; the next copy leads to a new summary
		}
		c.policy.Tick(c.usage, c.conditions)
	}
}

// trimSegments truncates the unused ends of the segments that the policy chooses.
func (s *Store) trimSegments() {
	c := &s.compactor
	numbers := c.policy.Trims(c.usage, c.conditions)
	for _, number := range numbers {
		if c.stopping() {
			return
		}
		if err := s.j.Trim(number); err != nil {
			s.options.Log.Warn("cannot truncate the unused end of a journal segment; retrying later", "error", err)
		}
	}
	if len(numbers) > 0 {
		s.observe(false)
	}
}

// releaseSegments writes the records that let the journal free its empty segments.
func (s *Store) releaseSegments() {
	s.checkpointWhenDue()
	s.describeStreamsWhenDue()
	s.summarizeWhenDue()
}

// compactChosen copies the segments that the policy chooses, and reports whether it did.
func (s *Store) compactChosen(tick bool) (bool, error) {
	c := &s.compactor
	if tick {
		s.surveyWhenDue()
	}
	c.usage = s.j.Usage(c.usage[:0])
	plan := c.policy.Choose(c.usage, c.conditions)
	if len(plan.Segments) == 0 || s.j.Stalled() {
		return false, nil
	}
	if live := s.j.LiveBytes(plan.Segments[0]); !s.affords(live) || !s.j.CanMove(live) {
		return false, errNoSpace
	}
	round := copyRound{Store: s}
	defer s.retryTimes.reset()
	if !plan.Urgent {
		round.pacer = iopace.New(s.j.Committed, c.quit)
	}
	for _, number := range plan.Segments {
		c.policy.Attempted(number)
		if err := round.add(number, plan); err != nil {
			return false, err
		}
	}
	err := round.copy(c.conditions.Tight())
	return err == nil, err
}

// compactOldest replaces compactChosen while there are no summaries. Only the oldest segment can then
// be freed, so it is copied even if it is mostly live.
func (s *Store) compactOldest(tick bool) (bool, error) {
	c := &s.compactor.oldest
	number, ok := s.j.Wasteful(2)
	if !ok {
		// Consumers get one tick to empty a segment that is only slightly over the threshold.
		number, ok = s.j.Wasteful(1)
		ok = ok && number == c.candidate
	}
	if tick {
		c.candidate, c.attempts = number, 0
	}
	if !ok || !s.affords(s.j.LiveBytes(number)) {
		return false, nil
	}
	if number != c.segment {
		c.segment, c.attempts = number, 0
	}
	c.attempts++
	if c.attempts > compactAttempts {
		return false, nil
	}
	err := s.copySegment(number)
	c.candidate, _ = s.j.Wasteful(1)
	return err == nil, err
}

// summarizeWhenDue writes a summary if it frees much more than it costs.
func (s *Store) summarizeWhenDue() {
	last := &s.compactor.summary
	waiting := s.j.AwaitingSummary()
	if waiting == 0 {
		last.failures = 0
	}
	// Another summary would only replace the segments that the last one has filled.
	last.stranded = min(last.stranded, waiting)
	if waiting == last.stranded || !s.allowsGaps() || s.j.Stalled() {
		return
	}
	sizeRatio, delay := int64(checkpointRatio), min(captureRatio*last.took, maxCaptureDelay)
	if waiting > s.compactor.conditions.Free/4 {
		sizeRatio, delay = 2, delay/10
	}
	// The last size says little after the queues have changed, so it does not defer a summary for ever.
	elapsed := time.Since(last.ended)
	if elapsed < delay || last.size > summaryRecordBytes && waiting < sizeRatio*last.size && elapsed < maxCaptureDelay {
		return
	}
	began := time.Now()
	records, pos, size, err := s.prepareSummary()
	last.took, last.size = time.Since(began), size
	if err == nil {
		err = s.commitSummary(records, pos)
	}
	last.ended = time.Now()
	if err == nil {
		last.failures, last.targets = 0, s.j.Stats().Live
		last.stranded = min(s.j.AwaitingSummary(), size+size/8)
		s.compactor.conditions.SummaryBytes = size
		return
	}
	last.failures++
	s.options.Log.Debug("journal summary postponed", "reason", err)
}

// surveyWhenDue tells the policy which segments mix the backlogs of several queues.
func (s *Store) surveyWhenDue() {
	c, began := &s.compactor, time.Now()
	if !c.conditions.Quiet || began.Before(c.surveyAt) || !c.policy.NeedsSurvey(c.usage) {
		return
	}
	if seeks, err := s.survey(); err == nil {
		c.policy.Surveyed(seeks)
	}
	c.surveyAt = began.Add(min(captureRatio*time.Since(began), maxCaptureDelay))
}

// checkpointWhenDue writes a checkpoint when replay would take too long without one. It also writes one
// that would free segments, if the disk is nearly full or the replay has kept them.
func (s *Store) checkpointWhenDue() {
	c, j := &s.compactor, s.j
	due := j.Tail(c.checkpoint) >= max(cmp.Or(s.checkpointBytes, defaultCheckpointBytes), checkpointRatio*c.size)
	frees := (j.Low() || (c.conditions.Tight() || c.keptStates) && s.affords(c.size)) && j.Kept()
	if frees || due && s.affords(c.size) {
		s.writeCheckpoint()
	}
}

func (s *Store) writeCheckpoint() {
	c := &s.compactor
	pos, size, err := s.checkpoint(false)
	switch {
	case err == nil:
		c.checkpoint, c.size, c.keptStates = pos, size, false
	case errors.Is(err, journal.ErrTopology), errors.Is(err, ErrBusy), errors.Is(err, errNoSpace):
		s.options.Log.Debug("checkpoint postponed", "reason", err)
	default:
		s.options.Log.Warn("cannot write checkpoint; crash recovery will take longer", "error", err)
		c.checkpoint, c.size, c.keptStates = pos, size, false
	}
}
