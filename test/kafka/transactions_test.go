package kafka

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var readCommitted = kgo.FetchIsolationLevel(kgo.ReadCommitted())

// transactor is a transactional producer that sends each request itself. Its versions are those in
// which a client adds its partitions.
type transactor struct {
	*scene
	conn     *rawConn
	id       string
	producer int64
	epoch    int16
	sequence map[int32]int32
}

// settled repeats a request while Kafka's coordinator is loading or completing a transaction.
func (s *scene) settled(request func() int16) (code int16) {
	s.Helper()
	s.await("a final result", true, func() any {
		code = request()
		err := kerr.ErrorForCode(code)
		return err != kerr.ConcurrentTransactions && err != kerr.NotCoordinator &&
			err != kerr.CoordinatorLoadInProgress && err != kerr.CoordinatorNotAvailable
	})
	return code
}

func (s *scene) transactor(id string, timeout time.Duration) *transactor {
	x := &transactor{scene: s, id: s.name + "." + id, producer: -1, epoch: -1}
	x.connect()
	s.settled(func() int16 { // Kafka creates its coordinator's topic at this request
		return call[*kmsg.FindCoordinatorResponse](x.conn, &kmsg.FindCoordinatorRequest{CoordinatorKey: x.id, CoordinatorType: 1}).ErrorCode
	})
	s.wantCode("InitProducerId", x.init(timeout), nil)
	return x
}

func (x *transactor) connect() {
	x.conn = x.dial()
	for key, version := range map[kmsg.Key]int16{
		kmsg.Produce: 11, kmsg.InitProducerID: 4, kmsg.AddPartitionsToTxn: 3, kmsg.EndTxn: 4, kmsg.TxnOffsetCommit: 4, kmsg.OffsetFetch: 7,
	} {
		x.conn.versions[key.Int16()] = version
	}
}

func (x *transactor) init(timeout time.Duration) int16 {
	return x.settled(func() int16 {
		r := call[*kmsg.InitProducerIDResponse](x.conn, &kmsg.InitProducerIDRequest{
			TransactionalID: &x.id, TransactionTimeoutMillis: int32(timeout.Milliseconds()), ProducerID: x.producer, ProducerEpoch: x.epoch,
		})
		if r.ErrorCode == 0 {
			x.producer, x.epoch, x.sequence = r.ProducerID, r.ProducerEpoch, map[int32]int32{}
		}
		return r.ErrorCode
	})
}

// add returns the error code of the first partition.
func (x *transactor) add(partitions ...int32) int16 {
	return x.settled(func() int16 {
		for _, p := range call[*kmsg.AddPartitionsToTxnResponse](x.conn, &kmsg.AddPartitionsToTxnRequest{
			TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: x.name, Partitions: partitions}},
		}).Topics[0].Partitions {
			if p.Partition == partitions[0] {
				return p.ErrorCode
			}
		}
		return kerr.UnknownServerError.Code
	})
}

func (x *transactor) send(partition int32, words string) int16 {
	const transactional = 1 << 4
	b := newBatch(words)
	b.Attributes, b.ProducerID, b.ProducerEpoch, b.FirstSequence = transactional, x.producer, x.epoch, x.sequence[partition]
	request := produceRequest(x.name, partition, encode(b))
	request.TransactionID = &x.id
	code := x.conn.produce(request).ErrorCode
	if code == 0 {
		x.sequence[partition] += b.NumRecords
	}
	return code
}

// write adds a partition and sends a batch to it.
func (x *transactor) write(partition int32, words string) {
	x.Helper()
	x.wantCode("AddPartitionsToTxn", x.add(partition), nil)
	x.wantCode("Produce", x.send(partition, words), nil)
}

func (x *transactor) end(commit bool) int16 {
	return x.settled(func() int16 {
		request := &kmsg.EndTxnRequest{TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch, Commit: commit}
		r := call[*kmsg.EndTxnResponse](x.conn, request)
		if r.ErrorCode == 0 && r.Version >= 5 {
			x.producer, x.epoch, x.sequence = r.ProducerID, r.ProducerEpoch, map[int32]int32{}
		}
		return r.ErrorCode
	})
}

