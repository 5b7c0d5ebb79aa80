package store

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dedup"
	"github.com/firemq/firemq/journal"
)

// Catalog is the broker's side of a replay. It decides which queues exist.
type Catalog interface {
	// Topology applies a topology record. It calls Replay.Track and Replay.Drop as queues change.
	Topology(pos Position, payload []byte) error
	// Unknown is called for messages of an untracked queue. Unless it tracks it, they are freed.
	Unknown(id uint64)
	// Key returns a message's de-duplication key and the current time in Unix ms.
	Key(a *message.Attributes, props []byte, by string) (dedup.Key, int64)
	// Group returns the queue.Entry.Group of a message.
	Group(a message.Attributes, routingKey, props []byte, by string) uint64
}

// Replay rebuilds the contents of queues from a checkpoint and the records after it.
type Replay struct {
	Catalog
	Damaged     []journal.Damage
	LastTrashID uint64 // the highest in any mark

	j        *journal.Journal
	streams  *stream.Set
	backlogs map[uint64]*Backlog
	work     workspace
	summary  replayedSummary
	// checkpointAt is the position of the checkpoint in use. stoppedAt is that of the checkpoint
	// of a clean stop that no start has followed. 0 means none.
	checkpointAt, stoppedAt Position
	// statedAt is the last state record, while only copies in its segment have followed it. Otherwise 0.
	statedAt   Position
	keptStates bool // see keepStatesOfCopy
}

// Backlog is the content of one queue during a replay.
type Backlog struct {
	// NonPersistent reports whether the journal has a non-persistent message for the queue.
	NonPersistent bool
	// Trashed receives the messages that have a mark, in place of the queue. With Deleted it also
	// receives all others, and nil for their mark.
	Trashed func(queue.Entry, *trash.Mark)
	Deleted bool
	// GroupBy is the source of the queue's group keys, or "".
	GroupBy string

	entrySet
	queue  *queue.Queue
	maxSeq uint64
	lost   bool // the checkpoint has entries whose segment is missing
	mark   Mark
	marks  trash.Marks
	dedup  dedup.Config
	keys   map[uint64]dedup.Saved // by Seq
}

// NewReplay returns a replay without queues.
func NewReplay(c Catalog) *Replay {
	r := &Replay{Catalog: c, backlogs: map[uint64]*Backlog{}}
	r.work.pendingLimit = minPendingLimit
	r.work.free = func(pos Position, size uint32) { r.j.Free(pos, 1, weight(size)) }
	return r
}

// Reserve prepares for a number of queues. It must precede Track.
func (r *Replay) Reserve(queues int) { r.backlogs = make(map[uint64]*Backlog, queues) }

func (s *Store) replayOptions(r *Replay, replayed func(complete bool) error) journal.Options {
	o := s.options
	r.streams = s.streams
	o.Opening = func(j *journal.Journal) { r.j = j }
	o.Replayed = func(complete bool) error {
		r.flush() // from here on, the journal relies on its counts of live messages
		if replayed == nil {
			return nil
		}
		return replayed(complete)
	}
	return o
}

// Open replays and opens the journal. accept can reject the result before any file changes, and
// opened can append records. The journal is closed again if either fails.
func (s *Store) Open(r *Replay, accept func(complete bool) error, opened func() error) (stats journal.Stats, err error) {
	if !s.Durable() {
		return stats, nil
	}
	o := s.replayOptions(r, accept)
	o.Opened = func(j *journal.Journal) { s.j = j } // a commit may use it before Open returns
	_, stats, err = journal.Open(o, r)
	if err != nil {
		return stats, err
	}
	s.compactor.keptStates = r.keptStates // the compactor starts later
	s.TopologySaved(s.options.After)
	if err = opened(); err != nil {
		s.j.Close()
	}
	return stats, err
}

// Inspect replays the whole journal, ignoring the checkpoint, and changes nothing.
func (s *Store) Inspect(r *Replay, replayed func(complete bool) error) ([]journal.Segment, journal.Stats, error) {
	return journal.Inspect(s.replayOptions(r, replayed), r)
}

// UsedCheckpoint reports whether the replay started from a checkpoint.
func (r *Replay) UsedCheckpoint() bool { return r.checkpointAt != 0 }

// StoppedCleanly reports whether the journal ends with a clean stop; see Store.AppendStarted.
func (r *Replay) StoppedCleanly() bool { return r.stoppedAt != 0 }

