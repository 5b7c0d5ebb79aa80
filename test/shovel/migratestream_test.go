//go:build linux

package shovel_test

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
	entry "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var streamType = object{"x-queue-type": "stream"}

func startWithStreams(t *testing.T, flags ...string) *node {
	return startFireMQ(t, append(flags, "--stream", brokertest.FreeAddress(t))...)
}

// migrateFrom returns the command's output, after checking its exit code.
func (n *node) migrateFrom(src *node, code int, args ...string) string {
	n.t.Helper()
	result := brokertest.Run(n.t, "", nil, append([]string{"migrate", "--yes", "--from", src.http, "--url", n.http}, args...)...)
	equal(n.t, result.Stderr, result.Code, code)
	return result.Stdout + result.Stderr
}

// replay reads the start of a stream. A filter of "" selects all messages.
func (n *node) replay(name, filter string, count int) (all []amqp.Delivery) {
	n.t.Helper()
	ch, args := n.channel(), amqp.Table{"x-stream-offset": "first"}
	defer ch.Close()
	if filter != "" {
		args["x-stream-filter"] = filter
	}
	must.Succeed(n.t, ch.Qos(1000, 0, false))
	deliveries := must.Get(ch.Consume(name, "", false, false, false, false, args))(n.t)
	for len(all) < count {
		select {
		case d := <-deliveries:
			must.Succeed(n.t, d.Ack(false))
			all = append(all, d)
		case <-time.After(timeout):
			n.t.Fatalf("%s has %d of %d messages", name, len(all), count)
		}
	}
	return all
}

// checkNumbered expects that a stream has exactly the messages of calls of fill with these counts.
func (n *node) checkNumbered(name string, counts ...int) {
	n.t.Helper()
	var want []int
	for _, count := range counts {
		for i := range count {
			want = append(want, i)
		}
	}
	equal(n.t, "length of "+name, n.depth(name), len(want))
	for i, d := range n.replay(name, "", len(want)) {
		got := int(binary.BigEndian.Uint32(d.Body))
		if got != want[i] {
			n.t.Fatalf("%s has message %d at offset %d, want %d", name, got, i, want[i])
		}
	}
}

func TestMigrateStreams(t *testing.T) {
	t.Parallel()
	src, dest := startWithStreams(t), startWithStreams(t, "--max-message-size", "1KiB")
	for _, name := range []string{"a", "empty", "large", "occupied"} {
		src.declare(name, streamType)
	}
	src.fill("a", 3000, 16)
	src.fill("occupied", 5, 16)
	dest.declare("occupied", streamType)
	dest.fill("occupied", 1, 16)
	contains(t, startFireMQ(t).migrateFrom(src, 1), "stream 'a' in vhost '/' is not copied: start FireMQ with --stream")
	contains(t, dest.migrateFrom(src, 1), "3000 stream messages copied", "'occupied' in vhost '/' is not copied", "stored consumer offsets")
	dest.checkNumbered("occupied", 1)
	src.call("DELETE", "/api/queues/%2F/occupied", nil)

	src.fill("a", 10, 16)
	contains(t, dest.migrateFrom(src, 0), "10 stream messages copied")
	dest.checkNumbered("a", 3000, 10)

	dest.fill("a", 2, 16)
	contains(t, dest.migrateFrom(src, 0), "\n0 stream messages copied")
	src.fill("a", 1, 16)
	contains(t, dest.migrateFrom(src, 1), "has other messages")
	src.call("DELETE", "/api/queues/%2F/a", nil)
	src.declare("a", streamType)
	src.fill("a", 1, 16)
	contains(t, dest.migrateFrom(src, 1), "was recreated")
	dest.checkNumbered("a", 3000, 10, 2)

	src.fill("large", 3, 16)
	src.fill("large", 1, 2000)
	src.fill("large", 3, 16)
	contains(t, dest.migrateFrom(src, 1, "--queues", "large", "--timeout", "1s"), "maximum message size")
	dest.checkNumbered("large", 3)
}

// sendNative publishes over the stream protocol. Each body is also the application property "region".
func sendNative(t testing.TB, env *stream.Environment, name string, options *stream.ProducerOptions, bodies ...string) {
	producer := must.Get(env.NewProducer(name, options))(t)
	defer producer.Close()
	confirms := producer.NotifyPublishConfirmation()
	var batch []message.StreamMessage
	for _, body := range bodies {
		m := entry.NewMessage([]byte(body))
		m.ApplicationProperties = map[string]any{"region": body}
		batch = append(batch, m)
	}
	must.Succeed(t, producer.BatchSend(batch))
	for pending := len(batch); pending > 0; {
		pending -= len(<-confirms)
	}
}

func TestInteropMigrateStreams(t *testing.T) {
	src := startRabbitMQWith(t, brokertest.RabbitMQOptions{Listeners: []string{"stream"}, Plugins: "rabbitmq_stream_management"})
	uri := "rabbitmq-stream://guest:guest@" + src.addr("stream") + "/%2f"
	env := must.Get(stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri(uri)))(t)
	t.Run("content", func(t *testing.T) { testStreamContent(t, src, env) })
	must.Succeed(t, env.Close())
	t.Run("kills", func(t *testing.T) { testStreamKills(t, src) })
}

