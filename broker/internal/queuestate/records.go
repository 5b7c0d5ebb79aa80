package queuestate

import (
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/queue"
)

// RecordID identifies a record. Later records have higher IDs. 0 is no record.
type RecordID uint64

// Records indexes the messages of a vhost's state queue, which are read and removed in any order. A
// record's ID is its sequence number, and its value stays in the journal.
type Records struct {
	Last store.Position // of the last change; the caller sets it

	entries   map[RecordID]*queue.Entry
	bytes     int64    // of all values
	recovered RecordID // the newest record at the end of recovery
}

// NewRecords returns an empty index.
func NewRecords() *Records { return &Records{entries: map[RecordID]*queue.Entry{}} }

// Restore takes all messages of a queue that recovery has filled.
func (r *Records) Restore(q *queue.Queue) {
	var entries []queue.Entry
	backlog := q.Purge()
	for backlog.Len() > 0 {
		entries = entries[:0]
		backlog.Take(queue.BlockEntries, &entries)
		for _, e := range entries {
			r.entries[RecordID(e.Seq)] = &e
			r.bytes += int64(e.Size)
			r.recovered = max(r.recovered, RecordID(e.Seq))
		}
	}
}

// Reopen makes all records count as recovered, when their vhost returns from the trash.
func (r *Records) Reopen() {
	for id := range r.entries {
		r.recovered = max(r.recovered, id)
	}
}

// IsNew reports whether an ID was assigned after recovery. It needs no lock.
func (r *Records) IsNew(id RecordID) bool { return id > r.recovered }

// Add indexes a record that has been appended to the journal.
func (r *Records) Add(id RecordID, pos store.Position, size int) {
	r.entries[id] = &queue.Entry{Seq: uint64(id), Pos: pos, Size: uint32(size), Journaled: true}
	r.bytes += int64(size)
}

// Get returns a record's entry, or nil.
func (r *Records) Get(id RecordID) *queue.Entry { return r.entries[id] }

// Remove drops a record from the index. The caller settles it in the journal.
func (r *Records) Remove(id RecordID) {
	if e := r.entries[id]; e != nil {
		r.bytes -= int64(e.Size)
		delete(r.entries, id)
	}
}

// Size returns the number of records and the bytes of their values.
func (r *Records) Size() (records int, bytes int64) { return len(r.entries), r.bytes }

// IDs lists the records in no order, so that the caller can sort them after unlocking.
func (r *Records) IDs() []RecordID {
	return slices.AppendSeq(make([]RecordID, 0, len(r.entries)), maps.Keys(r.entries))
}

// Each visits all records. r may be nil. The records of a deleted queue no longer change, so they
// need no lock.
func (r *Records) Each(visit func(*queue.Entry)) {
	if r == nil {
		return
	}
	for _, e := range r.entries {
		visit(e)
	}
}

// Find is queue.Queue.Find for records, which compaction moves like messages.
func (r *Records) Find(moves []queue.Move, relocate bool) {
	for i := range moves {
		if e := r.entries[RecordID(moves[i].Seq)]; e != nil {
			queue.Match(moves[i:i+1], e, relocate)
		}
	}
}
