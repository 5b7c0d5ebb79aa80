package store

import (
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// PageBatch writes messages that exist only in memory. They get ordinary publish records, which
// replay drops because the message is not persistent or its queue is not durable. A message that
// is in several queues is written once.
//
// The caller adds entries, calls Write, offers the entries that it still has to Apply, and calls
// Close. Entries change only after the commit, so no delivery waits for the disk and a failed write
// loses nothing. A batch belongs to one goroutine.
type PageBatch struct {
	s         *Store
	records   []*pageRecord
	byMessage map[*message.Message]*pageRecord
	pending   map[[2]uint64]*pageRecord // by queue id and Seq; not yet applied
}

type pageRecord struct {
	publish
	pos Position
}

// NewPageBatch returns an empty batch.
func (s *Store) NewPageBatch() *PageBatch {
	return &PageBatch{s: s, byMessage: map[*message.Message]*pageRecord{}, pending: map[[2]uint64]*pageRecord{}}
}

// Has reports whether the batch contains m.
func (b *PageBatch) Has(m *message.Message) bool { return b.byMessage[m] != nil }

// Add adds an entry of the queue with the given id. The entry must not be journaled.
func (b *PageBatch) Add(id uint64, e *queue.Entry) {
	r := b.byMessage[e.Msg]
	if r == nil {
		e.Msg.Retain(1)
		r = &pageRecord{publish: publish{msg: e.Msg}}
		b.records, b.byMessage[e.Msg] = append(b.records, r), r
	}
	r.targets = append(r.targets, Target{Queue: id, Seq: e.Seq, Expiry: e.Expiry})
	b.pending[[2]uint64{id, e.Seq}] = r
}

// Write appends the records and waits for their commit.
func (b *PageBatch) Write() error {
	var head [maxHeadSize]byte
	var last Position
	for _, r := range b.records {
		b.s.j.Lock()
		r.pos = b.s.j.Publish(r.targets, weight(uint32(len(r.msg.Body()))), encodeHead(&head, r.msg), r.msg.Bytes())
		b.s.j.Unlock()
		last = r.pos
	}
	return b.s.Sync(last)
}

// Apply replaces e's message by its position if the batch wrote it, and reports whether it did.
func (b *PageBatch) Apply(id uint64, e *queue.Entry) bool {
	r := b.pending[[2]uint64{id, e.Seq}]
	if r != nil {
		delete(b.pending, [2]uint64{id, e.Seq})
		e.Msg.Release()
		e.Msg, e.Pos, e.Journaled, e.Transient = nil, r.pos, true, true
	}
	return r != nil
}

// Close releases the messages, and the records of entries that were not applied.
func (b *PageBatch) Close() {
	for _, r := range b.pending {
		b.s.j.Free(r.pos, 1, weight(uint32(len(r.msg.Body()))))
	}
	for _, r := range b.records {
		r.msg.Release()
	}
}
