package kafka

import (
	"fmt"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	streamamqp "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const keyHeader = "x-kafka-key"

// event is what every protocol can say about a message. header is the value of the header "h".
type event struct{ key, header, body string }

// text accepts a string or bytes, because a Kafka key or header has no type.
func text(v any) string {
	if v == nil {
		return ""
	}
	return fmt.Sprintf("%s", v)
}

// peer is a client of another protocol for the scene's stream.
type peer struct {
	publish    func([]event)
	subscribe  func(chan<- event) // from the first offset
	routingKey string             // set if the protocol can send only a body, and has this key instead
}

func TestOtherProtocols(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t, "--mqtt", brokertest.AnyPort, "--stream", brokertest.AnyPort)
	mqttAddr, streamAddr := n.Addr("mqtt"), n.Addr("stream")
	run := func(connect func(*scene) peer) func(*scene) {
		return func(s *scene) {
			s.create(1)
			exchangeEvents(s, connect(s))
		}
	}
	var compress stream.Compression
	scenarios{
		"amqp091":     run(func(s *scene) peer { return amqp091Peer(s, n.AMQPURL) }),
		"amqp10":      run(func(s *scene) peer { return amqp10Peer(s, n.AMQPURL) }),
		"mqtt":        run(func(s *scene) peer { return mqttPeer(s, n, mqttAddr) }),
		"stream":      run(func(s *scene) peer { return streamPeer(s, streamAddr, 1, compress.None()) }),
		"stream-gzip": run(func(s *scene) peer { return streamPeer(s, streamAddr, 10, compress.Gzip()) }),
		"stream-zstd": run(func(s *scene) peer { return streamPeer(s, streamAddr, 10, compress.Zstd()) }),
	}.run(t, n.Addr("kafka"))
}

// exchangeEvents alternates batches of the peer and of each Kafka codec. Both sides must read all.
func exchangeEvents(s *scene, p peer) {
	var want []event
	next := func() []event {
		for range 3 {
			e := event{fmt.Sprint("k", len(want)), fmt.Sprint("h", len(want)), compressible(len(want))}
			if p.routingKey != "" {
				e = event{key: p.routingKey, body: e.body}
			}
			want = append(want, e)
		}
		return want[len(want)-3:]
	}
	for _, codec := range allCodecs {
		p.publish(next())
		s.awaitEnds(int64(len(want)))
		var batch []*kgo.Record
		for _, e := range next() {
			r := kgo.KeyStringRecord(e.key, e.body)
			r.Headers = []kgo.RecordHeader{{Key: "h", Value: []byte(e.header)}}
			batch = append(batch, r)
		}
		s.produceBatch(codec, batch...)
	}

	for _, start := range []int{0, 1} { // 1 is inside the peer's first batch
		for i, r := range s.read(0, int64(start), len(want)-start) {
			got := event{key: string(r.Key), body: string(r.Value)}
			for _, h := range r.Headers {
				if h.Key == "h" {
					got.header = string(h.Value)
				}
			}
			s.equal("Kafka record", []any{r.Offset, got}, []any{start + i, want[start+i]})
		}
	}
	received := make(chan event, 2*len(want))
	p.subscribe(received)
	for _, e := range want {
		s.equal("message", receive(s, "a message", received), e)
	}
}

func amqp091Peer(s *scene, url string) peer {
	conn := must.Get(amqp.Dial(url))(s)
	s.Cleanup(func() { conn.Close() })
	ch := must.Get(conn.Channel())(s)
	return peer{
		publish: func(events []event) {
			for _, e := range events {
				m := amqp.Publishing{Headers: amqp.Table{keyHeader: e.key, "h": e.header}, Body: []byte(e.body)}
				must.Succeed(s, ch.Publish("", s.name, false, false, m))
			}
		},
		subscribe: func(to chan<- event) {
			must.Succeed(s, ch.Qos(cap(to), 0, false))
			args := amqp.Table{"x-stream-offset": "first"}
			deliveries := must.Get(ch.Consume(s.name, "", false, false, false, false, args))(s)
			go func() {
				for d := range deliveries {
					to <- event{text(d.Headers[keyHeader]), text(d.Headers["h"]), string(d.Body)}
				}
			}()
		},
	}
}

