package ui

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"testing"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestLinks runs links.test.js with an AMQP 1.0 connection that has a link in each direction.
func TestLinks(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	broker := brokertest.Start(t, brokertest.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	conn, err := amqp10.Dial(ctx, broker.AMQPURL, &amqp10.ConnOptions{Properties: map[string]any{"connection_name": "billing"}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	session, err := conn.NewSession(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, sending := session.NewSender(ctx, "", &amqp10.SenderOptions{Name: "<b>results"})
	_, receiving := session.NewReceiver(ctx, "/queue/jobs", &amqp10.ReceiverOptions{Name: "worker", Credit: 7})
	if err := errors.Join(sending, receiving); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "links.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+broker.HTTPURL)
	if out, err := cmd.CombinedOutput(); err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
