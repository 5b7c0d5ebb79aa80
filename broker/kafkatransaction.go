package broker

import (
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// This file has the storage operations of Kafka's transactions and DeleteRecords. The coordinator is
// in the Kafka session's package.

// KafkaProducer describes an idempotent producer of a stream.
type KafkaProducer = stream.ProducerState

// EnableKafkaTransactions must succeed before a transaction is stored. Error: PreconditionFailed.
func (b *Broker) EnableKafkaTransactions() *Error {
	if err := b.requireFormat(dataformat.Transactions); err != nil {
		return refuse(PreconditionFailed, "cannot use Kafka transactions: %v", err)
	}
	return nil
}

// TransactionEnd is everything that changes when a transaction ends.
type TransactionEnd struct {
	Marker  kafka.Marker
	Streams []*Queue // get the marker, unless they have been deleted
	Add     [][]byte // records
	Drop    []RecordID
}

// EndTransaction stores the markers and the records atomically. It returns the IDs of the added
// records. It takes disk space beyond the limit, because an open transaction stops consumers and
// retention. It fails only if the vhost has been deleted.
func (s State) EndTransaction(end *TransactionEnd) ([]RecordID, *Error) {
	ids, now := make([]RecordID, len(end.Add)), s.b.Now()
	if !s.Durable() {
		for _, q := range end.Streams {
			q.stream.Log.AppendMarker(end.Marker, now)
			q.stream.Log.CommitInMemory()
		}
		return ids, nil
	}
	records, e := s.ensureQueue()
	if e != nil {
		return nil, e
	}
	batch, size := store.Batch{Atomic: true}, int64(len(end.Streams)*kafka.MarkerSize)
	for _, q := range end.Streams {
		batch.EndTransaction(q.stream.Log, end.Marker, now)
	}
	for _, value := range end.Add {
		size += int64(len(value))
	}
	if s.b.disk.credit.Reserve(size, Unlimited/2) {
		defer s.b.disk.credit.Settle(size, size)
	}
	first, _ := records.appendRecords(&batch, end.Add, end.Drop)
	for i := 0; first != 0 && i < len(ids); i++ {
		ids[i] = first + RecordID(i)
	}
	return ids, nil
}

// OpenKafkaTransactions calls visit for each stream of the broker and each producer that has an open
// transaction in it. It looks at every queue.
func (b *Broker) OpenKafkaTransactions(visit func(vhost string, q *Queue, producer int64)) {
	for _, q := range b.queuesByID() {
		if !q.IsStream() {
			continue
		}
		if s, exists := b.State(q.vhost); !exists || s.StreamByID(q.id) != q { // its vhost is in the trash
			continue
		}
		for producer := range q.stream.Log.OpenTransactions() {
			visit(q.vhost, q, producer)
		}
	}
}

// TrimStream deletes the messages before an offset, at most up to the end, and returns the new first
// offset. The caller has checked the permission. Channel.Answer waits until the change is on disk.
// Error: PreconditionFailed.
func (c *Conn) TrimStream(q *Queue, offset uint64) (first uint64, e *Error) {
	if err := c.b.requireFormat(dataformat.Cleanup); err != nil {
		return 0, refuse(PreconditionFailed, "cannot delete records: %v", err)
	}
	before, _ := q.Stream().Range()
	first = max(q.stream.Log.Trim(offset), before)
	c.promise(c.b.store.CommitStream(q.stream.Log))
	if first > before {
		c.audit("stream.trim", "queue", q.name)
	}
	return first, nil
}
