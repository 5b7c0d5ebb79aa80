package bucket_test

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const perishableCount = 5

// perishable has the arguments of queues and streams that lose messages within seconds.
var perishable = map[string]amqp.Table{
	"expiration": {},
	"ttl":        {"x-message-ttl": 1},
	"quorum":     {"x-message-ttl": 1, "x-queue-type": "quorum"},
	"expires":    {"x-expires": 1},
	"max-age":    streamWith("x-max-age", "1s"),
	"retention":  streamWith("x-retention-ms", 1),
	"size":       streamWith("x-max-length-bytes", 1),
	"compacted":  streamWith("x-cleanup-policy", "compact"),
}

func streamWith(key string, value any) amqp.Table {
	return amqp.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 1, key: value}
}

func connectDevice(t *testing.T, b *brokertest.Broker) (_ *paho.Client, resumed bool) {
	c := paho.NewClient(paho.ClientConfig{Conn: must.Get(net.Dial("tcp", b.Addr("mqtt")))(t), PacketTimeout: must.Timeout})
	response := must.Get(c.Connect(t.Context(), &paho.Connect{
		ClientID: "device", Username: "guest", UsernameFlag: true, Password: []byte("guest"), PasswordFlag: true,
		Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(1))},
	}))(t)
	return c, response.SessionPresent
}

func fillPerishable(t *testing.T, b *brokertest.Broker) {
	ch := channel(t, b)
	must.Succeed(t, ch.Tx())
	login := kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())
	producer := must.Get(kgo.NewClient(kgo.SeedBrokers(b.Addr("kafka")), login))(t)
	defer producer.Close()
	for name, arguments := range perishable {
		must.Get(ch.QueueDeclare(name, true, false, false, false, arguments))(t)
		for n := range perishableCount {
			if arguments["x-queue-type"] == "stream" {
				record := &kgo.Record{Topic: name, Key: []byte("k"), Value: numbered(n)}
				must.Succeed(t, producer.ProduceSync(t.Context(), record).FirstErr())
				continue
			}
			m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: numbered(n)}
			if name == "expiration" {
				m.Expiration = "1"
			}
			must.Succeed(t, ch.Publish("", name, false, false, m))
		}
		must.Succeed(t, ch.TxCommit())
	}
	device, _ := connectDevice(t, b)
	must.Get(device.Publish(t.Context(), &paho.Publish{
		QoS: 1, Retain: true, Topic: "device", Payload: []byte("on"), Properties: &paho.PublishProperties{MessageExpiry: new(uint32(1))},
	}))(t)
	must.Succeed(t, device.Disconnect(&paho.Disconnect{}))
}

var perishableMQTT = []string{"retained", "sessions"}

// intact lists the parts of fillPerishable that have lost nothing.
func intact(t *testing.T, b *brokertest.Broker) (names []string) {
	var queues []struct {
		Name     string
		Messages int
	}
	b.API.Get(t, "/api/queues", &queues)
	for _, q := range queues {
		if q.Messages == perishableCount {
			names = append(names, q.Name)
		}
	}
	for _, kind := range perishableMQTT {
		if strings.Contains(b.API.Call(t, "GET", "/api/mqtt/"+kind+"/%2F", nil), `"device"`) {
			names = append(names, kind)
		}
	}
	return names
}

func awaitExpiry(t *testing.T, b *brokertest.Broker) {
	t.Helper()
	must.Succeed(t, must.Poll(50*time.Millisecond, must.Timeout, func() error {
		if names := intact(t, b); len(names) > 0 {
			return fmt.Errorf("nothing has expired in %v", names)
		}
		return nil
	}))
}

func TestNoExpiryKeepsRestoredData(t *testing.T) {
	t.Parallel()
	_, store := listen(t)
	o := backedUp(t, store, "1h")
	o.Listeners = []string{"kafka", "mqtt"}
	o.Flags = append(o.Flags, "--no-expiry") // nothing may expire before the point, however slow the machine is
	original := brokertest.Start(t, o)
	fillPerishable(t, original)
	syncPoint(t, original)

	b := brokertest.Start(t, brokertest.Options{Data: restore(t, store), Listeners: o.Listeners, Flags: []string{"--no-expiry"}})
	// A copy that starts later without the flag shows that every limit has had its time.
	awaitExpiry(t, brokertest.Start(t, brokertest.Options{Data: restore(t, store), Listeners: o.Listeners}))
	if names := intact(t, b); len(names) != len(perishable)+len(perishableMQTT) {
		t.Fatalf("only %v are intact", names)
	}
	if len(findings(t, b, "expiry-disabled")) != 1 || !strings.Contains(b.Output(), "disabled by --no-expiry") {
		t.Errorf("want a finding and a warning:\n%s", b.Output())
	}
	readPerishable(t, b)

	b.Stop(t)
	b.Options.Flags = nil
	b.Start(t)
	awaitExpiry(t, b)
}

// readPerishable acknowledges no message of a queue.
func readPerishable(t *testing.T, b *brokertest.Broker) {
	ch := channel(t, b)
	must.Succeed(t, ch.Qos(perishableCount, 0, false))
	for name, arguments := range perishable {
		from := amqp.Table{}
		if arguments["x-queue-type"] == "stream" {
			from["x-stream-offset"] = "first"
		}
		deliveries := must.Get(ch.Consume(name, "", false, false, false, false, from))(t)
		for n := range perishableCount {
			if body := must.Receive(t, deliveries).Body; !slices.Equal(body, numbered(n)) {
				t.Fatalf("message %d of %s is %.16q", n, name, body)
			}
		}
	}
	device, resumed := connectDevice(t, b)
	retained := make(chan string, 1)
	device.AddOnPublishReceived(func(p paho.PublishReceived) (bool, error) {
		retained <- string(p.Packet.Payload)
		return true, nil
	})
	must.Get(device.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "device"}}}))(t)
	if payload := must.Receive(t, retained); payload != "on" || !resumed {
		t.Errorf("the retained message is %q, and the session resumed: %t", payload, resumed)
	}
	must.Succeed(t, device.Disconnect(&paho.Disconnect{}))
}
