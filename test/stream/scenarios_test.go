package stream

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	amqp10 "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	client "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// scene is a test with a new stream.
type scene struct {
	*testing.T
	*target
	env    *client.Environment
	stream string
}

func newScene(t *testing.T, g *target, stream string) *scene {
	s := &scene{t, g, g.connect(t), stream}
	must.Succeed(t, s.env.DeclareStream(stream, client.NewStreamOptions()))
	return s
}

func runScenarios(t *testing.T, g *target) {
	for name, run := range map[string]func(*scene){
		"offsets": offsets, "deduplication": deduplication, "compression": compression, "filters": filters,
		"single-active": singleActive, "super": superStream, "deletion": deletion, "retention": retention,
		"protocols": acrossProtocols, "codes": responseCodes, "login": refusedLogins, "route": routing,
	} {
		t.Run(name, func(t *testing.T) { run(newScene(t, g, name)) })
	}
}

var at client.OffsetSpecification

func from(start client.OffsetSpecification) *client.ConsumerOptions {
	return client.NewConsumerOptions().SetOffset(start).SetCRCCheck(true)
}

func messages(words string) (list []message.StreamMessage) {
	for word := range strings.FieldsSeq(words) {
		list = append(list, amqp10.NewMessage([]byte(word)))
	}
	return list
}

// send publishes each batch and waits for its confirms.
func (s *scene) send(o *client.ProducerOptions, batches ...[]message.StreamMessage) {
	s.Helper()
	p, err := s.env.NewProducer(s.stream, o)
	must.Succeed(s, err)
	defer p.Close()
	confirms := p.NotifyPublishConfirmation()
	for _, batch := range batches {
		must.Succeed(s, p.BatchSend(batch))
		for n := 0; n < len(batch); {
			for _, c := range must.Receive(s, confirms) {
				equal(s, c.IsConfirmed(), true)
				n++
			}
		}
	}
}

func (s *scene) subscribe(o *client.ConsumerOptions) (*client.Consumer, chan *amqp10.Message) {
	s.Helper()
	got := make(chan *amqp10.Message, 1000)
	c, err := s.env.NewConsumer(s.stream, func(_ client.ConsumerContext, m *amqp10.Message) { got <- m }, o)
	must.Succeed(s, err)
	return c, got
}

func (s *scene) expect(got chan *amqp10.Message, words string) {
	s.Helper()
	for word := range strings.FieldsSeq(words) {
		equal(s, string(must.Receive(s, got).GetData()), word)
	}
}

func (s *scene) read(o *client.ConsumerOptions, words string) {
	s.Helper()
	c, got := s.subscribe(o)
	s.expect(got, words)
	must.Succeed(s, c.Close())
}

func (s *scene) consume(args amqp.Table) <-chan amqp.Delivery {
	deliveries, err := s.channel(s).Consume(s.stream, "", false, false, false, false, args)
	must.Succeed(s, err)
	return deliveries
}

func offsets(s *scene) {
	s.send(nil, messages("a b c"))
	between := time.Now().UnixMilli() + 5
	must.Eventually(s, "the clock advances", func() bool { return time.Now().UnixMilli() > between+5 })
	_, live := s.subscribe(from(at.Next()))
	_, beyond := s.subscribe(from(at.Timestamp(between + 1e9)))
	s.send(nil, messages("d"), messages("e"))
	s.expect(live, "d e")
	s.expect(beyond, "d e")
	s.read(from(at.First()).SetInitialCredits(1), "a b c d e")
	s.read(from(at.Offset(1)), "b c d e")
	s.read(from(at.Timestamp(between)), "d e")
	s.read(from(at.Last()), "e")
	stats, err := s.env.StreamStats(s.stream)
	must.Succeed(s, err)
	equal(s, fmt.Sprint(stats.CommittedChunkId()), "4 <nil>")
	for start, want := range map[any]string{"first": "0a", "last": "4e", int64(2): "2c", "1h": "0a", time.Unix(1, 0): "0a"} {
		d := must.Receive(s, s.consume(amqp.Table{"x-stream-offset": start}))
		equal(s, fmt.Sprint(d.Headers["x-stream-offset"], string(d.Body)), want)
	}
}

