package ui

import (
	"bytes"
	"context"
	"math"
	"net"
	"os"
	"os/exec"
	"reflect"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/packets"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestDeadLetters runs deadletters.test.js with a dead letter from each of three protocols. It then
// consumes the edited copies, because the HTTP API does not show their types.
func TestDeadLetters(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	broker := brokertest.Start(t, brokertest.Options{Listeners: []string{"mqtt"}})
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	broker.API.Call(t, "PUT", "/api/queues/%2F/dead", `{}`)
	broker.API.Call(t, "PUT", "/api/queues/%2F/copies", `{}`)
	broker.API.Call(t, "PUT", "/api/queues/%2F/full", `{"arguments": {"x-max-length": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}}`)
	broker.API.Call(t, "POST", "/api/bindings/%2F/e/amq.topic/q/full", `{"routing_key": "#"}`)

	conn := must.Get(amqp.Dial(broker.AMQPURL))(t)
	defer conn.Close()
	ch := must.Get(conn.Channel())(t)
	binary, at := []byte{0xff, 0, 0xe2, 0x82}, time.Unix(1_700_000_000, 0)
	nested := amqp.Table{"attempt": int16(1), "bytes": binary, "id": int64(math.MaxInt64), "list": []any{at, binary}, "void": nil}
	sent := amqp.Publishing{
		Body: bytes.Repeat(binary, 1<<19), Timestamp: at, CorrelationId: string(binary),
		Headers: amqp.Table{"nested": nested, "at": at, "float": float32(1), "price": amqp.Decimal{Scale: 2, Value: 100}},
	}
	must.Succeed(t, ch.Confirm(false))
	must.Get(ch.PublishWithDeferredConfirm("", "full", false, false, sent))(t).Wait()

	container := must.Get(amqp10.Dial(ctx, broker.AMQPURL, nil))(t)
	defer container.Close()
	session := must.Get(container.NewSession(ctx, nil))(t)
	sent10 := &amqp10.Message{
		Data:                  [][]byte{[]byte("two "), []byte("sections")},
		Properties:            &amqp10.MessageProperties{MessageID: amqp10.UUID{1}, Subject: new("invoice"), GroupSequence: new(uint32(7))},
		ApplicationProperties: map[string]any{"id": uint64(math.MaxUint64), "uuid": amqp10.UUID{2}, "x-attempt": int16(1), "old": true},
	}
	must.Succeed(t, must.Get(session.NewSender(ctx, "/queues/full", nil))(t).Send(ctx, sent10, nil))

	mqtt := must.Get(net.Dial("tcp", broker.Addr("mqtt")))(t)
	defer mqtt.Close()
	for _, p := range []packets.Packet{
		&packets.Connect{ProtocolName: "MQTT", ProtocolVersion: 5, ClientID: "sensor"},
		&packets.Publish{Topic: "home/hall", Payload: []byte("21"), QoS: 1, PacketID: 1},
	} {
		must.Get(p.WriteTo(mqtt))(t)
		must.Get(packets.ReadPacket(mqtt))(t)
	}

	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "deadletters.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+broker.HTTPURL)
	out, err := cmd.CombinedOutput()
	if err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}

	same := func(name string, got, want any) {
		t.Helper()
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %#v, want %#v", name, got, want)
		}
	}
	got, _, err := ch.Get("copies", true)
	must.Succeed(t, err)
	nested["attempt"] = int16(2)
	for name, want := range sent.Headers {
		same(name, got.Headers[name], want)
	}
	same("properties", []any{got.Timestamp, got.CorrelationId}, []any{at, sent.CorrelationId})
	same("the body is intact", bytes.Equal(got.Body, sent.Body), true)

	got10 := must.Get(must.Get(session.NewReceiver(ctx, "/queues/copies", nil))(t).Receive(ctx, nil))(t)
	sent10.Properties.ContentType = new("text/plain")
	same("AMQP 1.0 body", got10.Data, [][]byte{[]byte("one")})
	same("AMQP 1.0 properties", got10.Properties, sent10.Properties)
	same("application properties", got10.ApplicationProperties,
		map[string]any{"id": uint64(math.MaxUint64), "uuid": amqp10.UUID{2}, "x-attempt": int16(2), "new": true})
}
