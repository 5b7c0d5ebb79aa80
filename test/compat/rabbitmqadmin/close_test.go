package rabbitmqadmin

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// The tool has no option that allows drops, so the broker must not ask for one.
func TestClosesAConnectionWhoseMessagesAreDropped(t *testing.T) {
	script := versionOne(t)
	b := brokertest.Start(t, brokertest.Options{})
	run := runner(t, script, b, t.TempDir())
	for _, c := range []struct {
		queue, expiration string
		args              amqp.Table
	}{
		{queue: "expiration", expiration: "0"},
		{queue: "ttl", args: amqp.Table{"x-message-ttl": 0}},
		{queue: "length", args: amqp.Table{"x-max-length": 1}},
		{queue: "deliveries", args: amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0}},
	} {
		conn := must.Get(amqp.Dial(b.AMQPURL))(t)
		defer conn.Close()
		closed := conn.NotifyClose(make(chan *amqp.Error, 1))
		ch := must.Get(conn.Channel())(t)
		must.Get(ch.QueueDeclare(c.queue, true, false, false, false, c.args))(t)
		deliveries := must.Get(ch.Consume(c.queue, "", false, false, false, false, nil))(t)
		for range 2 {
			must.Succeed(t, ch.Publish("", c.queue, false, false, amqp.Publishing{Expiration: c.expiration}))
			<-deliveries
		}
		out, err := run("close", "connection", fmt.Sprint("name=", conn.LocalAddr(), " -> ", conn.RemoteAddr()))
		if err != nil {
			t.Fatalf("%s: %v\n%s", c.queue, err, out)
		}
		if e := <-closed; e.Code != amqp.ConnectionForced {
			t.Errorf("%s: the connection ended with %v", c.queue, e)
		}
	}
}
