// Package provenance remembers which topics could reach a queue when its messages entered the trash,
// so that the ACLs of those topics outlast the routes. It has no locks, no clock and no I/O.
//
// The IDs of the trash serve as its clock. A Tracker follows the routes of one vhost, and writes the
// result to the broker's Ledger. The broker journals the changes of the Ledger, because some routes,
// such as those through an exclusive queue, are in no record.
//
// Invariants:
//   - While a topic can reach a queue, the queue has a Source without an end for it.
//   - A Source ends no earlier than the last entry that was created while its topic could reach the queue.
//   - The sources of a deleted queue no longer change, so they cover the messages that consumers return.
//   - Each bound covers more entries or more topics, and never fewer.
package provenance

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/firemq/firemq/broker/internal/guard"
	"github.com/firemq/firemq/internal/acl"
)

const (
	// maxSources bounds the list of a queue. Beyond it, the oldest sources count for all topics.
	maxSources = 2 * guard.MaxTopics
	// queuesPerRecord keeps the longest lists within a few MiB.
	queuesPerRecord = 64
)

// Source is a topic whose ACLs cover entries of a queue.
type Source struct {
	Topic string `json:"topic"`           // acl.Wildcard for all topics
	Until uint64 `json:"until,omitempty"` // 0 while the topic can reach the queue
}

// Last returns the highest ID that the source covers.
func (s Source) Last() uint64 { return cmp.Or(s.Until, math.MaxUint64) }

// Record is the stored form of a Ledger, or of a change. Its lists are immutable.
type Record struct {
	// Unknown is the highest ID of the entries whose sources are unknown. Its presence says that the
	// later entries have theirs.
	Unknown *uint64 `json:"unknown_until,omitempty"`
	// Queues has the lists by queue id. Each replaces the earlier one.
	Queues map[uint64][]Source `json:"queues,omitempty"`
}

// Ledger has the sources of all queues of a broker. Its zero value is empty and complete.
type Ledger struct {
	queues     map[uint64][]Source
	unknown    uint64
	incomplete bool // until Complete

	changed        []uint64 // the queues for TakeChanges; they can repeat
	unknownChanged bool
}

// Apply replays a snapshot or a change, and returns the highest ID in it.
func (l *Ledger) Apply(r *Record) (lastID uint64) {
	if r.Unknown != nil {
		l.unknown = max(l.unknown, *r.Unknown)
		l.incomplete = false
	}
	lastID = l.unknown
	for queue, sources := range r.Queues {
		l.put(queue, sources)
		for _, s := range sources {
			lastID = max(lastID, s.Until)
		}
	}
	return lastID
}

// MarkIncomplete notes during a replay that entries can lack their sources.
func (l *Ledger) MarkIncomplete() { l.incomplete = true }

// Complete ends a replay. After MarkIncomplete, all topics cover the entries up to lastID.
func (l *Ledger) Complete(lastID uint64) {
	if l.incomplete {
		l.unknown = max(l.unknown, lastID)
		l.incomplete = false
		l.unknownChanged = true
	}
}

// Snapshot returns nil while the ledger is incomplete.
func (l *Ledger) Snapshot() *Record {
	if l.incomplete {
		return nil
	}
	return &Record{Unknown: new(l.unknown), Queues: maps.Clone(l.queues)}
}

// TakeChanges returns the records for the changes since its last call.
func (l *Ledger) TakeChanges() (records []*Record) {
	slices.Sort(l.changed)
	for queues := range slices.Chunk(slices.Compact(l.changed), queuesPerRecord) {
		r := &Record{Queues: make(map[uint64][]Source, len(queues))}
		for _, queue := range queues {
			r.Queues[queue] = l.queues[queue]
		}
		records = append(records, r)
	}
	if l.unknownChanged {
		records = append(records, &Record{Unknown: new(l.unknown)})
	}
	l.changed = nil
	l.unknownChanged = false
	return records
}

// Sources returns those of a queue, with one for the entries whose sources are unknown.
func (l *Ledger) Sources(queue uint64) []Source {
	sources := slices.Clone(l.queues[queue])
	if l.unknown > 0 {
		sources = append(sources, Source{acl.Wildcard, l.unknown})
	}
	return sources
}

// Queues yields the queues that have a list. The loop may call Forget.
func (l *Ledger) Queues() iter.Seq[uint64] { return maps.Keys(l.queues) }

// Forget removes a queue whose entries are gone. That needs no record, because a replay ends the queue too.
func (l *Ledger) Forget(queue uint64) { delete(l.queues, queue) }

func (l *Ledger) put(queue uint64, sources []Source) {
	if len(sources) == 0 {
		l.Forget(queue)
		return
	}
	if l.queues == nil {
		l.queues = map[uint64][]Source{}
	}
	l.queues[queue] = sources
}

// set states the sorted topics that can reach a queue. The others have stopped doing so when lastID was
// the highest ID.
func (l *Ledger) set(queue uint64, topics []string, lastID uint64) {
	var sources []Source
	for _, topic := range topics {
		sources = append(sources, Source{Topic: topic})
	}
	for _, s := range l.queues[queue] {
		s.Until = cmp.Or(s.Until, lastID)
		if _, reaches := slices.BinarySearch(topics, s.Topic); !reaches && s.Until > 0 {
			sources = append(sources, s)
		}
	}
	slices.SortStableFunc(sources, func(a, b Source) int { return cmp.Compare(b.Last(), a.Last()) })
	if len(sources) > maxSources {
		sources = sources[:maxSources]
		sources[maxSources-1].Topic = acl.Wildcard // it covers the entries of the older ones
	}
	if !slices.Equal(sources, l.queues[queue]) {
		l.put(queue, sources)
		l.changed = append(l.changed, queue)
	}
}
