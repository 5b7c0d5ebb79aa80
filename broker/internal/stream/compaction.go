package stream

import (
	"errors"
	"math"
	"slices"
)

// Compaction removes the messages that a later one with the same key has superseded. Package compact
// decides which these are. This file decides when a stream is due and which segments take part,
// replace.go rewrites them, and supersede.go recovers from a crash in between.
//
// Offsets never change. Below the clean offset each key occurs at most once, so a pass has to
// remember only the keys from that offset on.

var cleanKey = Key{Tag: cleanOffset}

const (
	// A failed pass is repeated after a delay that doubles between these bounds, in ms.
	minCompactionRetry = 1000
	maxCompactionRetry = 300_000
	// minMergeBytes is the lowest size up to which segments are merged, whatever the segment size.
	minMergeBytes = 64 << 10
	// A merged segment expires with its newest message, so it spans at most this part of an age limit.
	mergedAgeDivisor = 10
)

// Compaction has a stream's compaction settings. Times are in ms.
type Compaction struct {
	VHost, Name     string
	DeleteRetention int64   // how long a marked message is kept; see Mark
	MinLag          int64   // younger messages are left alone
	MaxLag          int64   // a message of this age makes the stream due; 0: unlimited
	MinDirtyRatio   float64 // so does this share of bytes after the clean offset
}

// compacted is the part of a segment's description that only a rewritten segment has. It is stored
// in the file's name, except for the last field.
type compacted struct {
	oldest     uint64 // it replaces the segments from this number to its own
	generation uint64 // above that of each replaced segment; 0 for an original one
	removed    uint64 // offsets without a message
	marked     int64  // time of its oldest Mark, or 0

	// A pass has had to keep an expired mark. Another can succeed once the stable offset exceeds this.
	retryAfter uint64
}

// firstNumber returns the number of the oldest original segment whose offsets s covers.
func (s *segment) firstNumber() uint64 {
	if s.generation > 0 {
		return s.oldest
	}
	return s.number
}

// compactionState is guarded by Log.mu.
type compactionState struct {
	running  bool
	removed  uint64 // sum over the segments
	goal     uint64 // a pass that ran out of memory wanted to reach this offset
	bypassed uint64 // passes that left out a damaged segment have reached this offset
	finished int64  // Unix ms of the last successful pass
	failures int    // since then
	retryAt  int64  // Unix ms
	problem  error  // of the last pass
}

// CompactionStats describe the compaction of a stream.
type CompactionStats struct {
	Running     bool
	CleanOffset uint64 // each key occurs at most once before it
	DirtyBytes  int64  // of the closed segments after CleanOffset
	Removed     uint64 // offsets from Stats.First on whose messages are gone
	LastRun     int64  // Unix ms at which a pass last finished in this process, or 0
	Problem     error  // why the last pass failed or left out a segment
}

var errOffloaded = errors.New("a stream with offloaded segments is not compacted; remove the cleanup policy, or delete the offloaded messages")

// CompactionStats returns nil unless the stream is configured for compaction.
func (l *Log) CompactionStats() *CompactionStats {
	first := l.Stats().First
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.config.Compaction == nil {
		return nil
	}
	c := &l.compaction
	s := &CompactionStats{
		Running: c.running, CleanOffset: max(l.tracked[cleanKey], first), Removed: l.removedFrom(first),
		LastRun: c.finished, Problem: c.problem,
	}
	if l.offloaded.segments > 0 {
		s.Problem = errOffloaded
	}
	for i := len(l.segments) - 1; i > 0 && l.segments[i].first-l.segments[i].skipped > s.CleanOffset; i-- {
		s.DirtyBytes += l.segments[i-1].size
	}
	return s
}

// removedFrom counts the compacted offsets from one on. If that lies within a segment, all earlier
// offsets of the segment are taken for compacted, as they are after its next rewrite. l.mu is held.
func (l *Log) removedFrom(offset uint64) uint64 {
	n := l.compaction.removed
	for i := 0; n > 0 && i < len(l.segments) && l.segments[i].first < offset; i++ {
		s := &l.segments[i]
		n -= min(s.removed, offset-s.first)
	}
	return n
}

// cleanable returns the range of segments that a pass may rewrite: closed, stored, below the stable
// offset and old enough. wake is when that range grows without a change of the stream. l.mu is held.
func (l *Log) cleanable(now int64) (from, to int, wake int64) {
	all, lag := l.retained(), l.config.Compaction.MinLag
	for from+1 < len(all) && all[from+1].first <= l.committed.start {
		from++
	}
	for to = from; to+1 < len(all) && all[to].number < l.stateSegment; to++ {
		next := &all[to+1]
		if l.set.durable() && next.base > l.stored || next.first > l.committed.stable() {
			break
		}
		if at := addTime(next.after, lag); lag > 0 && at > now {
			return from, to, at
		}
	}
	return from, to, math.MaxInt64
}