// Track collects the messages with the given queue id, for Restore to put into q. Tracking
// an id again keeps the messages collected so far.
func (r *Replay) Track(id uint64, q *queue.Queue, quorum bool, cfg dedup.Config) *Backlog {
	b := r.backlogs[id]
	if b == nil {
		b = &Backlog{entrySet: entrySet{work: &r.work}}
		r.backlogs[id] = b
	}
	b.queue, b.quorum, b.dedup = q, quorum, cfg
	return b
}

// Drop frees the messages of a tracked queue and stops tracking it.
func (r *Replay) Drop(id uint64) {
	for _, b := range r.backlogs[id].takeBlocks() {
		for _, e := range r.work.messages(b) {
			r.work.free(e.Pos, e.Size)
		}
	}
	delete(r.backlogs, id)
}

// Count returns the number and the body bytes of the messages that q could restore.
func (r *Replay) Count(q *Backlog) (n int, bytes int64) {
	marks := q.marks.Cursor()
	for e := range q.all() {
		trashed := marks.Within(e.Seq, e.Seq) != nil
		if r.j.Holds(e.Pos) && !trashed {
			n, bytes = n+1, bytes+int64(e.Size)
		}
	}
	return n, bytes
}

func (r *Replay) backlog(id uint64) *Backlog {
	if q := r.backlogs[id]; q != nil {
		return q
	}
	r.Unknown(id)
	return r.backlogs[id]
}

func (r *Replay) flush() {
	for _, q := range r.backlogs {
		q.flush()
	}
}

// limitMemory follows each record that changes entries.
func (r *Replay) limitMemory() {
	if r.work.overLimit() {
		r.flush()
	}
}

// Publish implements journal.Replay.
func (r *Replay) Publish(pos Position, targets []Target, payload []byte, moved bool) (int64, error) {
	m, err := parseRecord(payload)
	if err != nil {
		return 0, err
	}
	r.keepStatesOfCopy(pos, moved)
	kind := r.changeFor(pos, moved)
	for _, t := range targets {
		e := queue.Entry{Seq: t.Seq, Pos: pos, Expiry: t.Expiry, Due: m.due, Size: uint32(len(m.body)), Journaled: true}
		q := r.backlog(t.Queue)
		if q == nil || !m.durable && !q.quorum { // deleted, or only paged out
			r.work.free(pos, e.Size)
		} else {
			q.queue.Prioritize(&e, &m.Attributes)
			if q.GroupBy != "" {
				e.Group = r.Group(m.Attributes, m.key, m.props, q.GroupBy)
			}
			q.add(&e, kind)
			if q.dedup.On && (kind == changePublish || kind == changeCopy && q.dedup.Present) {
				r.replayKey(q, &e, m.Attributes, m.props)
			}
		}
		if q != nil {
			q.maxSeq, q.NonPersistent = max(q.maxSeq, t.Seq), q.NonPersistent || !m.durable
		}
	}
	r.limitMemory()
	return weight(uint32(len(m.body))), nil
}

// keepStatesOfCopy keeps the segment with the states of a copy that begins a further segment, until a
// checkpoint has them. A crash may have cut off their repetition; see Store.appendCopies.
func (r *Replay) keepStatesOfCopy(pos Position, moved bool) {
	switch {
	case !moved:
		r.statedAt = 0
	case r.statedAt != 0 && !r.j.SameSegment(r.statedAt, pos):
		r.j.Keep(r.statedAt)
		r.statedAt, r.keptStates = 0, true
	}
}

// changeFor returns the effect of a publish record. A copy made by compaction replaces the original.
func (r *Replay) changeFor(pos Position, moved bool) byte {
	switch {
	case !moved:
		return changePublish
	case pos < r.checkpointAt:
		// A copy segment can precede the checkpoint, which then stands for the records between the
		// two. It has every message that was not settled, and their de-duplication keys.
		return changeReplace
	}
	return changeCopy
}

// Settle implements journal.Replay.
func (r *Replay) Settle(id, first, last uint64) error {
	if q := r.backlogs[id]; q != nil {
		q.maxSeq = max(q.maxSeq, last)
		q.settle(first, last)
		if q.dedup.Present {
			q.deleteKeys(first, last)
		}
		r.limitMemory()
	}
	return nil
}

// deleteKeys walks the map only for a range that exceeds the map's largest size. A walk takes as long
// as if the map had never shrunk.
func (q *Backlog) deleteKeys(first, last uint64) {
	if last-first >= 2*uint64(q.dedup.Size) {
		maps.DeleteFunc(q.keys, func(seq uint64, _ dedup.Saved) bool { return first <= seq && seq <= last })
		return
	}
	for i := range last - first + 1 {
		delete(q.keys, first+i)
	}
}

