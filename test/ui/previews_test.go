package ui

import (
	"context"
	"os"
	"os/exec"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestPreviews runs previews.test.js against a broker whose default queue type is quorum.
func TestPreviews(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	broker := brokertest.Start(t, brokertest.Options{Flags: []string{"--default-queue-type", "quorum"}})

	// A hung consumer holds more messages than its queue can take back.
	conn := must.Get(amqp.Dial(broker.AMQPURL))(t)
	defer conn.Close()
	ch := must.Get(conn.Channel())(t)
	must.Get(ch.QueueDeclare("hung", true, false, false, false, amqp.Table{"x-max-length": 1}))(t)
	deliveries := must.Get(ch.Consume("hung", "", false, false, false, false, nil))(t)
	for range 4 {
		must.Succeed(t, ch.Publish("", "hung", false, false, amqp.Publishing{}))
		<-deliveries
	}

	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "previews.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+broker.HTTPURL)
	out, err := cmd.CombinedOutput()
	if err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
