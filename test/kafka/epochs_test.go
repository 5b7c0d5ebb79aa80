package kafka

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// epochTransactor is a transactor of transaction version 2.
func (s *scene) epochTransactor(id string, timeout time.Duration) *transactor {
	x := s.transactor(id, timeout)
	x.conn = s.dial()
	return x
}

// writeImplicitly sends a batch without adding its partition.
func (x *transactor) writeImplicitly(partition int32, words string) {
	x.Helper()
	var code int16
	x.await("Kafka has completed the previous transaction", true, func() any {
		code = x.send(partition, words)
		return code != kerr.NotEnoughReplicas.Code && code != kerr.ConcurrentTransactions.Code
	})
	x.wantCode("Produce", code, nil)
}

func transactionEpochs(s *scene) {
	s.create(2)
	x := s.epochTransactor("a", time.Minute)
	s.wantCode("commit without a transaction", x.end(true), kerr.InvalidTxnState)
	x.writeImplicitly(0, "aborted")
	delayed, repeated := *x, *x
	s.wantCode("abort", x.end(false), nil)
	s.wantCode("commit after the abort", repeated.end(true), kerr.InvalidTxnState)
	s.wantCode("repeated abort", repeated.end(false), nil)
	s.equal("epochs", []int16{x.epoch, repeated.epoch}, twice(delayed.epoch+1))

	x.writeImplicitly(0, "debit")
	s.wantCode("delayed abort", delayed.end(false), kerr.ProducerFenced)
	s.wantCode("delayed batch", delayed.send(1, "aborted"), kerr.InvalidProducerEpoch)
	s.wantCode("delayed offset", delayed.sendOffset(1, "", -1), kerr.InvalidProducerEpoch)
	x.writeImplicitly(1, "credit")
	s.wantCode("TxnOffsetCommit", x.sendOffset(2, "", -1), nil)
	s.wantCode("commit", x.end(true), nil)
	s.awaitCommitted(0, 4, "debit")
	s.awaitCommitted(1, 2, "credit")
	s.await("offset", 2, func() any { return x.groupOffset(true) })

	delayed = *x
	s.wantCode("abort before the first batch has arrived", x.end(false), nil)
	s.wantCode("that batch", s.settled(func() int16 { return delayed.send(0, "aborted") }), kerr.InvalidProducerEpoch)
}

func transactionBatches(s *scene) {
	s.create(1)
	x := s.epochTransactor("a", time.Minute)
	x.sequence[0] = 1
	s.wantCode("the second batch before the first", x.send(0, "second"), kerr.OutOfOrderSequenceNumber)
	x.sequence[0] = 0
	x.writeImplicitly(0, "first")

	plain := newBatch("outside")
	plain.ProducerID, plain.ProducerEpoch, plain.FirstSequence = x.producer, x.epoch, 1
	s.wantCode("a batch without the flag", x.conn.produce(produceRequest(s.name, 0, encode(plain))).ErrorCode, kerr.InvalidTxnState)
	x.writeImplicitly(0, "second")
	s.wantCode("commit", x.end(true), nil)
	s.awaitCommitted(0, 3, "first second")
}

func transactionTimeout(s *scene) {
	s.create(1)
	x := s.epochTransactor("a", time.Second)
	x.writeImplicitly(0, "late")
	s.awaitCommitted(0, 2, "")
	s.wantCode("batch", x.send(0, "later"), kerr.InvalidProducerEpoch)
	s.wantCode("commit", x.end(true), kerr.InvalidTxnState)
	s.wantCode("abort", x.end(false), nil)
	x.writeImplicitly(0, "next")
}

func offsetOrder(s *scene) {
	s.create(1)
	a, b := s.epochTransactor("a", time.Minute), s.epochTransactor("b", time.Minute)
	s.equal("errors", []int16{a.sendOffset(7, "", -1), b.sendOffset(9, "", -1), b.end(true)}, "[0 0 0]")
	s.await("offset", 9, func() any { return a.groupOffset(false) })
	s.wantCode("commit of the earlier offset", a.end(true), nil)
	s.await("offset after both", 9, func() any { return a.groupOffset(true) })
	s.wantCode("TxnOffsetCommit", a.sendOffset(10, "", -1), nil)
	s.commit(11)
	s.wantCode("commit", a.end(true), nil)
	s.await("offset after a plain commit", 11, func() any { return a.groupOffset(true) })
}

func deletedOffsets(s *scene) {
	s.create(1)
	x := s.epochTransactor("a", time.Minute)
	for _, remove := range []func() error{
		func() error { return must.Get(s.admin.DeleteGroups(s.ctx, s.name))(s).Error() },
		func() error {
			return must.Get(s.admin.DeleteOffsets(s.ctx, s.name, kadm.TopicsSet{s.name: {0: {}}}))(s)[s.name][0]
		},
	} {
		s.wantCode("TxnOffsetCommit", x.sendOffset(7, "", -1), nil)
		must.Succeed(s, remove())
		s.wantCode("commit", x.end(true), nil)
		s.await("offset", -1, func() any { return x.groupOffset(true) })
	}
}

// Kafka tears this transaction.
func TestDelayedRequestOfTransactionVersion1(t *testing.T) {
	t.Parallel()
	s := newScene(t, startFireMQ(t).Addr("kafka"), "ledger")
	s.create(2)
	x := s.transactor("a", timeout)
	x.write(0, "aborted")
	abandoned := x.conn
	x.connect()
	s.wantCode("repeated abort", x.end(false), nil)
	x.write(0, "debit")
	delayed := call[*kmsg.EndTxnResponse](abandoned, &kmsg.EndTxnRequest{TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch})
	s.wantCode("delayed abort", delayed.ErrorCode, kerr.CoordinatorNotAvailable)
	abandoned.wantClosed("after a delayed request")
	x.write(1, "credit")
	s.wantCode("commit", x.end(true), nil)
	s.awaitCommitted(0, 4, "debit")
	s.awaitCommitted(1, 2, "credit")
}

func TestLimitsAreSettings(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t, "--kafka-transaction-max-timeout=1h", "--kafka-producer-expiry=100ms", "--kafka-max-session-timeout=1h")
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(1)
	s.dial().joinAndSync(time.Hour)
	x := s.transactor("a", time.Hour)
	s.wantCode("a longer timeout", x.init(time.Hour+time.Second), kerr.InvalidTransactionTimeout)
	x.write(0, "open")
	s.produce(0, "idempotent")
	s.await("known producers", []int64{x.producer}, func() any {
		described := must.Get(s.admin.DescribeProducers(s.ctx, kadm.TopicsSet{s.name: {0: {}}}))(s)
		return slices.Collect(maps.Keys(described[s.name].Partitions[0].ActiveProducers))
	})
}

// Flink's sink takes a new transactional ID for each subtask and checkpoint.
func TestIdleTransactionalIDsKeepNoClientOut(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t, "--kafka-coordinator-memory=1MiB", "--fsync=false")
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(1)
	s.commit(0)
	earlier, sink := s.transactor("earlier", timeout), s.dial()
	for i := range 2500 {
		request := &kmsg.InitProducerIDRequest{TransactionalID: new(fmt.Sprint("sink-", i)), TransactionTimeoutMillis: 1000, ProducerID: -1, ProducerEpoch: -1}
		must.Succeed(t, kerr.ErrorForCode(call[*kmsg.InitProducerIDResponse](sink, request).ErrorCode))
	}
	n.AwaitLog(t, "forgetting the longest-idle transactional IDs")
	earlier.write(0, "a")
	s.transactor("later", timeout).write(0, "b")
	s.dial().joinAndSync(timeout)
}
