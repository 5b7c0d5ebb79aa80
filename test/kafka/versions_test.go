package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

// franz-go's first ApiVersions request to a broker is too new. If that left it with other versions than
// it has for the other brokers, it would mix both transaction versions and abort for ever.
func TestFirstConnectionNegotiatesTransactionVersion2(t *testing.T) {
	t.Parallel()
	client := must.Get(kgo.NewClient(kgo.SeedBrokers(startFireMQ(t).Addr("kafka"))))(t)
	defer client.Close()
	request := &kmsg.TxnOffsetCommitRequest{TransactionalID: "id", Group: "group"}
	response := must.Get(client.SeedBrokers()[0].Request(t.Context(), request))(t)
	if got := response.GetVersion(); got != 6 {
		t.Errorf("TxnOffsetCommit has version %d, want 6", got)
	}
}

// advertised returns the highest version of each API key, and the levels of the features.
func (c *rawConn) advertised() (list []string) {
	r := call[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1"})
	for _, api := range r.ApiKeys {
		list = append(list, fmt.Sprintf("%d:%d", api.ApiKey, api.MaxVersion))
	}
	for _, f := range r.FinalizedFeatures {
		list = append(list, fmt.Sprintf("%s:%d", f.Name, f.MaxVersionLevel))
	}
	return list
}

// versionsOf020 was recorded from that release.
const versionsOf020 = "[0:12 1:12 2:7 3:12 8:9 9:9 10:4 11:9 12:4 13:5 14:5 15:6 16:5 17:1 18:4 19:7 20:6 21:2 22:5 " +
	"24:3 25:4 26:5 27:1 28:5 29:3 30:3 31:3 32:4 33:2 35:4 36:2 37:3 38:3 39:2 40:2 41:3 42:2 43:2 " +
	"44:1 45:1 46:0 47:0 48:1 49:1 50:0 51:0 55:2 60:2 61:0 65:0 66:1 68:1 69:1 group.version:1 " +
	"transaction.version:2]"

// kadm 1.17 commits with the highest version but without a topic ID, and franz-go 1.21 keeps the ID
// of a deleted topic.
func TestCappedVersionsNeedNoTopicIDs(t *testing.T) {
	t.Parallel()
	s := newScene(t, startFireMQ(t, "--kafka-max-versions=0.2.0").Addr("kafka"), "capped")
	c := s.dial()
	s.equal("versions", c.advertised(), versionsOf020)
	c.uncapped = true
	for _, value := range []string{"first", "recreated"} {
		s.create(1)
		s.wantCode("produce", c.produce(produceRequest(s.name, 0, encode(newBatch(value)))).ErrorCode, nil)
		s.equal("fetched", fetchedValues(t, c.fetch(fetchRequest(s.name, 0, 0)), 0), value)
		c.commit("", -1, 0, "")
		s.equal("committed offsets", s.committed(s.name), "map[0:1]")
		must.Get(s.admin.DeleteTopic(s.ctx, s.name))(t)
	}
}

func TestFollowerCapsVersions(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "--kafka-max-versions=0.2.0")
	follower := c.Followers(t)[0]
	s := newScene(t, follower.Addr("kafka"), "capped")
	conn := s.dial()
	s.equal("versions from the leader", conn.advertised(), versionsOf020)
	c.Leader(t).Kill()
	s.equal("versions during a failover", conn.advertised(), versionsOf020)
}

// currentVersions compares with kmsg, which has the versions of Kafka 4.4.
func currentVersions(s *scene) {
	r := call[*kmsg.ApiVersionsResponse](s.dial(), &kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1"})
	for _, api := range r.ApiKeys {
		if key := kmsg.Key(api.ApiKey); key != kmsg.ApiVersions && key != kmsg.AddPartitionsToTxn { // see spec/kafka.md
			s.equal(key.Name()+" is outdated", api.MaxVersion < key.Request().MaxVersion(), false)
		}
	}
	levels := map[string]int16{}
	for _, f := range r.FinalizedFeatures {
		levels[f.Name] = f.MaxVersionLevel
	}
	s.equal("metadata.version", levels["metadata.version"], 33)
}

func localOffsets(s *scene) {
	s.create(1)
	s.produce(0, "a b c")
	must.Succeed(s, must.Get(s.admin.DeleteRecords(s.ctx, offsetOf(s.name, 0, 1)))(s).Error())
	c := s.dial()
	list := func(version int16, timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
		c.versions[kmsg.ListOffsets.Int16()] = version
		topic := kmsg.ListOffsetsRequestTopic{Topic: s.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: timestamp}}}
		return call[*kmsg.ListOffsetsResponse](c, &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{topic}}).Topics[0].Partitions[0]
	}
	for name, test := range map[string]struct {
		version         int16
		timestamp, want int64
	}{"earliest-local": {8, -4, 1}, "latest-tiered": {9, -5, -1}, "earliest-pending-upload": {11, -6, -1}} {
		found := list(test.version, test.timestamp)
		s.equal(name, []any{found.ErrorCode, found.Offset}, []any{0, test.want})
		s.wantCode(name+" in an earlier version", list(test.version-1, test.timestamp).ErrorCode, kerr.UnsupportedVersion)
	}
	s.wantCode("an unknown timestamp", list(11, -7).ErrorCode, kerr.UnsupportedVersion)
}

func transactionPatterns(s *scene) {
	s.transactor("a", timeout)
	c := s.transactor("ab", timeout).conn
	list := func(pattern string) *kmsg.ListTransactionsResponse {
		return call[*kmsg.ListTransactionsResponse](c, &kmsg.ListTransactionsRequest{DurationFilterMillis: -1, TransactionalIDPattern: new(s.name + pattern)})
	}
	for pattern, want := range map[string]int{"": 0, ".a": 1, ".(a|ab)": 2, ".*?": 2} {
		s.equal("matches of "+pattern, len(list(pattern).TransactionStates), want)
	}
	s.wantCode("invalid pattern", list("(").ErrorCode, kerr.InvalidRegularExpression)
}
