package mgmt_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func TestKafkaTransactions(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	var addr string
	for _, l := range get[api.Overview](c, "/overview").Listeners {
		if l.Protocol == "kafka" {
			addr = fmt.Sprint("127.0.0.1:", l.Port)
		}
	}
	k, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.TransactionalID("transfers"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	err = errors.Join(k.BeginTransaction(), k.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: 1}).FirstErr())
	if err != nil {
		t.Fatal(err)
	}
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
	if err := k.EndTransaction(t.Context(), kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
		t.Errorf("commit after the abort: %v", err)
	}
}