// compactionDue returns when the stream needs its next pass if it does not change. l.mu is held.
func (l *Log) compactionDue(now int64) int64 {
	config, c := l.config.Compaction, &l.compaction
	if config == nil || c.running || l.closed || l.offloaded.segments > 0 {
		return math.MaxInt64
	}
	from, to, at := l.cleanable(now)
	clean := max(l.tracked[cleanKey], c.bypassed)
	var dirty, total int64
	for i := from; i < to; i++ {
		s := &l.segments[i]
		total += s.size
		if s.marked > 0 && l.committed.stable() > s.retryAfter {
			at = min(at, addTime(s.marked, config.DeleteRetention))
		}
		if next := &l.segments[i+1]; next.first-next.skipped <= max(clean, s.first) {
			continue
		}
		dirty += s.size
		if config.MaxLag > 0 { // no message of the segment is older than its predecessor's last
			at = min(at, addTime(s.after, config.MaxLag))
		}
	}
	if dirty > 0 && (clean < c.goal || float64(dirty) >= config.MinDirtyRatio*float64(total)) {
		at = now
	}
	if c.retryAt-now <= maxCompactionRetry { // otherwise the clock has been set back
		at = max(at, c.retryAt)
	}
	return at
}

// scheduleCompaction lists the stream if it is due, and otherwise returns when it will be. l.mu is
// held.
func (l *Log) scheduleCompaction(now int64) int64 {
	at := l.compactionDue(now)
	if at > now {
		return at
	}
	l.set.compactable.add(l)
	select {
	case l.set.compactionWake <- struct{}{}:
	default:
	}
	return math.MaxInt64
}

// CompactionWake receives a value after a Sweep has found a stream that is due.
func (s *Set) CompactionWake() <-chan struct{} { return s.compactionWake }

// Plan is one pass over the oldest segments of a stream. It belongs to one goroutine.
type Plan struct {
	Compaction
	Log      *Log
	Segments []Input

	Start  uint64 // the start offset; earlier messages can be removed
	Clean  uint64 // the keys before this offset are distinct
	Stable uint64
	// Partial means that a segment before Segments is missing, or that earlier passes have left out
	// one. Older messages with any key may then exist, now or after a restore.
	Partial bool
	// MergeBytes is the size up to which a replacement takes further segments.
	MergeBytes int64
	// OutOfSpace means that the previous pass found the disk full.
	OutOfSpace bool

	began      int64 // Unix ms
	mergeAge   int64 // ms
	definition []byte
	buffer     []byte // Replacement.pending between replacements
}

// Input is a segment of a Plan.
type Input struct {
	First, End uint64 // offsets
	Size       int64

	segment segment
	ended   int64 // Unix ms
}

// NextCompaction returns a pass for the stream that has been due longest, or nil. The caller must
// call Plan.Finish. No pass starts during a backup, which would keep the replaced files.
func (s *Set) NextCompaction() *Plan {
	s.sweeping.Lock()
	defer s.sweeping.Unlock()
	pinned := !s.removing.TryLock()
	if !pinned {
		defer s.removing.Unlock()
	}
	for {
		logs := s.compactable.take(1)
		if len(logs) == 0 {
			return nil
		}
		if p := logs[0].plan(s.o.Now(), pinned); p != nil {
			return p
		}
	}
}

func (l *Log) plan(now int64, pinned bool) *Plan {
	l.mu.Lock()
	defer l.mu.Unlock()
	if pinned || l.compactionDue(now) > now {
		l.set.unswept.add(l)
		return nil
	}
	c, stored := &l.compaction, l.tracked[cleanKey]
	c.running = true
	l.reportChange()
	p := &Plan{
		Compaction: *l.config.Compaction, Log: l, began: now, definition: l.config.Definition,
		Start: l.committed.start, Clean: max(stored, c.bypassed), Stable: l.committed.stable(),
		Partial: c.bypassed > stored, OutOfSpace: errors.Is(c.problem, ErrNoSpace),
		MergeBytes: max(l.config.segmentBytes(), minMergeBytes) / 2, mergeAge: math.MaxInt64,
	}
	for _, limit := range [...]int64{l.config.MaxAge, l.config.Retention} {
		if limit > 0 {
			p.mergeAge = min(p.mergeAge, limit/mergedAgeDivisor)
		}
	}
	from, to, _ := l.cleanable(now)
	for i := from; i < to; i++ {
		s, next := l.segments[i], &l.segments[i+1]
		p.Segments = append(p.Segments, Input{
			First: s.first, End: next.first - next.skipped, Size: s.size, segment: s, ended: next.after,
		})
	}
	p.Partial = p.Partial || l.lacksOldest()
	return p
}

