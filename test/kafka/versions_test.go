package kafka

import (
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
