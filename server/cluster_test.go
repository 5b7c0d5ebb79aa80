package server

import (
	"flag"
	"net"
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/tier"
)

var demotions = flag.Int("demotions", 10, "number of demotions in TestDemotionsLeakNothing")

// The package's leak check finds goroutines, buffers and files that a discarded broker leaves.
func TestDemotionsLeakNothing(t *testing.T) {
	tier.System(t)
	s, err := Start(t.Context(), Options{AMQP: "127.0.0.1:0", Data: t.TempDir(), NodeName: "a", Cluster: Cluster{
		Listen: "127.0.0.1:0", Peers: []string{"a=127.0.0.1:1"}, SecretFile: testSecret, ElectionTimeout: time.Minute,
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { s.Shutdown(within(t)) }()
	var brokers []weak.Pointer[broker.Broker]
	for round, failures := 0, 0; round < *demotions; {
		conn, err := amqp091.Dial("amqp://" + s.AMQPAddr().String())
		if failures++; err != nil && failures < 100 {
			continue // accepted by the broker that is stopping
		} else if err != nil {
			t.Fatal(err)
		}
		idle, _ := net.Dial("tcp", s.AMQPAddr().String())
		closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
		ch, err := conn.Channel()
		if err != nil {
			t.Fatal(err)
		}
		// Disconnecting the consumer at a demotion must not delete this auto-delete queue.
		if q, err := ch.QueueDeclare("q", true, true, false, false, nil); err != nil || q.Messages < round {
			t.Fatalf("round %d: %d messages, %v", round, q.Messages, err)
		}
		ch.Qos(5, 0, false)
		ch.Consume("q", "", false, false, false, false, nil)
		ch.Confirm(false)
		message := amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: make([]byte, 100)}
		if confirm, err := ch.PublishWithDeferredConfirm("", "q", false, false, message); err != nil || !confirm.Wait() {
			t.Fatalf("round %d: not confirmed: %v", round, err)
		}
		ch.Publish("", "q", false, false, message)
		brokers = append(brokers, weak.Make(s.Broker()))
		s.current.Load().term.Abandon()
		ch.Publish("", "q", false, false, message)
		if reason := <-closed; reason.Server && reason.Code != amqp091.ConnectionForced {
			t.Fatalf("round %d: closed with %v", round, reason)
		}
		idle.Close()
		round, failures = round+1, 0
	}
	for range 3 { // sync.Pool keeps objects for two collections
		runtime.GC()
	}
	if alive := slices.DeleteFunc(brokers, func(p weak.Pointer[broker.Broker]) bool { return p.Value() == nil }); len(alive) > 3 {
		t.Errorf("%d discarded brokers are still in memory", len(alive))
	}
}
