package bucket_test

import (
	"fmt"
	"net"
	"net/url"
	"strconv"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/go-stomp/stomp/v3"
	amqp "github.com/rabbitmq/amqp091-go"
	streamamqp "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// origin is where a consumer starts. The zero value is "first".
type origin struct {
	offset int64
	time   time.Time // a whole second; if set, offset is only the expected result
}

// spelled returns a client's form of the origin.
func spelled[T any](o origin, first, byOffset, byTime T) T {
	switch {
	case !o.time.IsZero():
		return byTime
	case o.offset > 0:
		return byOffset
	}
	return first
}

// cursor waits for the next message of a consumer.
type cursor func() (offset int, body []byte)

// subscriber starts a consumer that lasts until the test ends.
type subscriber func(t *testing.T, b *brokertest.Broker, name string, from origin) cursor

var protocols = map[string]subscriber{
	"AMQP 0-9-1": overAMQP, "AMQP 1.0": overAMQP10, "STOMP": overSTOMP, "FMQ1": overFMQ1, "stream": overStream, "Kafka": overKafka,
}

func overAMQP(t *testing.T, b *brokertest.Broker, name string, from origin) cursor {
	return onChannel(t, channel(t, b), name, amqp.Table{"x-stream-offset": spelled[any](from, "first", from.offset, from.time)})
}

func onChannel(t *testing.T, ch *amqp.Channel, name string, arguments amqp.Table) cursor {
	must.Succeed(t, ch.Qos(100, 0, false))
	deliveries := must.Get(ch.Consume(name, "", false, false, false, false, arguments))(t)
	return func() (int, []byte) {
		d := must.Receive(t, deliveries)
		must.Succeed(t, d.Ack(false))
		offset, _ := d.Headers["x-stream-offset"].(int64)
		return int(offset), d.Body
	}
}

func overAMQP10(t *testing.T, b *brokertest.Broker, name string, from origin) cursor {
	ctx := bounded(t)
	conn := must.Get(amqp10.Dial(ctx, b.AMQPURL, nil))(t)
	t.Cleanup(func() { conn.Close() })
	filter := amqp10.NewLinkFilter("rabbitmq:stream-offset-spec", 0, spelled[any](from, "first", uint64(from.offset), from.time))
	options := &amqp10.ReceiverOptions{Credit: 100, Filters: []amqp10.LinkFilter{filter}}
	receiver := must.Get(must.Get(conn.NewSession(ctx, nil))(t).NewReceiver(ctx, "/queues/"+name, options))(t)
	return func() (int, []byte) {
		m := must.Get(receiver.Receive(ctx, nil))(t)
		must.Succeed(t, receiver.AcceptMessage(ctx, m))
		return must.Get(strconv.Atoi(fmt.Sprint(m.Annotations["x-stream-offset"])))(t), m.GetData()
	}
}

func overSTOMP(t *testing.T, b *brokertest.Broker, name string, from origin) cursor {
	socket := must.Get(net.Dial("tcp", b.Addr("stomp")))(t)
	t.Cleanup(func() { socket.Close() })
	conn := must.Get(stomp.Connect(socket, stomp.ConnOpt.Login("guest", "guest"), stomp.ConnOpt.Host("/")))(t)
	start := spelled(from, "first", fmt.Sprint("offset=", from.offset), fmt.Sprint("timestamp=", from.time.Unix()))
	header := stomp.SubscribeOpt.Header
	// A larger prefetch would fill the library's buffers, which then deadlocks.
	s := must.Get(conn.Subscribe("/amq/queue/"+name, stomp.AckClient, header("prefetch-count", "10"), header("x-stream-offset", start)))(t)
	return func() (int, []byte) {
		m := must.Receive(t, s.C)
		must.Succeed(t, m.Err)
		must.Succeed(t, conn.Ack(m))
		return must.Get(strconv.Atoi(m.Header.Get("x-stream-offset")))(t), m.Body
	}
}

func overFMQ1(t *testing.T, b *brokertest.Broker, name string, from origin) cursor {
	ctx := bounded(t)
	client := must.Get(brokertest.DialFire(ctx, b.FireURL))(t)
	t.Cleanup(func() { client.Close() })
	start := spelled(from, fire.OffsetFirst(), fire.OffsetAt(uint64(from.offset)), fire.OffsetTime(from.time))
	subscription := must.Get(client.Subscribe(ctx, name, fire.SubscribeOptions{Offset: start}))(t)
	return func() (int, []byte) {
		d := must.Get(subscription.Next(ctx))(t)
		must.Succeed(t, d.Ack())
		offset, _ := d.Offset()
		return int(offset), d.Body
	}
}

func overStream(t *testing.T, b *brokertest.Broker, name string, from origin) cursor {
	options := stream.NewEnvironmentOptions().SetUri("rabbitmq-stream://guest:guest@" + b.Addr("stream") + "/%2f").SetReadBuffer(1 << 20)
	env := must.Get(stream.NewEnvironment(options))(t)
	t.Cleanup(func() { env.Close() })
	type delivery struct {
		offset int64
		body   []byte
	}
	deliveries := make(chan delivery)
	receive := func(c stream.ConsumerContext, m *streamamqp.Message) {
		select {
		case deliveries <- delivery{c.Consumer.GetOffset(), m.GetData()}:
		case <-t.Context().Done():
		}
	}
	var at stream.OffsetSpecification
	start := spelled(from, at.First(), at.Offset(from.offset), at.Timestamp(from.time.UnixMilli()))
	must.Get(env.NewConsumer(name, receive, stream.NewConsumerOptions().SetCRCCheck(true).SetOffset(start)))(t)
	return func() (int, []byte) {
		d := must.Receive(t, deliveries)
		return int(d.offset), d.body
	}
}

// overKafka reads committed records, like the other protocols. A time makes it send ListOffsets.
func overKafka(t *testing.T, b *brokertest.Broker, name string, from origin) cursor {
	at := kgo.NewOffset()
	start := spelled(from, at.AtStart(), at.At(from.offset), at.AfterMilli(from.time.UnixMilli()))
	partitions := kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{name: {0: start}})
	return polling(t, kafkaClient(t, b, partitions, kgo.FetchIsolationLevel(kgo.ReadCommitted())))
}

