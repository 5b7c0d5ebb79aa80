package kafka

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
)

// This file has the requests of a transactional producer. Its batches are in produce.go.

// maxInlineTransaction is the number of partitions and offsets up to which a transaction is stored on
// the event loop.
const maxInlineTransaction = 128

// firstProduceOfVersion2 is the version of Produce from which a client uses transaction version 2.
const firstProduceOfVersion2 = 12

func (s *Session) checkTransactionalID(id string, op acl.Operation) *wire.Error {
	if id != "" { // the coordinator refuses an empty ID with Kafka's code
		if e := unusableTransactionalID(id); e != nil {
			return e
		}
	}
	return s.checkID(transactionID, id, op)
}

// unusableTransactionalID refuses an ID that no producer can have. librdkafka retries after
// INVALID_REQUEST until its timeout, but every client gives up after a failed authorization.
func unusableTransactionalID(id string) *wire.Error {
	var rule string
	switch {
	case len(id) > message.MaxName:
		rule = fmt.Sprintf("can have at most %d bytes", message.MaxName)
	case id == "" || !utf8.ValidString(id):
		rule = "must be UTF-8 and not empty"
	default:
		return nil
	}
	return wire.Errorf(wire.TransactionAuthorizationFailed, "a transactional ID %s; change transactional.id", rule)
}

// changeTransaction calls the coordinator unless the request is refused already. It then responds
// with what build makes of the error code. added is the number of new partitions or offsets.
func (s *Session) changeTransaction(id string, added int, refusal *wire.Error, change func() *wire.Error, build func(code int16) response) {
	e := refusal
	respond := func() {
		code := int16(0)
		if e != nil {
			code = s.refused(e).Code
		} else {
			s.origin.Hold(id)
		}
		if e == kafkagroup.ErrSuperseded { // a client with a pool of connections could otherwise retry for ever
			s.respond(build(code))
			s.fail(e.Text)
			return
		}
		// A client gives up after most of these errors, so a deposed leader must not send them.
		s.respondWith(1+added, func() response { return build(code) }, s.awaitOffsets)
	}
	if e != nil {
		respond()
		return
	}
	size := added + s.groups.TransactionSize(id)
	if size > maxInlineTransaction {
		s.offload(func() { e = change() }, respond)
		return
	}
	s.conn.Charge(recordCost * (1 + size))
	e = change()
	respond()
}

// inOrder adds the check of transaction version 1 to a change by the current request.
func (s *Session) inOrder(id string, p kafkagroup.Producer, change func() *wire.Error) func() *wire.Error {
	key := kmsg.Key(s.request.Key)
	return func() *wire.Error {
		if e := s.origin.CheckOrder(key, id, p); e != nil {
			return e
		}
		return change()
	}
}

// fencedCode replaces PRODUCER_FENCED for the versions of a request that precede it.
func fencedCode(code int16, known bool) int16 {
	if code == wire.ProducerFenced && !known {
		return wire.InvalidProducerEpoch
	}
	return code
}

// abortableCode is fencedCode for TRANSACTION_ABORTABLE.
func abortableCode(code int16, known bool) int16 {
	if code == wire.TransactionAbortable && !known {
		return wire.InvalidTransactionState
	}
	return code
}

// initIdempotentProducer responds with a random ID, which is unique across restarts, failovers and
// restored backups without being stored.
func (s *Session) initIdempotentProducer() {
	if s.hasPermissions() || s.allowedOnCluster(acl.IdempotentWrite) || s.conn.Rights().Guard().AllowsAnyTopic(acl.Write) {
		s.respond(&kmsg.InitProducerIDResponse{ProducerID: rand.Int64()})
		return
	}
	e := s.refused(wire.Errorf(wire.ClusterAuthorizationFailed, "user '%s' cannot produce: no Kafka ACL allows write on a topic", s.conn.User()))
	s.respond(&kmsg.InitProducerIDResponse{ErrorCode: e.Code, ProducerID: -1, ProducerEpoch: -1})
}

