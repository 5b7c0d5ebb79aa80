package ui

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestKafkaGroups runs kafka.test.js with 5 records, a group that has committed 2, and a group whose
// member has committed nothing. 998 further groups read an empty topic, and one also reads "prices".
func TestKafkaGroups(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	broker := brokertest.Start(t, brokertest.Options{Listeners: []string{"kafka"}})
	addr := broker.Addr("kafka")
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()

	k, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ClientID("<i>worker"), kgo.AllowAutoTopicCreation(),
		kgo.ConsumerGroup("<b>billing/eu"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.SessionTimeout(limit))
	must(err)
	defer k.Close()
	for range 5 {
		must(k.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr())
	}
	must(kadm.NewClient(k).CommitAllOffsets(ctx, "audit", kadm.Offsets{"orders": {0: {At: 2}}}))
	broker.API.Call(t, "PUT", "/api/queues/%2F/archive", `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
	broker.API.Call(t, "PUT", "/api/stream/super-streams/%2F/prices", `{"partitions": 3}`)
	must(kadm.NewClient(k).CommitAllOffsets(ctx, "group-0", kadm.Offsets{"prices": {0: {}}}))
	for i := range 998 {
		must(kadm.NewClient(k).CommitAllOffsets(ctx, fmt.Sprint("group-", i), kadm.Offsets{"archive": {0: {}}}))
	}
	must(k.PollFetches(ctx).Err())

	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "kafka.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+broker.HTTPURL)
	out, err := cmd.CombinedOutput()
	if err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
