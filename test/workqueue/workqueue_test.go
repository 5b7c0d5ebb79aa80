package workqueue

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/packets"
	rmq "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// A declaration on an event loop continues after the marker is on disk.
func TestOnlyGroupsRaiseTheFormat(t *testing.T) {
	for protocol, declareOver := range map[string]func(*testing.T, *brokertest.Broker, string, arguments) error{
		"AMQP 0-9-1": func(t *testing.T, b *brokertest.Broker, name string, args arguments) error {
			_, err := dialAMQP(t, b.AMQPURL).QueueDeclare(name, true, false, false, false, args)
			return err
		},
		"AMQP 1.0": func(t *testing.T, b *brokertest.Broker, name string, args arguments) error {
			conn := must.Get(rmq.Dial(t.Context(), b.AMQPURL, nil))(t)
			defer conn.Close(t.Context())
			_, err := conn.Management().DeclareQueue(t.Context(), &rmq.ClassicQueueSpecification{Name: name, Arguments: args})
			return err
		},
		"FMQ1": func(t *testing.T, b *brokertest.Broker, name string, args arguments) error {
			_, err := dialFire(t, b).DeclareQueue(t.Context(), name, fire.QueueOptions{Args: args})
			return err
		},
	} {
		t.Run(protocol, func(t *testing.T) {
			b := start(t)
			for _, args := range []arguments{{"x-delivery-rate": 2.5, "x-max-unacked": 1}, {"x-group-by": "routing-key"}} {
				grouped := args["x-group-by"] != nil
				must.Succeed(t, declareOver(t, b, fmt.Sprint(grouped), args))
				marker := must.Get(os.ReadFile(filepath.Join(b.Options.Data, "node.json")))(t)
				if strings.Contains(string(marker), `"format":15`) != grouped {
					t.Errorf("after %v, the marker is %s", args, marker)
				}
			}
		})
	}
}

func TestMaxUnackedCoversAllProtocols(t *testing.T) {
	b, ctx := start(t), t.Context()
	declare(t, b, "q", nil)
	b.API.Call(t, "PUT", "/api/policies/%2F/p", `{"pattern":"^q$","definition":{"max-unacked":3}}`)
	client := dialFire(t, b)
	first := must.Get(dialAMQP(t, b.AMQPURL).Consume("q", "", false, false, false, false, nil))(t)
	second := must.Get(client.Subscribe(ctx, "q", fire.SubscribeOptions{}))(t)
	conn := must.Get(amqp10.Dial(ctx, b.AMQPURL, nil))(t)
	defer conn.Close()
	third := must.Get(must.Get(conn.NewSession(ctx, nil))(t).NewReceiver(ctx, "/queues/q", &amqp10.ReceiverOptions{Credit: 10}))(t)
	must.Succeed(t, fill(ctx, client, "q", 20, func(int) (string, []byte) { return "a", nil }))
	await(t, b, "q", func(s queueState) bool { return s.Unacked == 3 && s.Ready == 17 })
	must.Succeed(t, must.Receive(t, first).Ack(false))
	must.Succeed(t, must.Get(second.Next(ctx))(t).Ack())
	await(t, b, "q", func(s queueState) bool { return s.Unacked == 3 && s.Ready == 15 })
	must.Succeed(t, third.AcceptMessage(ctx, must.Get(third.Receive(ctx, nil))(t)))
	await(t, b, "q", func(s queueState) bool { return s.Unacked == 3 && s.Ready == 14 })
	b.API.Call(t, "DELETE", "/api/policies/%2F/p", nil)
	await(t, b, "q", func(s queueState) bool { return s.Unacked == 17 })
}

func TestLongGroupIDIsAKey(t *testing.T) {
	b, ctx := start(t), t.Context()
	declare(t, b, "q", arguments{"x-group-by": "group-id"})
	conn := must.Get(amqp10.Dial(ctx, b.AMQPURL, nil))(t)
	defer conn.Close()
	sender := must.Get(must.Get(conn.NewSession(ctx, nil))(t).NewSender(ctx, "/queues/q", nil))(t)
	for _, size := range []int{1024, 1024, 1025} {
		m := &amqp10.Message{Value: "job", Properties: &amqp10.MessageProperties{GroupID: new(strings.Repeat("k", size))}}
		if err := sender.Send(ctx, m, nil); (err != nil) != (size > 1024) {
			t.Fatalf("a key of %d bytes: %v", size, err)
		}
	}
	must.Get(dialAMQP(t, b.AMQPURL).Consume("q", "", false, false, false, false, nil))(t)
	await(t, b, "q", func(s queueState) bool { return s.Unacked == 1 && s.Ready == 1 })
}

func TestSharedMQTTSubscriptionNeedsQoS1(t *testing.T) {
	b := brokertest.Start(t, brokertest.Options{Listeners: []string{"mqtt"}})
	declare(t, b, "mqtt-shared-workers%2Fjobs", byCustomer)
	conn := must.Get(net.Dial("tcp", b.Addr("mqtt")))(t)
	defer conn.Close()
	call := func(p packets.Packet) packets.Packet {
		must.Get(p.WriteTo(conn))(t)
		return must.Get(packets.ReadPacket(conn))(t).Content
	}
	call(&packets.Connect{ProtocolName: "MQTT", ProtocolVersion: 5, ClientID: "worker"})
	for qos := range byte(2) {
		request := &packets.Subscribe{PacketID: 1, Subscriptions: []packets.SubOptions{{Topic: "$share/workers/jobs", QoS: qos}}}
		if reason := call(request).(*packets.Suback).Reasons[0]; (reason >= 0x80) != (qos == 0) {
			t.Errorf("QoS %d gets the reason code %#x", qos, reason)
		}
	}
}

