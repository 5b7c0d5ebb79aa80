package conformance

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	"github.com/go-stomp/stomp/v3"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// checkOtherProtocols sends random metadata to an SDK. The runner covers AMQP 0-9-1.
func checkOtherProtocols(t *testing.T, driver string) {
	b := brokertest.Start(t, brokertest.Options{Listeners: []string{"mqtt", "stomp", "kafka"}, Flags: []string{"--ws-origins", "*"}})
	send, stop := startDriver(t, "sh", "-c", driver)
	defer stop()
	send(`"op":"connect","reconnect":false,"url":"ws://` + b.Addr("http") + `"`)
	for queue, kind := range map[string]string{"q": "classic", "s": "stream"} {
		send(`"op":"declare_queue","name":"` + queue + `","durable":true,"exclusive":false,"auto_delete":false,"passive":false,"args":{"x-queue-type":"` + kind + `"}`)
		send(`"op":"subscribe","sub":"` + queue + `","queue":"` + queue + `","prefetch":1000,"no_ack":false,"exclusive":false,"tag":"","args":{}`)
	}
	send(`"op":"bind","exchange":"amq.topic","queue":"q","to_exchange":"","key":"#","args":{}`)
	f := foreign{t, b, seeded.Rand(t)}
	for _, p := range []struct {
		name, queue string
		publish     func(body []byte) error
	}{
		{"AMQP 1.0", "q", f.amqp10("q")}, {"MQTT", "q", f.mqtt()}, {"STOMP", "q", f.stomp()},
		{"AMQP 1.0", "s", f.amqp10("s")}, {"Kafka", "s", f.kafka()},
	} {
		for n := range 20 {
			body := fmt.Sprint(p.name, " ", n)
			if err := p.publish([]byte(body)); err != nil {
				t.Fatalf("publish %s: %v", body, err)
			}
			if got := send(`"op":"next","sub":"` + p.queue + `","timeout_ms":60000`); got != body {
				t.Fatalf("received %q, want %q", got, body)
			}
		}
	}
	send(`"op":"close"`)
}

// foreign makes a publisher for each protocol.
type foreign struct {
	t      *testing.T
	broker *brokertest.Broker
	random *rand.Rand
}

func (f foreign) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// bytes returns 1 to limit bytes without control characters. They are rarely UTF-8.
func (f foreign) bytes(limit int) []byte {
	b := make([]byte, 1+f.random.IntN(limit))
	for i := range b {
		b[i] = byte(0xa0 + f.random.IntN(0x60))
		if f.random.IntN(2) == 0 {
			b[i] = byte('a' + f.random.IntN(26))
		}
	}
	return b
}

func (f foreign) text(limit int) string { return strings.ToValidUTF8(string(f.bytes(limit)), "é") }

func (f foreign) amqp10(queue string) func([]byte) error {
	ctx := f.t.Context()
	conn, err := amqp.Dial(ctx, f.broker.AMQPURL, nil)
	f.check(err)
	f.t.Cleanup(func() { conn.Close() })
	session, err := conn.NewSession(ctx, nil)
	f.check(err)
	sender, err := session.NewSender(ctx, "/queues/"+queue, nil)
	f.check(err)
	return func(body []byte) error {
		n := f.random.Uint64()
		at := time.Unix(int64(int32(n)), 0)
		ids := []any{n, f.bytes(300), f.text(300), amqp.UUID{0xff, byte(n)}}
		values := append([]any{at, int64(n), f.random.Float32(), nil}, ids...)
		pick := func(from []any) any { return from[f.random.IntN(len(from))] }
		return sender.Send(ctx, &amqp.Message{
			Data:                  [][]byte{body},
			Properties:            &amqp.MessageProperties{MessageID: pick(ids), CorrelationID: pick(ids), CreationTime: &at, GroupID: new(f.text(300))},
			ApplicationProperties: map[string]any{f.text(300): pick(values), f.text(9): pick(values)},
			Annotations:           amqp.Annotations{"x-list": values, "x-map": map[any]any{n: pick(values), f.text(300): at}},
		}, nil)
	}
}

func (f foreign) mqtt() func([]byte) error {
	conn, err := net.Dial("tcp", f.broker.Addr("mqtt"))
	f.check(err)
	c := paho.NewClient(paho.ClientConfig{Conn: conn, PacketTimeout: suiteLimit})
	_, err = c.Connect(f.t.Context(), &paho.Connect{
		ClientID: "foreign", CleanStart: true, Username: "guest", UsernameFlag: true, Password: []byte("guest"), PasswordFlag: true,
	})
	f.check(err)
	f.t.Cleanup(func() { c.Disconnect(&paho.Disconnect{}) })
	return func(body []byte) error {
		_, err := c.Publish(f.t.Context(), &paho.Publish{QoS: 1, Topic: f.text(50), Payload: body, Properties: &paho.PublishProperties{
			CorrelationData: f.bytes(300), ContentType: f.text(300), ResponseTopic: f.text(50),
			User: paho.UserProperties{{Key: f.text(300), Value: f.text(300)}, {Key: "twice", Value: "1"}, {Key: "twice"}},
		}})
		return err
	}
}

func (f foreign) stomp() func([]byte) error {
	c, err := stomp.Dial("tcp", f.broker.Addr("stomp"), stomp.ConnOpt.Login("guest", "guest"), stomp.ConnOpt.Host("/"))
	f.check(err)
	f.t.Cleanup(func() { c.MustDisconnect() })
	short := func() string { return string(f.bytes(255)) }
	return func(body []byte) error {
		header := stomp.SendOpt.Header
		return c.Send("/amq/queue/q", short(), body, stomp.SendOpt.Receipt, header("correlation-id", short()), header(short(), short()))
	}
}

func (f foreign) kafka() func([]byte) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(f.broker.Addr("kafka")), kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism()))
	f.check(err)
	f.t.Cleanup(c.Close)
	return func(body []byte) error {
		headers := []kgo.RecordHeader{{Key: string(f.bytes(300)), Value: f.bytes(300)}, {Key: f.text(300)}}
		return c.ProduceSync(f.t.Context(), &kgo.Record{Topic: "s", Key: f.bytes(300), Value: body, Headers: headers}).FirstErr()
	}
}