func (x *transactor) addGroup() int16 {
	return x.settled(func() int16 {
		request := &kmsg.AddOffsetsToTxnRequest{TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch, Group: x.name}
		return call[*kmsg.AddOffsetsToTxnResponse](x.conn, request).ErrorCode
	})
}

// sendOffset commits an offset of partition 0, as a member unless that is "".
func (x *transactor) sendOffset(offset int64, member string, generation int32) int16 {
	return x.settled(func() int16 {
		return call[*kmsg.TxnOffsetCommitResponse](x.conn, &kmsg.TxnOffsetCommitRequest{
			TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch, Group: x.name, MemberID: member, Generation: generation,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: x.name, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}}},
		}).Topics[0].Partitions[0].ErrorCode
	})
}

// groupOffset returns the group's offset of partition 0, or the error.
func (x *transactor) groupOffset(stable bool) any {
	p := call[*kmsg.OffsetFetchResponse](x.conn, &kmsg.OffsetFetchRequest{
		Group: x.name, RequireStable: stable, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: x.name, Partitions: []int32{0}}},
	}).Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		return kerr.ErrorForCode(p.ErrorCode)
	}
	return p.Offset
}

// awaitCommitted waits until a committed reader of a partition gets exactly these words, and the
// partition has this last stable offset.
func (s *scene) awaitCommitted(partition int32, stable int64, words string) {
	s.Helper()
	c := s.dial()
	defer c.Close()
	s.await("last stable offset and committed values", []any{stable, words}, func() any {
		request := fetchRequest(s.name, partition, 0)
		request.IsolationLevel = 1
		p := c.fetch(request)
		parsed, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{IsolationLevel: kgo.ReadCommitted()}, &p, kgo.DefaultDecompressor(), nil)
		return []any{p.LastStableOffset, values(parsed.Records)}
	})
}

func transactions(s *scene) {
	s.create(2)
	a, b := s.transactor("a", time.Minute), s.transactor("b", time.Minute)
	s.produce(0, "before")
	a.write(0, "a1 a2")
	a.write(1, "a3")
	b.write(0, "b1")
	s.produce(0, "between")
	s.awaitCommitted(0, 1, "before")
	s.equal("uncommitted values", values(s.read(0, 0, 5)), "before a1 a2 b1 between")
	s.equal("latest committed offset", must.Get(s.admin.ListCommittedOffsets(s.ctx, s.name))(s)[s.name][0].Offset, 1)

	waiting := s.client(readCommitted, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{s.name: {0: kgo.NewOffset().At(0)}}))
	s.equal("first value", values(s.poll(waiting, 1)), "before")
	s.wantCode("abort", a.end(false), nil)
	s.awaitCommitted(0, 3, "before")
	s.awaitCommitted(1, 2, "")
	s.wantCode("commit", b.end(true), nil)
	s.equal("values of a waiting consumer", values(s.poll(waiting, 2)), "b1 between")
	a.write(0, "a4")
	s.wantCode("commit", a.end(true), nil)
	s.awaitCommitted(0, 9, "before b1 between a4")
	s.equal("values from within the aborted batch", values(s.read(0, 2, 3, readCommitted)), "b1 between a4")

	s.wantCode("repeated commit", a.end(true), nil)
	s.wantCode("abort after a commit", a.end(false), kerr.InvalidTxnState)
	s.wantCode("batch outside a transaction", a.send(0, "late"), kerr.TransactionAbortable)
	a.conn.versions[kmsg.Produce.Int16()] = 10
	s.wantCode("the same in an earlier version", a.send(0, "late"), kerr.InvalidTxnState)
	s.wantCode("existing partition beside a missing one", a.add(0, 2), kerr.OperationNotAttempted)
	s.wantCode("missing partition", a.add(2), kerr.UnknownTopicOrPartition)
	s.awaitEnds(9, 2)
}

