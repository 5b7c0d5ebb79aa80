package mgmt_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func TestKafkaTransactions(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	k := c.dialKafka()
	producer := kafkatest.Call[*kmsg.InitProducerIDResponse](k, &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: new("transfers"), TransactionTimeoutMillis: 40e3, ProducerID: -1, ProducerEpoch: -1,
	})
	c.wantKafkaCode(producer.ErrorCode, 0)
	added := kafkatest.Call[*kmsg.AddPartitionsToTxnResponse](k, &kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: "transfers", ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "orders", Partitions: []int32{1}}},
	})
	c.wantKafkaCode(added.Topics[0].Partitions[0].ErrorCode, 0)
	batch := kafkatest.Unsealed(0, kmsg.Record{})
	batch.Attributes = kafkatest.Transactional
	batch.ProducerID, batch.ProducerEpoch, batch.FirstSequence = producer.ProducerID, producer.ProducerEpoch, 0
	c.produceOrder(k, new("transfers"), 1, batch)

	const all, one, stable = "/kafka/transactions?columns=name,timeout,partitions", "/kafka/transactions/%2F/transfers", "/queues/%2F/orders-1?columns=last_stable_offset"
	expect := func(user *client, path, want string) {
		t.Helper()
		got := strings.TrimSpace(user.want(200, "GET", path, nil).body)
		if got != want {
			t.Errorf("%s as %s:\n got %s\nwant %s", path, user.user, got, want)
		}
	}
	owner := c.addUser("owner", "management").grant("/", "^$", "^transfers$", "^$")
	reader := c.addUser("reader", "management").grant("/", "^$", "^$", "^orders$")
	expect(c, all, `[{"name":"transfers","partitions":[{"topic":"orders","partition":1,"stream":"orders-1"}],"timeout":40000}]`)
	expect(owner, all, `[{"name":"transfers","partitions":[],"timeout":40000}]`)
	expect(reader, all, `[]`)
	expect(c, stable, `{"last_stable_offset":3}`)
	mgmt.CheckFinding(t, get[api.Report](c, "/health/report?patience=0"), "kafka-transaction-open", "transfers")
	for user, path := range map[*client]string{c: "/health/report", reader: "/health/report?patience=0"} {
		if strings.Contains(user.want(200, "GET", path, nil).body, "transfers") {
			t.Errorf("%s as %s names the transaction", path, user.user)
		}
	}

	reader.want(401, "DELETE", one, nil)
	owner.want(204, "DELETE", one, nil)
	owner.want(404, "DELETE", one, nil)
	expect(c, all, `[]`)
	expect(c, stable, `{}`)
	ended := kafkatest.Call[*kmsg.EndTxnResponse](k, &kmsg.EndTxnRequest{
		Version: 3, TransactionalID: "transfers", ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch, Commit: true,
	})
	const producerFenced = 90
	c.wantKafkaCode(ended.ErrorCode, producerFenced)
}
