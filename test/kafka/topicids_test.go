package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

// idClient names partition 0 of one incarnation of the scene's topic by its ID.
type idClient struct {
	*rawConn
	id [16]byte
}

func (s *scene) dialByID() idClient {
	described, _ := s.brokers()
	c := idClient{s.dial(), described.Topics[0].TopicID}
	c.uncapped = true
	return c
}

func (c idClient) write(words string) int16 {
	request := produceRequest("", 0, encode(newBatch(words)))
	request.Topics[0].TopicID = c.id
	t := call[*kmsg.ProduceResponse](c.rawConn, request).Topics[0]
	c.s.equal("ID in Produce", t.TopicID, c.id)
	return t.Partitions[0].ErrorCode
}

func (c idClient) fetchRequest() *kmsg.FetchRequest {
	request := fetchRequest("", 0, 0)
	request.Topics[0].TopicID = c.id
	return request
}

func (c idClient) commitOffset(offset int64) int16 {
	topic := kmsg.OffsetCommitRequestTopic{TopicID: c.id, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}
	request := &kmsg.OffsetCommitRequest{Group: c.s.name, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic}}
	t := call[*kmsg.OffsetCommitResponse](c.rawConn, request).Topics[0]
	c.s.equal("ID in OffsetCommit", t.TopicID, c.id)
	return t.Partitions[0].ErrorCode
}

func (c idClient) commitInTransaction(x *transactor, member string, epoch int32) int16 {
	topic := kmsg.TxnOffsetCommitRequestTopic{TopicID: c.id, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 2}}}
	return x.settled(func() int16 {
		t := call[*kmsg.TxnOffsetCommitResponse](c.rawConn, &kmsg.TxnOffsetCommitRequest{
			TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch,
			Group: x.name, MemberID: member, Generation: epoch, Topics: []kmsg.TxnOffsetCommitRequestTopic{topic},
		}).Topics[0]
		x.equal("ID in TxnOffsetCommit", t.TopicID, c.id)
		return t.Partitions[0].ErrorCode
	})
}

// offset asks for all offsets of the group, unless named is set.
func (c idClient) offset(named bool) kmsg.OffsetFetchResponseGroupTopicPartition {
	group := kmsg.OffsetFetchRequestGroup{Group: c.s.name, MemberEpoch: -1}
	if named {
		group.Topics = []kmsg.OffsetFetchRequestGroupTopic{{TopicID: c.id, Partitions: []int32{0}}}
	}
	t := call[*kmsg.OffsetFetchResponse](c.rawConn, &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{group}}).Groups[0].Topics[0]
	c.s.equal("ID in OffsetFetch", t.TopicID, c.id)
	return t.Partitions[0]
}

// wantRefused sends every request that can have an ID.
func (c idClient) wantRefused(x *transactor, want error) {
	c.s.Helper()
	described := call[*kmsg.MetadataResponse](c.rawConn, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{TopicID: c.id}}}).Topics[0]
	deletion := &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: c.id}}, TimeoutMillis: int32(timeout.Milliseconds())}
	deleted := call[*kmsg.DeleteTopicsResponse](c.rawConn, deletion).Topics[0]
	c.s.equal("names", []*string{described.Topic, deleted.Topic}, "[<nil> <nil>]")
	for request, code := range map[string]int16{
		"Metadata": described.ErrorCode, "DeleteTopics": deleted.ErrorCode,
		"Produce": c.write("refused"), "Fetch": c.fetch(c.fetchRequest()).ErrorCode,
		"OffsetCommit": c.commitOffset(9), "OffsetFetch": c.offset(true).ErrorCode,
		"TxnOffsetCommit": c.commitInTransaction(x, "", -1),
	} {
		c.s.wantCode(request, code, want)
	}
}

func (s *scene) recreate() {
	must.Get(s.admin.DeleteTopic(s.ctx, s.name))(s)
	s.create(2)
}

func topicIDs(s *scene) {
	s.create(1)
	c := s.dialByID()
	x := s.epochTransactor("a", timeout)
	s.wantCode("Produce", c.write("a b"), nil)
	s.equal("values", fetchedValues(s, c.fetch(c.fetchRequest()), 0), "a b")
	s.wantCode("member of a missing group", c.commitInTransaction(x, "m", 1), kerr.GroupIDNotFound)
	s.wantCode("OffsetCommit", c.commitOffset(1), nil)
	s.equal("offsets", []int64{c.offset(true).Offset, c.offset(false).Offset}, "[1 1]")

	m := s.member("m", nil)
	m.awaitPartitions(1)
	s.wantCode("another epoch", c.commitInTransaction(x, "m", m.MemberEpoch+1), kerr.StaleMemberEpoch)
	s.wantCode("TxnOffsetCommit", c.commitInTransaction(x, "m", m.MemberEpoch), nil)
	s.wantCode("commit", x.end(true), nil)
	s.await("offset", 2, func() any { return c.offset(true).Offset })

	must.Get(s.admin.UpdatePartitions(s.ctx, 3, s.name))(s)
	s.awaitEnds(2, 0, 0)
	s.wantCode("Produce with more partitions", c.write("c"), nil)

	s.recreate()
	c.wantRefused(x, kerr.UnknownTopicID)
	s.wantCode("Produce with the new ID", s.dialByID().write("new"), nil)
	s.awaitEnds(1, 0)
}

func topicIDsInSessions(s *scene) {
	s.create(1)
	c := s.dialByID()
	request := c.fetchRequest()
	request.SessionEpoch = 0
	next := func() *kmsg.FetchResponse {
		r := call[*kmsg.FetchResponse](c.rawConn, request)
		request = &kmsg.FetchRequest{ReplicaID: -1, ReplicaState: request.ReplicaState, MaxBytes: 1 << 20, SessionID: r.SessionID, SessionEpoch: request.SessionEpoch + 1}
		return r
	}
	next()
	s.wantCode("Produce", c.write("old"), nil)
	s.equal("values", fetchedValues(s, next().Topics[0].Partitions[0], 0), "old")

	s.recreate()
	current := s.dialByID()
	s.wantCode("Produce", current.write("new"), nil)
	stale := next().Topics[0].Partitions[0]
	// Kafka's sessions remember the name, and therefore have the second code.
	refused := stale.ErrorCode == kerr.UnknownTopicID.Code || stale.ErrorCode == kerr.InconsistentTopicID.Code
	s.equal("refused, and bytes for the old ID", []any{refused, len(stale.RecordBatches)}, "[true 0]")

	request.Topics = current.fetchRequest().Topics
	request.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{TopicID: c.id, Partitions: []int32{0}}}
	topics := next().Topics
	s.equal("topics, ID and values", []any{len(topics), topics[0].TopicID, fetchedValues(s, topics[0].Partitions[0], 0)}, []any{1, current.id, "new"})

	c.uncapped = false
	s.wantCode("names in a session with IDs", next().ErrorCode, kerr.FetchSessionTopicIDError)
}

func TestTopicIDsNeedThePermissionsOfTheName(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "payroll")
	s.create(2)
	c := s.dialByID()
	s.wantCode("Produce", c.write("a"), nil)
	n.API.Call(t, "PUT", "/api/permissions/%2F/guest", `{"configure": "group", "write": "group", "read": "group"}`)
	c.s = s.named("group")
	c.wantRefused(c.s.epochTransactor("a", timeout), kerr.TopicAuthorizationFailed)
}