// lacksOldest reports whether segments are missing that retention has not removed. l.mu is held.
func (l *Log) lacksOldest() bool {
	oldest := &l.segments[0]
	return oldest.firstNumber() > l.lastExpired+1 && oldest.first > l.committed.start
}

// CanMerge reports whether a replacement that starts with segment from may include segment i, which
// follows its last one. Times must not decrease within a segment, and it has no skipped offsets.
func (p *Plan) CanMerge(from, i int) bool {
	if i >= len(p.Segments) {
		return false
	}
	before, s := &p.Segments[i-1], &p.Segments[i]
	return s.segment.firstNumber() == before.segment.number+1 && s.First == before.End &&
		before.segment.after <= before.ended && before.ended <= s.ended && s.ended-p.Segments[from].ended <= p.mergeAge
}

// Read passes the chunks of a segment to visit, and stops at its first error. It returns a *Damage
// if a chunk is corrupt or offsets are missing that compaction has not removed, and ErrExpired if
// the segment is gone.
func (p *Plan) Read(i int, visit func(*Chunk) error) error {
	in := &p.Segments[i]
	file := scanner{log: p.Log, segment: in.segment}
	defer file.release()
	var c Chunk
	next := in.First
	for pos := int64(0); pos < file.size; pos += c.size() {
		err := file.chunkAt(pos, &c)
		if err != nil && !p.Log.has(&in.segment) {
			return ErrExpired
		}
		if err != nil {
			return err
		}
		if pos == 0 && c.Kind != state || c.First != next && (c.First < next || file.generation == 0) {
			return &Damage{file.path(), pos, 0, missingOffsets}
		}
		next = c.End()
		if err := visit(&c); err != nil {
			return err
		}
	}
	if next != in.End || file.size == 0 && in.End > in.First {
		return &Damage{file.path(), file.size, 0, missingOffsets}
	}
	return nil
}

const missingOffsets = "stream offsets are missing"

// chunkAt reads the chunk at pos. Like a consumer, it lets a cluster repair local damage.
func (s *scanner) chunkAt(pos int64, c *Chunk) error {
	at, err := s.findConfirmed(pos, c)
	if err == nil && at > pos {
		return &Damage{s.path(), pos, at - pos, corruptChunk}
	}
	return err
}

// has reports whether a file is still part of the stream.
func (l *Log) has(s *segment) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.indexOf(s) >= 0
}

// indexOf returns the place of a file in l.segments, or -1. l.mu is held.
func (l *Log) indexOf(s *segment) int {
	i, found := slices.BinarySearchFunc(l.segments, s.number, compareNumber)
	if !found || !l.segments[i].sameFile(s) {
		return -1
	}
	return i
}

// Outcome is the result of a pass.
type Outcome struct {
	Reached uint64 // the pass has dealt with all earlier offsets
	Damage  error  // of the first segment that it left out
	Failure error  // ended the pass; the other fields are then ignored
}

// Finish ends the pass.
func (p *Plan) Finish(o Outcome) {
	l, now := p.Log, p.Log.set.o.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	c := &l.compaction
	c.running = false
	l.set.unswept.add(l)
	l.reportChange()
	if o.Failure != nil {
		c.problem = o.Failure
		c.retryAt = now + min(int64(minCompactionRetry)<<min(c.failures, 16), maxCompactionRetry)
		c.failures++
		return
	}
	c.problem, c.failures, c.retryAt, c.finished = o.Damage, 0, 0, now
	if c.problem == nil && len(l.segments) > 0 && l.lacksOldest() {
		c.problem = errors.New("the oldest stream segments are missing")
	}
	p.deferMarks(o)
	switch {
	case c.problem != nil:
		// The stored offset stays, so that the pass is repeated after a restart with repaired files.
		c.bypassed = max(c.bypassed, o.Reached)
	case p.Partial: // the damaged segment has expired
		c.bypassed = 0
	case o.Reached > p.Clean:
		l.track(cleanKey, o.Reached)
		l.forgetAborted(o.Reached)
		if !l.set.durable() {
			l.commitInMemory()
		}
	}
}

// deferMarks keeps the expired marks that a pass has left from making the stream due at once. It also
// notes how far the next passes have to get. l.mu is held.
func (p *Plan) deferMarks(o Outcome) {
	l := p.Log
	for i := range p.Segments {
		in := &p.Segments[i]
		if p.Clean >= l.compaction.goal && i == len(p.Segments)-1 {
			l.compaction.goal = in.End
		}
		at := l.indexOf(&in.segment)
		if at < 0 || in.End > o.Reached || addTime(in.segment.marked, p.DeleteRetention) > p.began {
			continue
		}
		l.segments[at].retryAfter = math.MaxUint64 // it is damaged
		if in.End == p.Stable {
			l.segments[at].retryAfter = p.Stable // it has the last message
		}
	}
}