func testStreamContent(t *testing.T, src *node, env *stream.Environment) {
	must.Succeed(t, env.DeclareSuperStream("orders", stream.NewBindingsOptions([]string{"eu", "us"})))
	ch := src.channel()
	must.Succeed(t, ch.Confirm(false))
	must.Get(ch.PublishWithDeferredConfirm("orders", "eu", false, false, amqp.Publishing{
		Headers: amqp.Table{"x-stream-filter-value": "red", "n": int32(7)}, UserId: "guest", Type: "order", Priority: 3,
		Timestamp: time.Unix(1e9, 0), Body: []byte("0-9-1"),
	}))(t).Wait()
	sent := &amqp10.Message{Value: int64(42), Properties: &amqp10.MessageProperties{MessageID: uint64(9), GroupID: new("g")}}
	must.Succeed(t, must.Get(session10(t, src).NewSender(t.Context(), "/exchanges/orders/us", nil))(t).Send(t.Context(), sent, nil))

	src.declare("native", streamType)
	sendNative(t, env, "native", stream.NewProducerOptions().SetSubEntrySize(2).SetCompression(stream.Compression{}.Gzip()), "a", "b")
	storeOffset := func(offset int64) {
		must.Succeed(t, env.StoreOffset("billing", "native", offset))
		must.Eventually(t, "the stored offset", func() bool {
			stored, _ := env.QueryOffset("billing", "native")
			return stored == offset
		})
	}
	storeOffset(1)
	byRegion := stream.NewProducerFilter(func(m message.StreamMessage) string { return m.GetApplicationProperties()["region"].(string) })
	sendNative(t, env, "native", stream.NewProducerOptions().SetFilter(byRegion), "north", "south")
	storeOffset(4) // the stream now ends with a chunk without messages

	dest := startWithStreams(t)
	contains(t, dest.migrateFrom(src, 1), "--stream-filter-property")
	dest.migrateFrom(src, 0, "--stream-filter-property", "region")
	contains(t, dest.migrateFrom(src, 0, "--stream-filter-property", "region"), "\n0 stream messages copied")
	var bodies []string
	for _, d := range append(dest.replay("native", "", dest.depth("native")), dest.replay("native", "south", 1)...) {
		bodies = append(bodies, string(d.Body))
	}
	equal(t, "messages, then the filtered one", strings.Join(bodies, " "), "a b north south south")

	for _, d := range append(src.replay("orders-eu", "red", 1), dest.replay("orders-eu", "red", 1)...) {
		equal(t, "AMQP 0-9-1 message", fmt.Sprintln(d.Exchange, d.RoutingKey, d.Headers["n"], d.UserId, d.Type, d.Priority, d.Timestamp.Unix(), string(d.Body)),
			"orders eu 7 guest order 3 1000000000 0-9-1\n")
	}
	fromFirst := &amqp10.ReceiverOptions{Filters: []amqp10.LinkFilter{amqp10.NewLinkFilter("rabbitmq:stream-offset-spec", 0, "first")}}
	got := must.Get(must.Get(session10(t, dest).NewReceiver(t.Context(), "/queues/orders-us", fromFirst))(t).Receive(t.Context(), nil))(t)
	if got.Value != sent.Value || !reflect.DeepEqual(got.Properties, sent.Properties) || got.Annotations["x-routing-key"] != "us" {
		t.Errorf("AMQP 1.0 message: got %+v with %+v", got, got.Properties)
	}
	contains(t, dest.call("GET", "/api/stream/super-streams/%2F/orders", nil), `"partition_count":2`)
}

func session10(t *testing.T, n *node) *amqp10.Session {
	c := must.Get(amqp10.Dial(t.Context(), n.amqp, nil))(t)
	t.Cleanup(func() { c.Close() })
	return must.Get(c.NewSession(t.Context(), nil))(t)
}

func testStreamKills(t *testing.T, src *node) {
	src.declare("long", streamType)
	src.fill("long", *messages, 1000)
	dest := startWithStreams(t)
	copied := 0
	awaitProgress := func(next string) {
		before := copied
		must.Eventually(t, next, func() bool {
			copied = dest.depth("long")
			return copied > before+*messages/10 || copied == *messages
		})
		t.Logf("%d messages copied: %s", copied, next)
	}
	command := startMigration(src, dest, "--queues", "long")
	awaitProgress("killing the command")
	command.Kill()
	copied = dest.depth("long")
	command = startMigration(src, dest, "--queues", "long")
	awaitProgress("killing FireMQ")
	dest.kill()
	dest.launch()
	copied = dest.depth("long")
	awaitProgress("killing RabbitMQ")
	src.kill()
	src.launch()
	finishMigration(command, src, dest, "--queues", "long")
	dest.checkNumbered("long", *messages)
	equal(t, "messages on RabbitMQ", len(src.replay("long", "", *messages)), *messages)
}