func deduplication(s *scene) {
	for first, words := range []string{"a b", "duplicate c"} {
		batch := messages(words)
		for i, m := range batch {
			m.SetPublishingId(int64(first + i))
		}
		s.send(client.NewProducerOptions().SetProducerName("p"), batch)
	}
	s.read(from(at.First()), "a b c")
	equal(s, fmt.Sprint(s.env.QuerySequence("p", s.stream)), "2 <nil>")
	equal(s, fmt.Sprint(s.env.QuerySequence("unknown", s.stream)), "0 <nil>")
}

func compression(s *scene) {
	var c client.Compression
	for i, codec := range []client.Compression{c.None(), c.Gzip(), c.Snappy(), c.Lz4(), c.Zstd()} {
		s.send(client.NewProducerOptions().SetSubEntrySize(3).SetCompression(codec), messages("a b c"))
		s.read(from(at.Offset(int64(3*i+1))), "b c")
		if s.fire != nil { // RabbitMQ does not decompress for AMQP consumers
			equal(s, string(must.Receive(s, s.consume(amqp.Table{"x-stream-offset": 3*i + 1})).Body), "b")
		}
	}
}

func body(m message.StreamMessage) string { return string(m.GetData()[0]) }

func filters(s *scene) {
	s.send(nil, messages("plain"))
	s.send(client.NewProducerOptions().SetFilter(client.NewProducerFilter(body)), messages("red red"), messages("blue"))
	keep := func(*amqp10.Message) bool { return true }
	s.read(from(at.First()).SetFilter(client.NewConsumerFilter([]string{"blue"}, false, keep)), "blue")
	s.read(from(at.First()).SetFilter(client.NewConsumerFilter([]string{"blue"}, true, keep)), "plain blue")
	equal(s, string(must.Receive(s, s.consume(amqp.Table{"x-stream-offset": "first", "x-stream-filter": "blue"})).Body), "blue")
}

func singleActive(s *scene) {
	_, err := s.env.QueryOffset("group", s.stream)
	equal(s, err, client.OffsetNotFoundError)
	join := func() (*client.Consumer, chan *amqp10.Message) {
		return s.subscribe(from(at.First()).SetConsumerName("group").SetSingleActiveConsumer(
			client.NewSingleActiveConsumer(func(string, bool) client.OffsetSpecification {
				if stored, err := s.env.QueryOffset("group", s.stream); err == nil {
					return at.Offset(stored + 1)
				}
				return at.First()
			})))
	}
	active, first := join()
	_, second := join()
	s.send(nil, messages("a b c"))
	s.expect(first, "a b c")
	must.Succeed(s, active.StoreCustomOffset(1))
	must.Eventually(s, "the offset is stored", func() bool { n, _ := active.QueryOffset(); return n == 1 })
	equal(s, len(second), 0)
	must.Succeed(s, active.Close())
	s.expect(second, "c")
}

func superStream(s *scene) {
	must.Succeed(s, s.env.DeclareSuperStream("orders", client.NewBindingsOptions([]string{"us", "eu"})))
	equal(s, fmt.Sprint(s.env.QueryPartitions("orders")), "[orders-us orders-eu] <nil>")
	p, err := s.env.NewSuperStreamProducer("orders", client.NewSuperStreamProducerOptions(client.NewKeyRoutingStrategy(body)))
	must.Succeed(s, err)
	got := make(chan string, 2)
	c, err := s.env.NewSuperStreamConsumer("orders", func(c client.ConsumerContext, m *amqp10.Message) {
		got <- c.Consumer.GetStreamName() + ":" + string(m.GetData())
	}, client.NewSuperStreamConsumerOptions().SetOffset(at.First()))
	must.Succeed(s, err)
	must.Succeed(s, p.Send(messages("eu")[0]))
	equal(s, must.Receive(s, got), "orders-eu:eu")
	must.Succeed(s, s.channel(s).Publish("orders", "us", false, false, amqp.Publishing{Body: []byte("routed")}))
	equal(s, must.Receive(s, got), "orders-us:routed")
	must.Succeed(s, p.Close())
	must.Succeed(s, c.Close())
	must.Succeed(s, s.env.DeleteSuperStream("orders"))
	equal(s, fmt.Sprint(s.env.StreamExists("orders-eu")), "false <nil>")
}

