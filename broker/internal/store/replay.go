package store

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/firemq/firemq/broker/internal/stream"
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
}

// Replay rebuilds the contents of queues from a checkpoint and the records after it.
type Replay struct {
	Catalog
	Damaged []journal.Damage

	j        *journal.Journal
	streams  *stream.Set
	backlogs map[uint64]*Backlog
	cache    blockCache
	summary  replayedSummary
	// checkpointAt is the position of the checkpoint in use. stoppedAt is that of the checkpoint
	// of a clean stop that no start has followed. 0 means none.
	checkpointAt, stoppedAt Position
}

// Backlog is the content of one queue during a replay.
type Backlog struct {
	// NonPersistent reports whether the journal has a non-persistent message for the queue.
	NonPersistent bool

	entrySet
	queue  *queue.Queue
	quorum bool
	maxSeq uint64
	mixed  bool // some entries are delayed, prioritised or dead, so blocks cannot stay packed
	mark   Mark
	dedup  dedup.Config
	states map[uint64]queue.State // by Seq, like keys
	keys   map[uint64]dedup.Saved

	lastReturned uint64 // highest Seq that a quorum queue's checkpoint has at the returned level
	unmatched    int    // states that the last foldStates left
}

// NewReplay returns a replay without queues.
func NewReplay(c Catalog) *Replay { return &Replay{Catalog: c, backlogs: map[uint64]*Backlog{}} }

func (s *Store) replayOptions(r *Replay, replayed func(complete bool) error) journal.Options {
	o := s.options
	r.streams = s.streams
	o.Opening, o.Replayed = func(j *journal.Journal) { r.j = j }, replayed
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
		b = new(Backlog)
		r.backlogs[id] = b
	}
	b.queue, b.quorum, b.dedup = q, quorum, cfg
	return b
}

// Drop frees the messages of a tracked queue and stops tracking it.
func (r *Replay) Drop(id uint64) {
	for e := range r.backlogs[id].all() {
		r.free(&e)
	}
	delete(r.backlogs, id)
}

// Count returns the number and the body bytes of the messages that q could restore.
func (r *Replay) Count(q *Backlog) (n int, bytes int64) {
	for e := range q.all() {
		if r.j.Holds(e.Pos) {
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

func (r *Replay) free(e *queue.Entry) bool {
	r.j.Free(e.Pos, 1, weight(e.Size))
	return true
}

// Publish implements journal.Replay.
func (r *Replay) Publish(pos Position, targets []Target, payload []byte, moved bool) (int64, error) {
	m, err := parseRecord(payload)
	if err != nil {
		return 0, err
	}
	for _, t := range targets {
		e := queue.Entry{Seq: t.Seq, Pos: pos, Expiry: t.Expiry, Due: m.due, Size: uint32(len(m.body)), Journaled: true}
		q := r.backlog(t.Queue)
		if q == nil || !m.durable && !q.quorum { // deleted, or only paged out
			r.free(&e)
		} else {
			q.queue.Prioritize(&e, &m.Attributes)
			added := r.add(q, e, moved)
			if added && q.dedup.On && (!moved || q.dedup.Present) {
				r.replayKey(q, &e, m.Attributes, m.props)
			}
		}
		if q != nil {
			q.maxSeq, q.NonPersistent = max(q.maxSeq, t.Seq), q.NonPersistent || !m.durable
		}
	}
	return weight(uint32(len(m.body))), nil
}

// add inserts an entry, and reports whether the queue has its message now. A copy made by compaction
// replaces the original.
func (r *Replay) add(q *Backlog, e queue.Entry, moved bool) bool {
	known := false
	if e.Seq <= q.maxSeq {
		q.removeIf(e.Seq, e.Seq, &r.cache, func(old *queue.Entry) bool {
			q.setState(old.Seq, old.State())
			known = true
			return moved && r.free(old)
		})
	}
	// A copy segment can precede the checkpoint, which then stands for the records between the two.
	settled := !known && e.Pos < r.checkpointAt
	if settled || known && !moved {
		r.free(&e)
		return known
	}
	q.mixed = q.mixed || e.Due != 0 || e.Priority != 0 || e.Grade != 0
	q.runFor(e.Seq).push(e)
	return true
}

// Settle implements journal.Replay.
func (r *Replay) Settle(id, first, last uint64) error {
	if q := r.backlogs[id]; q != nil {
		q.maxSeq = max(q.maxSeq, last)
		q.removeIf(first, last, &r.cache, r.free)
		deleteRange(q.states, first, last)
		if q.dedup.Present {
			deleteRange(q.keys, first, last)
		}
	}
	return nil
}

func deleteRange[V any](m map[uint64]V, first, last uint64) {
	if last-first >= uint64(len(m)) {
		maps.DeleteFunc(m, func(seq uint64, _ V) bool { return first <= seq && seq <= last })
		return
	}
	for seq := first; seq <= last; seq++ {
		delete(m, seq)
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
	if r.summary.pos != 0 && q.dedup.Present {
		q.dropSettledKeys()
	}
	restore := func(e queue.Entry) {
		if r.UsedCheckpoint() && !r.j.Holds(e.Pos) {
			lost++
			delete(q.keys, e.Seq)
			return
		}
		e.Redelivered = e.Redelivered || e.Seq <= delivered[e.Priority&1]
		e.Apply(q.states[e.Seq])
		q.queue.Restore(e)
	}
	if len(q.runs) == 1 && !q.mixed {
		// The common case: complete blocks stay packed, except for the first, the last, and those up
		// to the last message with a state. Such messages were delivered, so they are near the head.
		lastState := q.lastReturned
		for seq := range q.states {
			lastState = max(lastState, seq)
		}
		blocks := slices.DeleteFunc(q.runs[0].blocks, func(b *block) bool { return b.live == 0 })
		for i, b := range blocks {
			flagged := b.last <= delivered[0]
			if b.packed != nil && b.live == queue.BlockEntries && !b.lost && i < len(blocks)-1 && b.first > lastState &&
				(flagged || b.first > delivered[0]) && q.queue.RestorePacked(b.packed, b.first, b.last, b.bytes, flagged) {
				continue
			}
			for i, e := range r.cache.all(b) {
				if b.isLive(i) {
					restore(e)
				}
			}
		}
	} else {
		for e := range q.all() {
			restore(e)
		}
	}
	q.runs = nil
	q.queue.Restored()
	q.queue.SetNextSeq(q.maxSeq + 1)
	if mark = q.mark; !mark.Sealed || damaged {
		mark.Highest = [2]uint64{q.maxSeq, q.maxSeq}
	}
	return lost, mark
}