func transactionFencing(s *scene) {
	s.create(1)
	old := s.transactor("a", time.Minute)
	s.wantCode("commit without a transaction", old.end(true), kerr.InvalidTxnState)
	old.write(0, "old")
	x := s.transactor("a", time.Minute)
	s.equal("producer ID", x.producer, old.producer)
	s.wantCode("fenced Produce", old.send(0, "late"), kerr.InvalidProducerEpoch)
	s.wantCode("fenced AddPartitionsToTxn", old.add(0), kerr.ProducerFenced)
	s.wantCode("fenced EndTxn", old.end(true), kerr.ProducerFenced)
	s.wantCode("fenced InitProducerId", old.init(time.Minute), kerr.ProducerFenced)

	repeated := *x
	s.wantCode("new epoch", x.init(time.Minute), nil)
	s.wantCode("repeated request for a new epoch", repeated.init(time.Minute), nil)
	s.equal("epoch of the repeated request", repeated.epoch, x.epoch)
	s.wantCode("long timeout", x.init(time.Hour), kerr.InvalidTransactionTimeout)
	x.write(0, "new")
	s.wantCode("commit", x.end(true), nil)
	s.awaitCommitted(0, 4, "new")

	repeated.producer++
	s.wantCode("another producer ID", repeated.add(0), kerr.InvalidProducerIDMapping)
	slow := s.transactor("slow", 2*time.Second)
	s.wantCode("AddPartitionsToTxn", slow.add(0), nil)
	s.awaitCommitted(0, 5, "new") // the marker
	s.wantCode("commit after the timeout", slow.end(true), kerr.ProducerFenced)
}

func transactionOffsets(s *scene) {
	s.create(1)
	s.commit(1)
	x := s.transactor("a", time.Minute)
	s.wantCode("offset without its group", x.sendOffset(2, "", -1), kerr.TransactionAbortable)
	for _, step := range []struct {
		commit bool
		want   int
	}{{false, 1}, {true, 2}} {
		s.wantCode("AddOffsetsToTxn", x.addGroup(), nil)
		s.wantCode("offset of an unknown member", x.sendOffset(3, "stranger", 1), kerr.UnknownMemberID)
		s.wantCode("TxnOffsetCommit", x.sendOffset(2, "", -1), nil)
		s.equal("offset during the transaction", x.groupOffset(false), 1)
		s.equal("stable offset during the transaction", x.groupOffset(true), kerr.UnstableOffsetCommit)
		s.wantCode("EndTxn", x.end(step.commit), nil)
		s.await("stable offset", step.want, func() any { return x.groupOffset(true) })
	}
}

func transactionTools(s *scene) {
	s.create(2)
	x := s.transactor("a", time.Minute)
	x.write(1, "a b")
	listed := must.Get(s.admin.ListTransactions(s.ctx, []int64{x.producer}, []string{"Ongoing"}))(s)
	s.equal("open transactions", listed.TransactionalIDs(), []string{x.id})
	described := must.Get(s.admin.DescribeTransactions(s.ctx, x.id, "missing"))(s)
	d := described[x.id]
	s.equal("description", []any{d.State, d.TimeoutMillis, d.ProducerEpoch, d.Topics.Sorted()[0].Partitions}, []any{"Ongoing", 60000, x.epoch, []int{1}})
	s.wantError("missing ID", described["missing"].Err, kerr.TransactionalIDNotFound)
	producers := must.Get(s.admin.DescribeProducers(s.ctx, kadm.TopicsSet{s.name: {1: {}}}))(s)
	p := producers[s.name].Partitions[1].ActiveProducers[x.producer]
	s.equal("last sequence and first offset", []any{p.LastSequence, p.CurrentTxnStartOffset}, "[1 0]")

	aborted := must.Get(s.admin.WriteTxnMarkers(s.ctx, kadm.TxnMarkers{
		ProducerID: x.producer, ProducerEpoch: x.epoch, CoordinatorEpoch: p.CoordinatorEpoch + 1, Topics: kadm.TopicsSet{s.name: {1: {}}},
	}))(s)
	must.Succeed(s, aborted[x.producer].Topics[s.name].Partitions[1].Err)
	s.awaitCommitted(1, 3, "")
}

// transactionalClient uses the oldest and the newest versions that Kafka 4 accepts.
func transactionalClient(s *scene) {
	s.create(1)
	for _, versions := range []*kversion.Versions{kversion.V2_1_0(), kversion.Stable()} {
		c := s.client(kgo.TransactionalID(s.name), kgo.MaxVersions(versions))
		for _, word := range []string{"aborted", "committed"} {
			must.Succeed(s, c.BeginTransaction())
			must.Succeed(s, c.ProduceSync(s.ctx, kgo.StringRecord(word)).FirstErr())
			must.Succeed(s, c.EndTransaction(s.ctx, word == "committed"))
		}
	}
	s.equal("values", values(s.read(0, 0, 2, readCommitted)), "committed committed")
}