func (s *Session) initProducer(r *kmsg.InitProducerIDRequest) {
	if r.TransactionalID == nil {
		s.initIdempotentProducer()
		return
	}
	id, producer := *r.TransactionalID, kafkagroup.Producer{ID: r.ProducerID, Epoch: r.ProducerEpoch}
	refusal := s.checkTransactionalID(id, acl.Write)
	if e := s.b.EnableKafkaTransactions(); e != nil && refusal == nil {
		refusal = wire.Errorf(wire.UnsupportedVersion, "%v", e)
	}
	s.changeTransaction(id, 0, refusal, func() (e *wire.Error) {
		producer, e = s.groups.InitProducer(id, time.Duration(r.TransactionTimeoutMillis)*time.Millisecond, producer)
		return e
	}, func(code int16) response {
		if code != 0 {
			return &kmsg.InitProducerIDResponse{ErrorCode: fencedCode(code, r.Version >= 4), ProducerID: -1, ProducerEpoch: -1}
		}
		return &kmsg.InitProducerIDResponse{ProducerID: producer.ID, ProducerEpoch: producer.Epoch}
	})
}

var errOtherPartition = &wire.Error{Code: wire.OperationNotAttempted, Text: "a partition cannot be added to the transaction, so none is"}

func (s *Session) addPartitionsToTransaction(r *kmsg.AddPartitionsToTxnRequest) {
	result, partitions := new(kmsg.AddPartitionsToTxnResponse), map[*broker.Queue]kafkagroup.Partition{}
	denied := s.checkTransactionalID(r.TransactionalID, acl.Write)
	refusal, items := denied, 0
	var results []kmsg.AddPartitionsToTxnResponseTopicPartition // of the current topic
	enter := func(t *kmsg.AddPartitionsToTxnRequestTopic) []int32 {
		results = make([]kmsg.AddPartitionsToTxnResponseTopicPartition, len(t.Partitions))
		result.Topics = append(result.Topics, kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic, Partitions: results})
		items += len(results)
		return t.Partitions
	}
	build := func(code int16) response {
		for _, t := range result.Topics {
			for i := range t.Partitions {
				t.Partitions[i].ErrorCode = cmp.Or(t.Partitions[i].ErrorCode, fencedCode(code, r.Version >= 2))
			}
		}
		return result
	}
	walkPartitions(s, r.Topics, 2*lookupCost, enter, func(t *kmsg.AddPartitionsToTxnRequestTopic, index *int32, i int) {
		results[i].Partition = *index
		if denied != nil {
			return
		}
		q, e := s.partition(t.Topic, *index, acl.Write)
		if e != nil {
			results[i].ErrorCode, refusal = e.Code, errOtherPartition
			return
		}
		partitions[q] = kafkagroup.Partition{Topic: t.Topic, Index: *index}
	}, func() {
		id, producer := r.TransactionalID, kafkagroup.Producer{ID: r.ProducerID, Epoch: r.ProducerEpoch}
		add := func() *wire.Error { return s.groups.AddToTransaction(id, producer, partitions, "") }
		s.changeTransaction(id, items, refusal, s.inOrder(id, producer, add), build)
	})
}

// checkTransactionalGroup checks the permissions for committing a group's offsets in a transaction.
func (s *Session) checkTransactionalGroup(id, group string) *wire.Error {
	if e := s.checkTransactionalID(id, acl.Write); e != nil {
		return e
	}
	if code := s.checkGroup(group, acl.Read); code != 0 {
		return wire.Errorf(code, "the transaction cannot commit offsets of group %.255q", group)
	}
	return nil
}

func (s *Session) addGroupToTransaction(r *kmsg.AddOffsetsToTxnRequest) {
	id, producer := r.TransactionalID, kafkagroup.Producer{ID: r.ProducerID, Epoch: r.ProducerEpoch}
	add := func() *wire.Error { return s.groups.AddToTransaction(id, producer, nil, r.Group) }
	s.changeTransaction(id, 0, s.checkTransactionalGroup(id, r.Group), s.inOrder(id, producer, add), func(code int16) response {
		return &kmsg.AddOffsetsToTxnResponse{ErrorCode: fencedCode(code, r.Version >= 2)}
	})
}