func polling(t *testing.T, client *kgo.Client) cursor {
	ctx := bounded(t)
	return func() (int, []byte) {
		for {
			fetches := client.PollRecords(ctx, 1)
			must.Succeed(t, fetches.Err())
			if records := fetches.Records(); len(records) > 0 {
				return int(records[0].Offset), records[0].Value
			}
		}
	}
}

// overHTTP makes its first request when the cursor is called.
func overHTTP(t *testing.T, b *brokertest.Broker, name string, from origin) cursor {
	query := "offset=" + spelled(from, "first", fmt.Sprint(from.offset), from.time.UTC().Format(time.RFC3339))
	page := api.Browse{More: true}
	return func() (int, []byte) {
		for len(page.Messages) == 0 && page.More {
			page = api.Browse{}
			b.API.Get(t, "/api/queues/%2F/"+name+"/messages?"+query, &page)
			query = "cursor=" + url.QueryEscape(page.Cursor)
		}
		if len(page.Messages) == 0 || len(page.Stream.Gaps) > 0 {
			t.Fatalf("the browser has %d further messages and the gaps %+v", len(page.Messages), page.Stream.Gaps)
		}
		m := page.Messages[0]
		page.Messages = page.Messages[1:]
		return int(m.Sequence), []byte(m.Payload)
	}
}

// overShovel cannot start at a time, because JSON has no timestamps.
func overShovel(t *testing.T, b *brokertest.Broker, name string, from origin) cursor {
	const shovel, queue = "/api/parameters/shovel/%2F/copy", "/api/queues/%2F/copy"
	b.API.Call(t, "PUT", queue, `{"durable": true}`)
	b.API.Call(t, "PUT", shovel, map[string]any{"value": map[string]any{
		"src-uri": "amqp://", "src-queue": name, "dest-uri": "amqp://", "dest-queue": "copy",
		"src-consumer-args": map[string]any{"x-stream-offset": spelled[any](from, "first", from.offset, nil)},
	}})
	t.Cleanup(func() {
		b.API.Call(t, "DELETE", shovel, nil)
		b.API.Call(t, "DELETE", queue, nil)
	})
	return onChannel(t, channel(t, b), "copy", nil)
}

// overMigrate reads the copy on a new broker.
func overMigrate(t *testing.T, b *brokertest.Broker, name string, from origin) cursor {
	_, store := listen(t)
	target := brokertest.Start(t, tieredOptions(t, store))
	firemq(t, store, "migrate", "--yes", "--from", "http://guest:guest@"+b.Addr("http"), "--url", "http://guest:guest@"+target.Addr("http"))
	return overAMQP(t, target, name, from)
}
