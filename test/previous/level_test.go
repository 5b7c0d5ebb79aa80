package previous

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var level030 = []string{"FIREMQ_COMPATIBILITY=0.3.0"}

func formatOf(t *testing.T, b *brokertest.Broker) int {
	var marker struct{ Format int }
	must.Succeed(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(b.Options.Data, "node.json")))(t), &marker))
	return marker.Format
}

func TestLevelStoresWorkQueueArgumentsWithoutAnEffect(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "definitions.json")
	must.Succeed(t, os.WriteFile(file, []byte(`{"queues": [
		{"vhost": "/", "name": "invalid", "arguments": {"x-max-unacked": "100", "x-group-by": "tenant", "x-delivery-rate": "10/s"}},
		{"vhost": "/", "name": "valid", "arguments": {"x-max-unacked": 2, "x-group-by": "routing-key"}}]}`), 0o600))
	b := brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Env: level030, Flags: []string{"--import", file}})
	b.AwaitLog(t, `without effect.*valid.*x-max-unacked \(compat.ignore_work_queue_arguments is set\)`)

	conn := must.Get(amqp.Dial(b.AMQPURL))(t)
	defer conn.Close()
	ch := must.Get(conn.Channel())(t)
	for _, noAck := range []bool{false, true} {
		deliveries := must.Get(ch.Consume("valid", "worker", noAck, false, false, false, nil))(t)
		for range 10 {
			must.Succeed(t, ch.Publish("", "valid", false, false, amqp.Publishing{}))
			must.Receive(t, deliveries)
		}
		must.Succeed(t, ch.Cancel("worker", false))
	}
	if got := formatOf(t, b); got >= dataformat.Trash {
		t.Errorf("the directory has format %d, which 0.3.0 cannot open", got)
	}
}

func TestLevelKeepsATrashThatIsOn(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Options{Data: t.TempDir()})
	b.Stop(t)
	b.Options.Env = level030
	b.Start(t)
	(&rollback{t: t, sent: map[string]int{}}).publish(b, "orders", nil)
	b.API.Call(t, "DELETE", "/api/queues/%2F/orders/contents", nil)
	if entries := b.API.Call(t, "GET", "/api/trash/%2F", nil); !strings.Contains(entries, "orders") {
		t.Errorf("the trash lacks the purge: %s", entries)
	}
}
