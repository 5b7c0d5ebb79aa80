package mqttstomp

import (
	"fmt"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/packets"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func (b *target) native(t *testing.T) *fire.Client {
	c, err := brokertest.DialFire(t.Context(), b.process.FireURL)
	must.Succeed(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func (b *target) session10(t *testing.T) *amqp10.Session {
	conn, err := amqp10.Dial(t.Context(), b.amqpURL, nil)
	must.Succeed(t, err)
	t.Cleanup(func() { conn.Close() })
	s, err := conn.NewSession(t.Context(), nil)
	must.Succeed(t, err)
	return s
}

func (b *target) send10(t *testing.T, address string, m *amqp10.Message) {
	sender, err := b.session10(t).NewSender(t.Context(), address, nil)
	must.Succeed(t, err)
	m.Header = &amqp10.MessageHeader{Durable: true}
	must.Succeed(t, sender.Send(t.Context(), m, nil))
}

func (b *target) receiver10(t *testing.T, address string) *amqp10.Receiver {
	r, err := b.session10(t).NewReceiver(t.Context(), address, &amqp10.ReceiverOptions{Credit: 10})
	must.Succeed(t, err)
	return r
}

// Each protocol publishes the properties that all of them have, and each receives them.
func TestPropertiesCrossProtocols(t *testing.T) {
	t.Parallel()
	b, headers, body := fireMQ(t), map[string]any{"k": "ü"}, []byte("body")
	const stompHeaders = "destination:/topic/m|persistent:true|content-type:a/b|correlation-id:c|k:ü"
	b.api(t, "PUT", "/api/queues/%2F/log", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`)
	b.api(t, "POST", "/api/bindings/%2F/e/amq.topic/q/log", `{"routing_key":"m"}`)
	device, session := b.device(t, "").subscribe("m", 1), b.session(t, "").call("SUBSCRIBE|id:s|destination:/topic/m", "")
	tap, receiver := b.tap(t, "m"), b.receiver10(t, "/topic/m")
	stream, err := b.native(t).Subscribe(t.Context(), "log", fire.SubscribeOptions{})
	must.Succeed(t, err)
	for from, send := range map[string]func(){
		"MQTT": func() {
			p := message("m", "body", 1)
			p.Properties = &properties{ContentType: "a/b", CorrelationData: []byte("c"), User: []packets.User{{Key: "k", Value: "ü"}}}
			b.device(t, "").deliver(p)
		},
		"STOMP": func() { b.session(t, "").call("SEND|"+stompHeaders, "body") },
		"AMQP 0-9-1": func() {
			must.Succeed(t, b.channel(t).Publish("amq.topic", "m", false, false,
				amqp.Publishing{DeliveryMode: 2, ContentType: "a/b", CorrelationId: "c", Headers: headers, Body: body}))
		},
		"AMQP 1.0": func() {
			b.send10(t, "/exchanges/amq.topic/m", &amqp10.Message{
				Properties: &amqp10.MessageProperties{ContentType: new("a/b"), CorrelationID: "c"}, ApplicationProperties: headers, Data: [][]byte{body},
			})
		},
		"FMQ1": func() {
			must.Succeed(t, b.native(t).Publish(t.Context(), fire.Message{
				Exchange: "amq.topic", Key: "m", Headers: headers, Body: body, Properties: fire.Properties{ContentType: "a/b", CorrelationID: "c"},
			}))
		},
	} {
		arrived := func(values ...any) {
			t.Helper()
			equal(t, fmt.Sprintf("%s %s", from, values), from+" [body a/b c ü]")
		}
		send()
		session.expect(stompHeaders + "|body")
		p := device.expect("m=body q1").message()
		arrived(p.Payload, p.Properties.ContentType, p.Properties.CorrelationData, p.Properties.User[0].Value)
		d := must.Receive(t, tap)
		arrived(d.Body, d.ContentType, d.CorrelationId, d.Headers["k"])
		m, err := receiver.Receive(t.Context(), nil)
		must.Succeed(t, err)
		arrived(m.GetData(), *m.Properties.ContentType, m.Properties.CorrelationID, m.ApplicationProperties["k"])
		n, err := stream.Next(t.Context())
		must.Succeed(t, err)
		nativeProperties, _ := n.Properties()
		nativeHeaders, _ := n.Headers()
		arrived(n.Body, nativeProperties.ContentType, nativeProperties.CorrelationID, nativeHeaders["k"])
	}
}