// In AMQP 1.0, a header whose name starts with "x-" is a message annotation.
func amqp10Peer(s *scene, url string) peer {
	conn := must.Get(amqp10.Dial(s.ctx, url, nil))(s)
	s.Cleanup(func() { conn.Close() })
	session := must.Get(conn.NewSession(s.ctx, nil))(s)
	sender := must.Get(session.NewSender(s.ctx, "/queues/"+s.name, nil))(s)
	return peer{
		publish: func(events []event) {
			for _, e := range events {
				m := amqp10.NewMessage([]byte(e.body))
				m.Annotations = amqp10.Annotations{keyHeader: e.key}
				m.ApplicationProperties = map[string]any{"h": e.header}
				must.Succeed(s, sender.Send(s.ctx, m, nil))
			}
		},
		subscribe: func(to chan<- event) {
			first := amqp10.NewLinkFilter("rabbitmq:stream-offset-spec", 0, "first")
			options := &amqp10.ReceiverOptions{Credit: int32(cap(to)), Filters: []amqp10.LinkFilter{first}}
			receiver := must.Get(session.NewReceiver(s.ctx, "/queues/"+s.name, options))(s)
			go func() {
				for {
					m, err := receiver.Receive(s.ctx, nil)
					if err != nil {
						return
					}
					to <- event{text(m.Annotations[keyHeader]), text(m.ApplicationProperties["h"]), string(m.GetData())}
				}
			}()
		},
	}
}

func streamPeer(s *scene, addr string, subEntrySize int, codec stream.Compression) peer {
	uri := "rabbitmq-stream://guest:guest@" + addr + "/%2f"
	env := must.Get(stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri(uri)))(s)
	s.Cleanup(func() { env.Close() })
	options := stream.NewProducerOptions()
	if subEntrySize > 1 {
		options.SetSubEntrySize(subEntrySize).SetCompression(codec)
	}
	producer := must.Get(env.NewProducer(s.name, options))(s)
	return peer{
		publish: func(events []event) {
			var batch []message.StreamMessage
			for _, e := range events {
				m := streamamqp.NewMessage([]byte(e.body))
				m.Annotations = streamamqp.Annotations{keyHeader: e.key}
				m.ApplicationProperties = map[string]any{"h": e.header}
				batch = append(batch, m)
			}
			must.Succeed(s, producer.BatchSend(batch))
		},
		subscribe: func(to chan<- event) {
			first := stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First())
			must.Get(env.NewConsumer(s.name, func(_ stream.ConsumerContext, m *streamamqp.Message) {
				to <- event{text(m.Annotations[keyHeader]), text(m.ApplicationProperties["h"]), string(m.GetData())}
			}, first.SetCRCCheck(true)))(s)
		},
	}
}

// MQTT clients cannot read a stream, so a shovel republishes it.
func mqttPeer(s *scene, n *brokertest.Broker, addr string) peer {
	wait := func(token paho.Token) {
		receive(s, "an MQTT response", token.Done())
		must.Succeed(s, token.Error())
	}
	c := paho.NewClient(paho.NewClientOptions().AddBroker("tcp://" + addr))
	wait(c.Connect())
	s.Cleanup(func() { c.Disconnect(uint(timeout.Milliseconds())) })
	n.API.Call(s, "POST", "/api/bindings/%2F/e/amq.topic/q/"+s.name, `{"routing_key": "sensors.#"}`)
	return peer{
		routingKey: "sensors.1",
		publish: func(events []event) {
			for _, e := range events {
				wait(c.Publish("sensors/1", 1, false, e.body))
			}
		},
		subscribe: func(to chan<- event) {
			wait(c.Subscribe("replay", 1, func(_ paho.Client, m paho.Message) {
				to <- event{key: "sensors.1", body: string(m.Payload())}
			}))
			n.API.Call(s, "PUT", "/api/parameters/shovel/%2F/replay", `{"value": {
				"src-uri": "amqp://", "src-queue": "`+s.name+`",
				"src-consumer-args": {"x-stream-offset": "first"},
				"dest-uri": "amqp://", "dest-exchange": "amq.topic", "dest-exchange-key": "replay"}}`)
		},
	}
}
