package ui

import (
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestOperatorPages runs operator.test.js against a broker with a named client, a backlog, dead
// letters and many bindings.
func TestOperatorPages(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	broker := brokertest.Start(t, brokertest.Options{})
	conn, err := amqp.DialConfig(broker.AMQPURL, amqp.Config{Properties: amqp.Table{"connection_name": "orders-worker"}})
	must(err)
	defer conn.Close()
	ch, err := conn.Channel()
	must(err)
	fill := func(queue string, messages int, args amqp.Table) {
		_, err := ch.QueueDeclare(queue, true, false, false, false, args)
		must(err)
		for range messages {
			must(ch.PublishWithContext(t.Context(), "", queue, false, false, amqp.Publishing{
				Headers: amqp.Table{"trace": int64(math.MaxInt64)},
				Body:    []byte(`{"id":1234567890123456789,"price":10.10}`),
			}))
		}
	}
	fill("orders", 10_001, amqp.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "absent"})
	fill("dead", 0, nil)
	fill("invoices", 21, amqp.Table{"x-max-length": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	for i := range 5000 {
		must(ch.QueueBind("invoices", fmt.Sprintf("key.%04d", i), "amq.topic", i < 4999, nil))
	}

	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "operator.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+broker.HTTPURL)
	if out, err := cmd.CombinedOutput(); err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