// Damage implements journal.Replay.
func (r *Replay) Damage(d journal.Damage) { r.Damaged = append(r.Damaged, d) }

// SetDedup applies a policy change. reset discards the keys, which no longer mean the same.
func (q *Backlog) SetDedup(cfg dedup.Config, reset bool) {
	if q.dedup = cfg; reset {
		q.keys = nil
	}
}

// replayKey restores a de-duplication key. Its TTL starts again, which errs on the safe side.
func (r *Replay) replayKey(q *Backlog, e *queue.Entry, a message.Attributes, props []byte) {
	if _, known := q.keys[e.Seq]; known {
		return
	}
	if key, now := r.Key(&a, props, q.dedup.By); key != (dedup.Key{}) {
		q.addKey(dedup.Saved{Seq: e.Seq, Key: key, At: now})
		if !q.dedup.Present {
			r.j.Keep(e.Pos)
		}
	}
}

// addKey keeps at most twice as many keys as the queue's window holds.
func (q *Backlog) addKey(s dedup.Saved) {
	if q.keys == nil {
		q.keys = make(map[uint64]dedup.Saved)
	}
	if q.keys[s.Seq] = s; len(q.keys) > 2*q.dedup.Size {
		for _, old := range q.Keys()[:len(q.keys)-q.dedup.Size] {
			delete(q.keys, old.Seq)
		}
	}
}

// Keys returns the de-duplication keys, oldest first.
func (q *Backlog) Keys() []dedup.Saved {
	if len(q.keys) == 0 { // most queues; collecting would allocate
		return nil
	}
	return slices.SortedFunc(maps.Values(q.keys), func(a, b dedup.Saved) int { return cmp.Compare(a.Seq, b.Seq) })
}

// seqGap is skipped in every queue after damage. Missing segments may be put back later, so their
// sequence numbers must not be reused. It must stay well below the range of queue.Entry.Lag.
const seqGap = 1 << 28

// Restore moves the messages into their queue. It returns how many are lost with a missing
// segment, and the delivery mark to continue with.
func (r *Replay) Restore(q *Backlog) (lost int, mark Mark) {
	// Messages up to these numbers may have been delivered, whatever their entries say.
	delivered, damaged := [2]uint64{math.MaxUint64, math.MaxUint64}, len(r.Damaged) > 0
	switch {
	case damaged:
		q.maxSeq += seqGap
	case r.StoppedCleanly() && r.stoppedAt == r.checkpointAt:
		delivered = [2]uint64{}
	case q.mark.Sealed:
		delivered = q.mark.Highest
	}
	// A checkpoint has the keys of settled messages if the extensions were on when it was written.
	if (r.summary.pos != 0 || r.UsedCheckpoint()) && q.dedup.Present {
		q.dropSettledKeys()
	}
	marks := q.marks.Cursor()
	restore := func(e queue.Entry) {
		if r.UsedCheckpoint() && !r.j.Holds(e.Pos) {
			lost++
			delete(q.keys, e.Seq)
			return
		}
		m := marks.Within(e.Seq, e.Seq)
		if m != nil || q.Deleted {
			if q.dedup.Present {
				delete(q.keys, e.Seq)
			}
			q.Trashed(e, m)
			return
		}
		highest := delivered[e.Priority&1]
		if q.quorum && e.Returned() { // it may have been delivered from either level
			highest = max(delivered[0], delivered[1])
		}
		e.Redelivered = e.Redelivered || e.Requeues() > 0 || e.Seq <= highest
		q.queue.Restore(e)
	}
	blocks := q.takeBlocks()
	for i, b := range blocks {
		blocks[i] = nil // the queue's blocks take over its memory
		// In the common case, a block stays packed. The queue needs unpacked entries after it.
		whole := !q.lost && b.plain && b.count == queue.BlockEntries && i+1 < len(blocks) && blocks[i+1].plain
		whole = whole && !q.Deleted && marks.Within(b.first, blocks[i+1].last) == nil
		flagged := b.last <= delivered[0]
		if whole && (flagged || b.first > delivered[0]) {
			taken := q.queue.RestorePacked(b.packed, b.first, b.last, b.bytes, flagged)
			if taken {
				continue
			}
		}
		for _, e := range r.work.messages(b) {
			restore(e)
		}
	}
	q.queue.Restored()
	q.queue.SetNextSeq(q.maxSeq + 1)
	if mark = q.mark; !mark.Sealed || damaged {
		mark.Highest = [2]uint64{q.maxSeq, q.maxSeq}
	}
	return lost, mark
}