func (s *Session) commitOffsetsInTransaction(r *kmsg.TxnOffsetCommitRequest) {
	if s.closeIfVersionsChanged() {
		return
	}
	result, refusal, items := new(kmsg.TxnOffsetCommitResponse), s.checkTransactionalGroup(r.TransactionalID, r.Group), 0
	var results []kmsg.TxnOffsetCommitResponseTopicPartition // of the current topic
	var offsets []kafkagroup.Offset
	enter := func(t *kmsg.TxnOffsetCommitRequestTopic) []kmsg.TxnOffsetCommitRequestTopicPartition {
		results = make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(t.Partitions))
		result.Topics = append(result.Topics, kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: results})
		items += len(results)
		return t.Partitions
	}
	build := func(code int16) response {
		for _, t := range result.Topics {
			for i := range t.Partitions {
				t.Partitions[i].ErrorCode = cmp.Or(t.Partitions[i].ErrorCode, abortableCode(code, r.Version >= 4))
			}
		}
		return result
	}
	denied, _ := refusal.Fields()
	walkPartitions(s, r.Topics, 2*lookupCost, enter, func(t *kmsg.TxnOffsetCommitRequestTopic, p *kmsg.TxnOffsetCommitRequestTopicPartition, i int) {
		partition, q, code := s.readable(denied, wire.Topic{Name: t.Topic, ID: t.TopicID}, p.Partition)
		results[i].Partition, results[i].ErrorCode = p.Partition, code
		if code == 0 {
			offsets = append(offsets, kafkagroup.Offset{Partition: partition, Stream: q, Next: p.Offset, Metadata: *cmp.Or(p.Metadata, new(""))})
		}
	}, func() {
		commit := func() *wire.Error { return s.groups.CommitInTransaction(r, offsets) }
		producer := kafkagroup.Producer{ID: r.ProducerID, Epoch: r.ProducerEpoch}
		s.changeTransaction(r.TransactionalID, items, refusal, s.inOrder(r.TransactionalID, producer, commit), build)
	})
}

func (s *Session) endTransaction(r *kmsg.EndTxnRequest) {
	const firstWithNewEpoch = 5
	id, producer := r.TransactionalID, kafkagroup.Producer{ID: r.ProducerID, Epoch: r.ProducerEpoch}
	end := func() (e *wire.Error) {
		if r.Version < firstWithNewEpoch {
			return s.groups.EndTransaction(id, producer, r.Commit)
		}
		producer, e = s.groups.EndEpoch(id, producer, r.Commit)
		return e
	}
	s.changeTransaction(id, 0, s.checkTransactionalID(id, acl.Write), s.inOrder(id, producer, end), func(code int16) response {
		if code != 0 {
			return &kmsg.EndTxnResponse{ErrorCode: fencedCode(code, r.Version >= 2), ProducerID: -1, ProducerEpoch: -1}
		}
		return &kmsg.EndTxnResponse{ProducerID: producer.ID, ProducerEpoch: producer.Epoch}
	})
}

// findUnadded marks the batches of a Produce request that add their partition to its transaction, as
// they do in transaction version 2. It returns the size that the transaction then has, or 0 for none.
func (s *Session) findUnadded() (size int) {
	p := &s.producer
	if s.request.Version < firstProduceOfVersion2 || p.request.TransactionalID == "" {
		return 0
	}
	t, _ := s.groups.Transaction(p.request.TransactionalID)
	for i := range p.batches {
		b := &p.batches[i]
		b.unadded = b.err == nil && !t.Includes(b.stream)
		if b.unadded {
			size++
		}
	}
	if size == 0 {
		return 0
	}
	return size + s.groups.TransactionSize(t.ID)
}

// addUnadded stores one record for all marked batches that are valid. Any goroutine may call it.
func (s *Session) addUnadded() {
	p := &s.producer
	var producer kafkagroup.Producer
	var adding []*batch
	partitions := map[*broker.Queue]kafkagroup.Partition{}
	for i, part := range p.request.Partitions {
		if b := &p.batches[i]; b.unadded && b.err == nil && b.Transactional() {
			producer.ID, producer.Epoch, _ = b.Producer() // each batch is checked again when it is appended
			partitions[b.stream] = kafkagroup.Partition{Topic: b.topic.Name, Index: part.Index}
			adding = append(adding, b)
		}
	}
	if len(adding) == 0 {
		return
	}
	e := kafkagroup.WithoutFenced(s.groups.AddToTransaction(p.request.TransactionalID, producer, partitions, ""))
	if e != nil && e.Code == wire.CoordinatorNotAvailable { // after a retry, a later batch could overtake this one
		e = &wire.Error{Code: wire.TransactionAbortable, Text: e.Text}
	}
	for _, b := range adding {
		b.err = e
	}
}