func deleteRecords(s *scene) {
	s.create(1)
	s.produce(0, "a b c")
	s.produce(0, "d")
	trim := func(offset int64) kadm.DeleteRecordsResponse {
		return must.Get(s.admin.DeleteRecords(s.ctx, offsetOf(s.name, 0, offset)))(s)[s.name][0]
	}
	s.equal("low watermark", trim(2).LowWatermark, 2)
	s.equal("low watermark after a lower offset", trim(1).LowWatermark, 2)
	s.wantError("beyond the end", trim(5).Err, kerr.OffsetOutOfRange)
	s.wantCode("fetch of a deleted offset", s.dial().fetch(fetchRequest(s.name, 0, 1)).ErrorCode, kerr.OffsetOutOfRange)
	s.equal("first offset by time", must.Get(s.admin.ListOffsetsAfterMilli(s.ctx, 1, s.name))(s)[s.name][0].Offset, 2)
	s.equal("values", values(s.poll(s.client(kgo.ConsumeTopics(s.name)), 2)), "c d")
	s.equal("low watermark at the end", trim(-1).LowWatermark, 4)
	s.equal("start offset", must.Get(s.admin.ListStartOffsets(s.ctx, s.name))(s)[s.name][0].Offset, 4)
	s.produce(0, "e")
	s.equal("values", values(s.read(0, 4, 1)), "e")

	s = s.named("compacted")
	s.create(1, "cleanup.policy=compact")
	s.wantError("compacted topic", trim(0).Err, kerr.PolicyViolation)
}

// Consumers of other protocols get neither deleted records nor those of open or aborted transactions.
func TestOtherProtocolsReadCommitted(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t, "--stream", brokertest.AnyPort)
	run := func(connect func(*scene) peer) func(*scene) {
		return func(s *scene) {
			s.create(1)
			s.produce(0, "deleted first")
			must.Get(s.admin.DeleteRecords(s.ctx, offsetOf(s.name, 0, 1)))(s)
			a, b := s.transactor("a", time.Minute), s.transactor("b", time.Minute)
			a.write(0, "aborted")
			b.write(0, "committed")
			s.produce(0, "plain")
			events := make(chan event, 10)
			connect(s).subscribe(events)
			s.equal("message", receive(s, "a message", events).body, "first")
			s.wantCode("commit", b.end(true), nil)
			a.write(0, "aborted")
			s.wantCode("abort", a.end(false), nil)
			s.produce(0, "last")
			for _, want := range []string{"committed", "plain", "last"} {
				s.equal("message", receive(s, "a message", events).body, want)
			}
		}
	}
	scenarios{
		"amqp091": run(func(s *scene) peer { return amqp091Peer(s, n.AMQPURL) }),
		"amqp10":  run(func(s *scene) peer { return amqp10Peer(s, n.AMQPURL) }),
		"stream":  run(func(s *scene) peer { return streamPeer(s, n.Addr("stream"), 1, stream.Compression{}.None()) }),
	}.run(t, n.Addr("kafka"))
}

// continueAcross checks that open and aborted transactions outlive a broker process.
func continueAcross(s *scene, restart func()) {
	s.create(2)
	x := s.transactor("a", timeout)
	x.write(0, "aborted")
	s.wantCode("abort", x.end(false), nil)
	x.write(0, "a")
	s.wantCode("AddPartitionsToTxn", x.add(1), nil)
	s.wantCode("AddOffsetsToTxn", x.addGroup(), nil)
	s.wantCode("TxnOffsetCommit", x.sendOffset(7, "", -1), nil)
	restart()
	x.connect()
	s.awaitCommitted(0, 2, "")
	s.equal("stable offset", x.groupOffset(true), kerr.UnstableOffsetCommit)
	s.wantCode("Produce", x.send(1, "b"), nil)
	s.wantCode("commit", x.end(true), nil)
	s.awaitCommitted(0, 4, "a")
	s.awaitCommitted(1, 2, "b")
	s.equal("stable offset", x.groupOffset(true), 7)
}