func TestMigrationKeepsTheOrderOfGroups(t *testing.T) {
	from, to := start(t), start(t)
	declare(t, from, "q", arguments{"x-group-by": "header:customer", "x-delivery-rate": 5000, "x-max-unacked": 2})
	const keys, total = 3, 300
	must.Succeed(t, fill(t.Context(), dialFire(t, from), "q", total, func(i int) (string, []byte) {
		return fmt.Sprint(i % keys), fmt.Append(nil, i%keys, i/keys)
	}))
	r := brokertest.Run(t, "", nil, "migrate", "--yes", "--from", strings.Replace(from.API.URL, "//", "//guest:guest@", 1), "--url", to.API.URL)
	if out := r.Stdout + r.Stderr; r.Code != 0 || !strings.Contains(out, "delivery-rate of 5000") || !strings.Contains(out, "message groups") {
		t.Fatalf("%+v", r)
	}
	sub, seen := must.Get(dialFire(t, to).Subscribe(t.Context(), "q", fire.SubscribeOptions{}))(t), progress{}
	for range total {
		d := must.Get(sub.Next(t.Context()))(t)
		seen.add(t, string(d.Body))
		must.Succeed(t, d.Ack())
	}
	if !seen.reached(keys, total/keys) {
		t.Errorf("received %v", seen)
	}
}

func TestScheduledMessagesAreExportedWithTheirDueTimes(t *testing.T) {
	b := start(t)
	declare(t, b, "q", arguments{"x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000})
	declare(t, b, "imported", nil)
	b.API.Call(t, "PUT", "/api/exchanges/%2F/later",
		`{"type":"x-delayed-message","durable":true,"arguments":{"x-delayed-type":"fanout","x-delayed-routing":"when-due"}}`)
	client, delay := dialFire(t, b), arguments{"x-delay": 3_600_000}
	for _, m := range []fire.Message{{Key: "q"}, {Key: "q", Headers: delay}, {Exchange: "later", Headers: delay}} {
		must.Succeed(t, client.Publish(t.Context(), m))
	}
	b.API.Call(t, "POST", "/api/queues/%2F/q/get", `{"count":1,"ackmode":"reject_requeue_true","encoding":"auto"}`)
	b.Stop(t)
	b.Start(t) // the messages are on disk
	firemq := func(input, line string) string {
		r := brokertest.Run(t, input, []string{"FIREMQ_URL=" + b.FireURL}, strings.Fields(line)...)
		if r.Code != 0 {
			t.Fatalf("%s: %+v", line, r)
		}
		return r.Stdout
	}
	for source, want := range map[string]int{"q": 0, "q --state retrying": 1, "q --state delayed": 2, "later --state held": 1} {
		exported := firemq("", "sub --peek --json "+source)
		if strings.Count(exported, "\n") != want {
			t.Errorf("%s exports %q", source, exported)
		}
		if want > 0 {
			firemq(exported, "pub --queue imported --json")
		}
	}
	var original, imported struct {
		Ready   int   `json:"messages_ready"`
		Delayed int   `json:"messages_delayed"`
		Due     int64 `json:"next_delayed_at"`
	}
	b.API.Get(t, "/api/queues/%2F/q", &original)
	b.API.Get(t, "/api/queues/%2F/imported", &imported)
	if imported.Ready != 2 || imported.Delayed != 2 || imported.Due != original.Due {
		t.Errorf("imported %+v from %+v", imported, original)
	}
}

// An older node would ignore the groups and the limits when it leads. It also counts while it is down.
func TestRollingUpgrade(t *testing.T) {
	previous := os.Getenv("FIREMQ_PREVIOUS_BIN")
	if previous == "" {
		t.Skip("FIREMQ_PREVIOUS_BIN is not set; run make test-upgrade")
	}
	requests := map[string]string{
		"/api/queues/%2F/groups": `{"durable":true,"arguments":{"x-group-by":"routing-key"}}`,
		"/api/queues/%2F/rate":   `{"durable":true,"arguments":{"x-delivery-rate":1}}`,
		"/api/policies/%2F/p":    `{"pattern":"q","definition":{"max-unacked":1}}`,
	}
	cluster := brokertest.StartCluster(t, brokertest.Options{Binary: previous})
	for i, node := range cluster {
		node.Stop(t)
		if i == len(cluster)-1 {
			leader := cluster.Without(node).Leader(t)
			for path, body := range requests {
				status, text := leader.API.Request("PUT", path, body)
				if status != http.StatusBadRequest || !strings.Contains(text, "older release") {
					t.Errorf("%s: %d %s", path, status, text)
				}
			}
		}
		node.Options.Binary = brokertest.Binary(t)
		node.Start(t)
		cluster.Leader(t)
	}
	for path, body := range requests {
		must.Eventually(t, "the leader to learn the last node's release", func() bool {
			_, err := cluster.Leader(t).API.Try("PUT", path, body)
			return err == nil
		})
	}
}

// progress has the number of messages of each key that were processed in order.
type progress map[string]int

// add accepts a text "KEY NUMBER" unless it overtakes a message. A failover can repeat messages.
func (p progress) add(t *testing.T, line string) {
	t.Helper()
	var key string
	var number int
	if _, err := fmt.Sscan(line, &key, &number); err != nil || number > p[key] {
		t.Fatalf("got %q after %v", line, p)
	}
	p[key] = max(p[key], number+1)
}

func (p progress) reached(keys, each int) bool {
	for _, n := range p {
		if n < each {
			return false
		}
	}
	return len(p) == keys
}
