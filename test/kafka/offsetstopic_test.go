package kafka

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

const consumerOffsets = "__consumer_offsets"

// groupOf decodes the start of a key, which is the same in all record types.
func groupOf(r *kgo.Record) string { return string(r.Key[4:][:binary.BigEndian.Uint16(r.Key[2:])]) }

func (s *scene) describeOffsetsRecord(r *kgo.Record) string {
	const offsetType, groupType = 1, 2
	switch r.Key[1] {
	case offsetType:
		var key kmsg.OffsetCommitKey
		var value kmsg.OffsetCommitValue
		must.Succeed(s, key.ReadFrom(r.Key))
		if r.Value == nil {
			return "no offset"
		}
		must.Succeed(s, value.ReadFrom(r.Value))
		s.equal("the commit is recent", time.Since(time.UnixMilli(value.CommitTimestamp)).Abs() < time.Hour, true)
		return fmt.Sprint(key.Topic, "=", value.Offset)
	case groupType:
		var value kmsg.GroupMetadataValue
		if r.Value == nil {
			return "no group"
		}
		must.Succeed(s, value.ReadFrom(r.Value))
		text := value.ProtocolType
		for _, m := range value.Members {
			var assignment kmsg.ConsumerMemberAssignment
			must.Succeed(s, assignment.ReadFrom(m.Assignment))
			text += fmt.Sprint(" ", m.ClientID, m.ClientHost, assignment.Topics[0].Partitions)
		}
		return text
	}
	return fmt.Sprint("record of type ", r.Key[1])
}

func offsetsTopic(s *scene) {
	s.create(1)
	s.commit(1)
	monitor := s.client(kgo.ConsumeTopics(consumerOffsets), readCommitted)
	expect := func(want ...string) {
		s.Helper()
		var got []string
		for len(got) < len(want) {
			for _, r := range s.poll(monitor, 1) {
				if groupOf(r) == s.name {
					got = append(got, strings.TrimPrefix(s.describeOffsetsRecord(r), s.name))
				}
			}
		}
		s.equal("records of the group", got, want)
	}
	expect("=1")
	x := s.transactor("a", time.Minute)
	for _, offset := range []int64{2, 3} {
		s.wantCode("AddOffsetsToTxn", x.addGroup(), nil)
		s.wantCode("TxnOffsetCommit", x.sendOffset(offset, "", -1), nil)
		s.wantCode("EndTxn", x.end(offset == 3), nil)
	}
	expect("=3")
	member := s.client(kgo.ConsumerGroup(s.name), kgo.ConsumeTopics(s.name), kgo.ClientID("owner"), kgo.DisableAutoCommit())
	expect("consumer owner/127.0.0.1[0]")
	member.Close()
	expect("consumer")
	must.Get(s.admin.DeleteGroup(s.ctx, s.name))(s)
	expect("no offset", "no group")
}

func offsetsTopicAdmin(s *scene) {
	group := s.name
	m := s.member("a", nil)
	m.SubscribedTopicNames = []string{consumerOffsets}
	s.name = consumerOffsets
	must.Succeed(s, s.admin.CommitAllOffsets(s.ctx, group, offsetOf(s.name, 0, 7)))
	s.equal("offsets in the topic", s.committed(group), "map[0:7]")
	must.Succeed(s, must.Get(s.admin.ListEndOffsets(s.ctx, s.name))(s).Error())
	listed := must.Get(kadm.NewClient(s.client()).ListTopicsWithInternal(s.ctx))(s)[s.name]
	s.equal("internal", listed.IsInternal, true)
	m.awaitPartitions(len(listed.Partitions))
	configs := must.Get(s.admin.DescribeTopicConfigs(s.ctx, s.name))(s)[0].Configs
	s.equal("compacted", slices.ContainsFunc(configs, func(c kadm.Config) bool { return c.MaybeValue() == "compact" }), true)

	c := s.dial()
	s.wantCode("Produce", c.produce(produceRequest(s.name, 0, encode(newBatch("a")))).ErrorCode, kerr.InvalidTopicException)
	s.wantCode("Fetch beyond the end", c.fetch(fetchRequest(s.name, 0, 1<<62)).ErrorCode, kerr.OffsetOutOfRange)
	s.wantCode("Fetch of a missing partition", c.fetch(fetchRequest(s.name, 99, 0)).ErrorCode, kerr.UnknownTopicOrPartition)
	_, err := s.admin.CreateTopic(s.ctx, 1, -1, nil, s.name)
	s.wantError("CreateTopics", err, kerr.TopicAlreadyExists)
}

