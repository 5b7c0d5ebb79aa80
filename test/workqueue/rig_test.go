// Package workqueue tests message groups and delivery limits with real clients.
package workqueue

import (
	"context"
	"os"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) {
	brokertest.KeepTempDirOnDisk()
	os.Exit(brokertest.Main(m.Run))
}

type arguments = map[string]any

var byCustomer = arguments{"x-group-by": "header:customer"}

func start(t testing.TB) *brokertest.Broker {
	return brokertest.Start(t, brokertest.Options{Data: t.TempDir(), KeepPorts: true})
}

func declare(t testing.TB, b *brokertest.Broker, queue string, args arguments) {
	b.API.Call(t, "PUT", "/api/queues/%2F/"+queue, map[string]any{"durable": true, "arguments": args})
}

func dialAMQP(t testing.TB, url string) *amqp.Channel {
	conn := must.Get(amqp.Dial(url))(t)
	t.Cleanup(func() { conn.Close() })
	return must.Get(conn.Channel())(t)
}

func dialFire(t testing.TB, b *brokertest.Broker) *fire.Client {
	c := must.Get(fire.Dial(t.Context(), b.FireURL))(t)
	t.Cleanup(func() { c.Close() })
	return c
}

// fill publishes n persistent messages with confirms. message returns the customer and the body of each.
func fill(ctx context.Context, c *fire.Client, queue string, n int, message func(i int) (string, []byte)) error {
	p := c.NewPublisher(fire.PublisherOptions{})
	m := fire.Message{Key: queue, Headers: map[string]any{}}
	for i := range n {
		m.Headers["customer"], m.Body = message(i)
		if err := p.Publish(ctx, m); err != nil {
			return err
		}
	}
	return p.Flush(ctx)
}

type queueState struct {
	Ready     int `json:"messages_ready"`
	Unacked   int `json:"messages_unacknowledged"`
	Messages  int
	Consumers int
}

func await(t testing.TB, b *brokertest.Broker, queue string, ok func(queueState) bool) {
	t.Helper()
	must.Eventually(t, "the state of "+queue, func() bool {
		var s queueState
		return b.API.TryGet("/api/queues/%2F/"+queue, &s) == nil && ok(s)
	})
}
