package ui

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestTopics runs topics.test.js with the topic "orders". Its first partition has 5 records that are
// two hours old, of which a group has committed 2.
func TestTopics(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	broker := brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Listeners: []string{"kafka"}})
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()

	k := must.Get(kgo.NewClient(kgo.SeedBrokers(broker.Addr("kafka")), kgo.RecordPartitioner(kgo.ManualPartitioner())))(t)
	defer k.Close()
	admin := kadm.NewClient(k)
	must.Get(admin.CreateTopic(ctx, 2, 1, nil, "orders"))(t)
	for range 5 {
		record := &kgo.Record{Topic: "orders", Key: []byte("<b>tea"), Timestamp: time.Now().Add(-2 * time.Hour)}
		must.Succeed(t, k.ProduceSync(ctx, record).FirstErr())
	}
	must.Succeed(t, admin.CommitAllOffsets(ctx, "audit", kadm.Offsets{"orders": {0: {At: 2}}}))

	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "topics.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+broker.HTTPURL)
	out, err := cmd.CombinedOutput()
	if err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