func routing(s *scene) {
	ch := s.channel(s)
	_, err := ch.QueueDeclare("not-a-stream", true, false, false, false, nil)
	must.Succeed(s, err)
	must.Succeed(s, ch.QueueBind("not-a-stream", "#", "amq.topic", false, nil))
	must.Succeed(s, ch.QueueBind(s.stream, "eu.*", "amq.topic", false, nil))
	must.Succeed(s, ch.ExchangeBind("amq.topic", "", "amq.fanout", false, nil))
	c := s.raw(s.T, "guest")
	for _, exchange := range []string{"amq.topic", "amq.fanout"} {
		equal(s, c.Call(request(wire.Route).Text("eu.fr").Text(exchange), wire.OK).Texts(), []string{s.stream})
		equal(s, c.Call(request(wire.Route).Text("us.ny").Text(exchange), wire.OK).Texts(), "[]")
	}
	equal(s, c.Call(request(wire.Route).Text(s.stream).Text(""), wire.OK).Texts(), []string{s.stream})
	c.Call(request(wire.Route).Text("eu.fr").Text("missing"), wire.NoStream)
}

func deletion(s *scene) {
	c, _ := s.subscribe(from(at.First()))
	p, err := s.env.NewProducer(s.stream, nil)
	must.Succeed(s, err)
	closed := []client.ChannelClose{c.NotifyClose(), p.NotifyClose()}
	must.Succeed(s, s.env.DeleteStream(s.stream))
	for _, events := range closed {
		equal(s, must.Receive(s, events).Reason, client.MetaDataUpdate)
	}
	equal(s, s.env.DeleteStream(s.stream), client.StreamDoesNotExist)
}

func retention(s *scene) {
	s.stream = "short"
	size := client.ByteCapacity{}
	must.Succeed(s, s.env.DeclareStream(s.stream, client.NewStreamOptions().SetMaxLengthBytes(size.KB(30)).SetMaxSegmentSizeBytes(size.KB(10)).SetMaxAge(time.Hour)))
	s.send(nil, slices.Collect(slices.Chunk(messages(strings.Repeat(strings.Repeat("x", 6000)+" ", 20)), 1))...)
	must.Eventually(s, "old segments are removed", func() bool {
		stats, err := s.env.StreamStats(s.stream)
		must.Succeed(s, err)
		first, _ := stats.FirstOffset()
		return first >= 12
	})
	if offset := must.Receive(s, s.consume(amqp.Table{"x-stream-offset": 0})).Headers["x-stream-offset"].(int64); offset < 12 || offset > 16 {
		s.Errorf("the stream starts at %d", offset)
	}
}

func acrossProtocols(s *scene) {
	m := amqp10.NewMessage([]byte("native"))
	m.Properties = &amqp10.MessageProperties{MessageID: "m", CorrelationID: "c", ContentType: "text/plain"}
	m.ApplicationProperties = map[string]any{"n": int64(7)}
	s.send(nil, []message.StreamMessage{m})
	ch := s.channel(s)
	must.Succeed(s, ch.QueueBind(s.stream, "key", "amq.direct", false, nil))
	for range 2 {
		must.Succeed(s, ch.Publish("amq.direct", "key", false, false, amqp.Publishing{
			MessageId: "m", CorrelationId: "c", ContentType: "text/plain", Headers: amqp.Table{"n": int64(7)}, Body: []byte("routed"),
		}))
	}
	deliveries := s.consume(amqp.Table{"x-stream-offset": "first"})
	_, native := s.subscribe(from(at.First()))
	for offset, want := range [][3]string{{"", s.stream, "native"}, {"amq.direct", "key", "routed"}, {"amq.direct", "key", "routed"}} {
		d, m := must.Receive(s, deliveries), must.Receive(s, native)
		equal(s, []string{d.Exchange, d.RoutingKey, string(d.Body)}, want)
		equal(s, d.Headers["x-stream-offset"], offset)
		equal(s, []any{d.MessageId, d.CorrelationId, d.ContentType, d.Headers["n"]}, "[m c text/plain 7]")
		equal(s, []any{m.Properties.MessageID, m.Properties.CorrelationID, m.Properties.ContentType, m.ApplicationProperties["n"]}, "[m c text/plain 7]")
		equal(s, string(m.GetData()), want[2])
	}
}