func TestTransactionAcrossRestart(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	continueAcross(newScene(t, n.Addr("kafka"), "kill"), func() { n.Crash(t) })
	continueAcross(newScene(t, n.Addr("kafka"), "stop"), func() {
		n.Stop(t)
		n.Start(t)
	})
}

func TestTransactionAcrossFailover(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.Leader(t)
	s := newScene(t, leader.Addr("kafka"), "events")
	continueAcross(s, func() {
		leader.Kill()
		s.addr = c.Without(leader).Leader(t).Addr("kafka")
	})
}

// A large transaction is stored outside the event loop, and still as one record.
func TestLargeTransaction(t *testing.T) {
	t.Parallel()
	const partitions = 1000
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(partitions)
	x := s.transactor("a", timeout)
	var all []int32
	offsets := kmsg.TxnOffsetCommitRequestTopic{Topic: s.name}
	for i := range int32(partitions) {
		all = append(all, i)
		offsets.Partitions = append(offsets.Partitions, kmsg.TxnOffsetCommitRequestTopicPartition{Partition: i, Offset: 1})
	}
	s.wantCode("AddPartitionsToTxn", x.add(all...), nil)
	s.wantCode("AddOffsetsToTxn", x.addGroup(), nil)
	call[*kmsg.TxnOffsetCommitResponse](x.conn, &kmsg.TxnOffsetCommitRequest{
		TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch, Group: s.name, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{offsets},
	})
	s.wantCode("commit", x.end(true), nil)
	n.Kill()
	n.Start(t)
	s = newScene(t, n.Addr("kafka"), s.name)
	s.awaitEnds(slices.Repeat([]int64{1}, partitions)...)
	s.equal("committed offsets", len(s.committed(s.name)), partitions)
}

func TestTransactionPermissions(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(1)
	s.produce(0, "a")
	x := s.transactor("a", timeout)
	x.write(0, "b")
	grant := func(write, read string) {
		n.API.Call(t, "PUT", "/api/permissions/%2F/guest", map[string]string{"configure": "^$", "write": write, "read": read})
	}
	grant("^events$", "^events$")
	for name, code := range map[string]int16{
		"Produce": x.send(0, "c"), "AddPartitionsToTxn": x.add(0), "AddOffsetsToTxn": x.addGroup(),
		"TxnOffsetCommit": x.sendOffset(1, "", -1), "EndTxn": x.end(false), "InitProducerId": x.init(timeout),
		"WriteTxnMarkers": call[*kmsg.WriteTxnMarkersResponse](x.conn, &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID: x.producer, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: s.name, Partitions: []int32{0}}},
		}}}).Markers[0].Topics[0].Partitions[0].ErrorCode,
	} {
		s.wantCode(name+" without the ID", code, kerr.TransactionalIDAuthorizationFailed)
	}
	s.equal("listed IDs", len(must.Get(s.admin.ListTransactions(s.ctx, nil, nil))(s)), 0)
	trimmed := call[*kmsg.DeleteRecordsResponse](x.conn, &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: s.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}},
	}}})
	s.wantCode("DeleteRecords without configure", trimmed.Topics[0].Partitions[0].ErrorCode, kerr.TopicAuthorizationFailed)

	grant(`^events\.a$`, "^$")
	s.wantCode("AddPartitionsToTxn without the topic", x.add(0), kerr.TopicAuthorizationFailed)
	s.wantCode("Produce without the topic", x.send(0, "c"), kerr.TopicAuthorizationFailed)
	s.wantCode("Metadata without the topic", call[*kmsg.MetadataResponse](x.conn, &kmsg.MetadataRequest{
		Topics: []kmsg.MetadataRequestTopic{{Topic: &s.name}},
	}).Topics[0].ErrorCode, kerr.TopicAuthorizationFailed)
	s.await("the log names every sufficient permission", true, func() any {
		return strings.Contains(n.Output(), "read or write or configure access to topic 'events'")
	})
	s.wantCode("AddOffsetsToTxn without the group", x.addGroup(), kerr.GroupAuthorizationFailed)
	s.wantCode("TxnOffsetCommit without the group", x.sendOffset(1, "", -1), kerr.GroupAuthorizationFailed)
	s.wantCode("commit", x.end(true), nil)
}