func TestOffsetsTopicAccess(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), consumerOffsets)
	for _, topic := range []string{"orders", "salaries"} {
		newScene(t, s.addr, topic).create(1)
		for _, group := range []string{"billing", "payroll"} {
			must.Succeed(s, s.admin.CommitAllOffsets(s.ctx, group, offsetOf(topic, 0, 1)))
		}
	}
	s.equal("topics before the first read", len(call[*kmsg.MetadataResponse](s.dial(), &kmsg.MetadataRequest{}).Topics), 2)
	addUser(t, n, "monitor", patterns("", "", "^(__consumer_offsets|orders|billing)$"))
	c := s.dial().login("monitor")
	visible := func() (records []string) {
		fetched := c.fetch(fetchRequest(s.name, 0, 0))
		parsed, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &fetched, kgo.DefaultDecompressor(), nil)
		for _, r := range parsed.Records {
			records = append(records, groupOf(r), s.describeOffsetsRecord(r))
		}
		s.equal("position after the hidden records", next, fetched.HighWatermark)
		return records
	}
	s.equal("visible with permissions", visible(), "[billing orders=1]")
	for _, acl := range []string{"allow read topic " + s.name, "deny describe group billing", "deny all topic orders"} {
		s.wantCtl(n, "add-kafka-acl monitor "+acl, "added")
	}
	s.equal("visible with ACLs", visible(), "[payroll salaries=1]")
	s.dial().deleteACLs()
	n.API.Call(t, "PUT", "/api/permissions/%2F/monitor", patterns(".*", ".*", "^(orders|billing)$"))
	s.wantCode("Fetch without the permission", c.fetch(fetchRequest(s.name, 0, 0)).ErrorCode, kerr.TopicAuthorizationFailed)

	addUser(t, n, "admin", allPermissions)
	s.equal("error codes", s.refusals("admin", 0), "map[alter:17 commit:0 committed:0 fetch:0 offsets:0 produce:17 trim:17]")
	_, err := s.admin.DeleteTopic(s.ctx, s.name)
	s.wantError("DeleteTopics", err, kerr.InvalidTopicException)

	n.API.Call(t, "PUT", "/api/queues/%2F/"+s.name, `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
	s.produce(0, "a")
	s.equal("records of a stream with the name", values(s.read(0, 0, 1)), "a")
}

// KMinion is ready when it has read the record before the end offset.
func TestEmptyOffsetsTopicEndsAtZero(t *testing.T) {
	t.Parallel()
	s := newScene(t, startFireMQ(t).Addr("kafka"), "orders")
	end := func() int64 {
		return must.Get(s.admin.ListEndOffsets(s.ctx, consumerOffsets))(s)[consumerOffsets][0].Offset
	}
	s.equal("end", end(), 0)
	s.equal("start", must.Get(s.admin.ListStartOffsets(s.ctx, consumerOffsets))(s)[consumerOffsets][0].Offset, 0)
	monitor := s.client(kgo.ConsumeTopics(consumerOffsets), kgo.ConsumeResetOffset(kgo.NewOffset().At(0)))
	s.create(1)
	s.commit(1)
	s.equal("offset of the first commit", s.poll(monitor, 1)[0].Offset, end()-1)
}
