package broker

import (
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// This file has the storage operations of Kafka's transactions and DeleteRecords. The coordinator is
// in the Kafka session's package.

// KafkaProducer describes an idempotent producer of a stream.
type KafkaProducer = stream.ProducerState

// EnableKafkaTransactions must succeed before a transaction is stored. Error: PreconditionFailed.
func (b *Broker) EnableKafkaTransactions() *Error {
	if err := b.requireFormat(cleanupFormat); err != nil {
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
			q.stream.log.AppendMarker(end.Marker, now)
			q.stream.log.CommitInMemory()
		}
		return ids, nil
	}
	records, e := s.ensureQueue()
	if e != nil {
		return nil, e
	}
	batch, size := store.Batch{Atomic: true}, int64(len(end.Streams)*kafka.MarkerSize)
	for _, q := range end.Streams {
		batch.EndTransaction(q.stream.log, end.Marker, now)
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
		if q.stream == nil {
			continue
		}
		for producer := range q.stream.log.OpenTransactions() {
			visit(q.vhost, q, producer)
		}
	}
}

// HasOpenTransaction reports whether a producer has appended to a stream, and no marker has followed.
func (q *Queue) HasOpenTransaction(producer int64) bool {
	_, open := q.stream.log.OpenTransactions()[producer]
	return open
}

// KafkaProducers lists the idempotent producers that a stream remembers, in no order.
func (q *Queue) KafkaProducers() []KafkaProducer { return q.stream.log.Producers() }

// StreamOffsets is StreamRange with the last stable offset, before which no transaction is open.
func (q *Queue) StreamOffsets() (first, stable, next uint64) {
	s := q.stream.log.Stats()
	return s.First, s.Stable, s.Next
}

// StreamDeletes reports whether a stream's cleanup policy includes delete.
func (q *Queue) StreamDeletes() bool {
	return policy.StreamCleanup(q.arguments(), q.settings.Load().Definition).Delete
}

// TrimStream deletes the messages before an offset, at most up to the end, and returns the new first
// offset. The caller has checked the permission. Channel.Answer waits until the change is on disk.
// Error: PreconditionFailed.
func (c *Conn) TrimStream(q *Queue, offset uint64) (first uint64, e *Error) {
	if err := c.b.requireFormat(cleanupFormat); err != nil {
		return 0, refuse(PreconditionFailed, "cannot delete records: %v", err)
	}
	before, _ := q.StreamRange()
	first = max(q.stream.log.Trim(offset), before)
	c.promise(c.b.store.CommitStream(q.stream.log))
	if first > before {
		c.audit("stream.trim", "queue", q.name)
	}
	return first, nil
}