var request = rawstream.Request

func subscription(stream string) wire.Frame {
	return request(wire.Subscribe).U8(0).Text(stream).U16(1).U16(0)
}

func responseCodes(s *scene) {
	_, err := s.channel(s).QueueDeclare("classic", true, false, false, false, nil)
	must.Succeed(s, err)
	c := rawstream.Dial(s.addr, "guest")
	defer c.Close()
	for i, step := range []struct {
		frame wire.Frame
		want  wire.Code
	}{
		{request(wire.Create).Text("new").Map(), wire.OK},
		{request(wire.Create).Text("new").Map(), wire.StreamExists},
		{request(wire.Create).Text("new").Map("max-age", "1h"), wire.PreconditionFailed},
		{request(wire.Create).Text("amq.new").Map(), wire.PreconditionFailed},
		{request(wire.Create).Text("").Map(), wire.PreconditionFailed},
		{request(wire.Create).Text("bad").Map("queue-leader-locator", "nowhere"), wire.PreconditionFailed},
		{request(wire.Delete).Text("classic"), wire.NoStream},
		{request(wire.DeclarePublisher).U8(0).Text("").Text("classic"), wire.NoStream},
		{request(wire.DeclarePublisher).U8(0).Text("p").Text("new"), wire.OK},
		{request(wire.DeclarePublisher).U8(0).Text("").Text("new"), wire.PreconditionFailed},
		{request(wire.DeclarePublisher).U8(1).Text("p").Text("new"), wire.PreconditionFailed},
		{request(wire.DeletePublisher).U8(1), wire.NoPublisher},
		{subscription("missing"), wire.NoStream},
		{subscription("new").Map("single-active-consumer", "true"), wire.PreconditionFailed},
		{subscription("new"), wire.OK},
		{subscription("new"), wire.SubscriptionExists},
		{request(wire.Unsubscribe).U8(1), wire.NoSubscription},
		{request(wire.QueryOffset).Text("c").Text("missing"), wire.NoStream},
		{request(wire.StreamStats).Text("missing"), wire.NoStream},
		{request(wire.Partitions).Text("missing"), wire.NoStream},
		{request(wire.CreateSuperStream).Text("x").Texts("x-0", "new").Texts("0", "1").Map(), wire.StreamExists},
		{request(wire.CreateSuperStream).Text("x").Texts("x-0").Texts("0", "1").Map(), wire.PreconditionFailed},
		{request(wire.DeleteSuperStream).Text("x"), wire.NoStream},
		{request(wire.Close).Code(wire.OK).Text("done"), wire.OK},
	} {
		if c.Call(step.frame, step.want); c.Err != nil {
			s.Errorf("step %d: %v", i, c.Err)
			c.Err = nil
		}
	}
}

func refusedLogins(s *scene) {
	c := rawstream.Dial(s.addr, "nobody")
	c.Close()
	equal(s, c.Err, "request 0x13: code 0x8, want 0x1")
	_, err := client.NewEnvironment(client.NewEnvironmentOptions().SetUri(strings.Replace(s.url(), "%2f", "missing", 1)))
	equal(s, err, client.VirtualHostAccessFailure)
}
