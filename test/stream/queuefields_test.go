package stream

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestFieldsOfQueueTypes(t *testing.T) {
	g := startFireMQ(t, t.TempDir())
	checkFieldsOfQueueTypes(t, g, g.fire.API)
}

func TestInteropFieldsOfRabbitMQQueueTypes(t *testing.T) {
	r := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Listeners: []string{"http"}, Conf: "collect_statistics_interval = 500\n"})
	checkFieldsOfQueueTypes(t, &target{amqpURL: r.AMQPURL}, r.API)
}

// awaitFields compares the fields that only one queue type has. RabbitMQ updates them periodically.
func awaitFields(t *testing.T, api brokertest.API, queue string, want map[string]any) {
	t.Helper()
	const columns = "?columns=messages_paged_out,message_bytes_paged_out,readers,publishers," +
		"messages_ready_high,messages_ready_normal,messages_ready_returned"
	must.Succeed(t, must.Poll(100*time.Millisecond, must.Timeout, func() error {
		var got map[string]any
		err := api.TryGet("/api/queues/%2F/"+queue+columns, &got)
		if err != nil {
			return err // RabbitMQ responds with [] before its first update
		}
		if !maps.EqualFunc(got, want, func(a, b any) bool { return fmt.Sprint(a) == fmt.Sprint(b) }) {
			return fmt.Errorf("queue %s has %v, want %v", queue, got, want)
		}
		return nil
	}))
}

func publishConfirmed(t *testing.T, ch *amqp.Channel, exchange, key string, priorities ...uint8) {
	t.Helper()
	must.Succeed(t, ch.Confirm(false))
	for _, priority := range priorities {
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false,
			amqp.Publishing{Priority: priority, DeliveryMode: amqp.Persistent, Body: []byte("hello")})
		must.Succeed(t, err)
		equal(t, confirm.Wait(), true)
	}
}

func checkFieldsOfQueueTypes(t *testing.T, g *target, api brokertest.API) {
	ch, direct, matched := g.channel(t), g.channel(t), g.channel(t)
	for _, kind := range []string{"classic", "quorum", "stream"} {
		_, err := ch.QueueDeclare(kind, true, false, false, false, amqp.Table{"x-queue-type": kind})
		must.Succeed(t, err)
	}
	must.Succeed(t, ch.QueueBind("quorum", "", "amq.headers", false, nil))
	publishConfirmed(t, direct, "", "quorum", 9, 5, 5, 4)
	publishConfirmed(t, matched, "amq.headers", "", 0, 0)
	d, _, err := ch.Get("quorum", false)
	must.Succeed(t, err)
	must.Succeed(t, d.Nack(false, true))
	must.Succeed(t, ch.Qos(1, 0, false))
	_, err = ch.Consume("stream", "", false, false, false, false, nil)
	must.Succeed(t, err)

	var overview struct{ Node string }
	api.Get(t, "/api/overview", &overview)
	quorum := map[string]any{"messages_ready_high": 2, "messages_ready_normal": 3, "messages_ready_returned": 1, "publishers": 2}
	awaitFields(t, api, "quorum", quorum)
	awaitFields(t, api, "classic", map[string]any{"messages_paged_out": 0, "message_bytes_paged_out": 0})
	awaitFields(t, api, "stream", map[string]any{"readers": map[string]int{overview.Node: 1}})
	must.Succeed(t, direct.Close())
	quorum["publishers"] = 1
	awaitFields(t, api, "quorum", quorum)
}

// A restart leaves the bodies of all recovered messages on disk.
func TestPagedOutMessages(t *testing.T) {
	g := startFireMQ(t, t.TempDir())
	g.fire.API.Call(t, "PUT", "/api/queues/%2F/q", `{"durable": true}`)
	publishConfirmed(t, g.channel(t), "", "q", 0, 0, 0)
	g.fire.Crash(t)
	g = fireTarget(g.fire)
	publishConfirmed(t, g.channel(t), "", "q", 0)
	awaitFields(t, g.fire.API, "q", map[string]any{"messages_paged_out": 3, "message_bytes_paged_out": 15})
	g.awaitHTTP(t, "/api/queues/%2F/q?columns=messages_ram,message_bytes_ram", `{"messages_ram":1,"message_bytes_ram":5}`)
	listed := brokertest.Run(t, "", []string{"FIREMQ_HTTP_URL=" + g.fire.HTTPURL}, "rabbitmqctl", "--silent", "list_queues",
		"messages", "messages_ram", "messages_ready_ram", "message_bytes_ram")
	if listed.Stdout != "4\t1\t1\t5\n" {
		t.Errorf("list_queues: %+v", listed)
	}
	metrics := g.fire.API.Call(t, "GET", "/metrics", nil)
	for _, sample := range []string{"paged_out 3", "paged_out_bytes 15", "ram 1", "ready_ram 1", "ram_bytes 5"} {
		if !strings.Contains(metrics, "\nrabbitmq_queue_messages_"+sample+"\n") {
			t.Errorf("no sample rabbitmq_queue_messages_%s", sample)
		}
	}
}
