package quota

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	"github.com/go-stomp/stomp/v3"
	amqp "github.com/rabbitmq/amqp091-go"
	streamamqp "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func amqpConsumer(queue string) func(rig) error {
	return func(r rig) error {
		_, ch := r.dial("")
		_, err := ch.Consume(queue, "", true, false, false, false, nil)
		return err
	}
}

// subscribers each add one consumer on a new connection. The vhost has the queue q and the stream s.
var subscribers = map[string]func(r rig) error{
	"AMQP 0-9-1":      amqpConsumer("q"),
	"direct reply-to": amqpConsumer("amq.rabbitmq.reply-to"),
	"AMQP 1.0": func(r rig) error {
		_, err := r.amqp10Session().NewReceiver(r.t.Context(), "/queues/q", nil)
		return err
	},
	"FMQ1": func(r rig) error {
		_, err := r.sdk().Subscribe(r.t.Context(), "q", fire.SubscribeOptions{})
		return err
	},
	"MQTT": func(r rig) error {
		c := paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(r.socket("mqtt")), PacketTimeout: must.Timeout})
		must.Get(c.Connect(r.t.Context(), &paho.Connect{CleanStart: true}))(r.t)
		_, err := c.Subscribe(r.t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "t", QoS: 1}}})
		return err
	},
	"STOMP": func(r rig) error {
		conn := must.Get(stomp.Connect(r.socket("stomp"), stomp.ConnOpt.Login("guest", "guest"), stomp.ConnOpt.Host("/")))(r.t)
		_, err := conn.Subscribe("/amq/queue/q", stomp.AckAuto)
		return errors.Join(err, conn.Begin().AbortWithReceipt())
	},
	"stream": func(r rig) error {
		env := must.Get(stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri("rabbitmq-stream://guest:guest@" + r.Addr("stream") + "/%2f")))(r.t)
		r.t.Cleanup(func() { env.Close() })
		_, err := env.NewConsumer("s", func(stream.ConsumerContext, *streamamqp.Message) {}, nil)
		return err
	},
}

func (r rig) awaitConsumers(n int64) {
	r.t.Helper()
	must.Eventually(r.t, fmt.Sprint(n, " consumers"), func() bool { return r.usage().Limits[0].Used == n })
}

func TestConsumerLimitHoldsOnEveryProtocol(t *testing.T) {
	r := start(t, 1)
	for name, subscribe := range subscribers {
		r.run(t, name, func(r rig) {
			r.declare("q", nil)
			r.declare("s", asStream)
			conn, ch := r.dial("")
			must.Get(ch.Consume("q", "", true, false, false, false, nil))(r.t)
			r.setLimit("max-consumers", 1)
			err := subscribe(r)
			r.expectError(err, "")
			r.t.Log(err)
			r.awaitConsumers(1)
			r.expectNeighbourWorks()

			conn.Close()
			r.awaitConsumers(0)
			must.Succeed(r.t, subscribe(r))
			r.awaitConsumers(1)
		})
	}
}

func TestConsumerLimitCountsLinksAndDeletedQueues(t *testing.T) {
	r := start(t, 1)
	r.declare("q", nil)
	r.declare("to", nil)
	r.setLimit("max-consumers", 1)
	r.API.Call(t, "PUT", "/api/parameters/shovel/%2F/s", `{"value":{"src-uri":"amqp://","src-queue":"q","dest-uri":"amqp://","dest-queue":"to"}}`)
	r.awaitConsumers(1)
	r.expectError(amqpConsumer("to")(r), "consumer limit in vhost '/' (1) is reached")
	r.API.Call(t, "DELETE", "/api/parameters/shovel/%2F/s", nil)
	r.awaitConsumers(0)

	must.Succeed(t, amqpConsumer("to")(r))
	r.expectDiagnosis("has reached its limit max-consumers", "of user 'guest' has 1 consumer")
	r.API.Call(t, "DELETE", "/api/queues/%2F/to", nil)
	r.awaitConsumers(0)
}

// leakConsumers adds consumers on four channels, and returns the first refusal.
func (r rig) leakConsumers(n int, args amqp.Table) error {
	conn, _ := r.dial("")
	var channels [4]*amqp.Channel
	for i := range channels {
		channels[i] = must.Get(conn.Channel())(r.t)
	}
	for i := range n {
		if _, err := channels[i%len(channels)].Consume("q", "", true, false, false, false, args); err != nil {
			return err
		}
	}
	return nil
}

func TestConsumersOfALimitedVHostHaveAShareOfMemory(t *testing.T) {
	r := start(t, 1, "--memory-limit", "128MiB")
	r.declare("q", nil)
	r.setLimit("max-bytes", 20<<20)
	large := amqp.Table{"note": strings.Repeat("x", 10_000)}
	must.Succeed(t, r.leakConsumers(1400, large))
	r.expectDiagnosis("consumers use", "of user 'guest' has 1400 consumers")
	r.expectError(r.leakConsumers(400, large), "the consumers of vhost '/' would exceed their share of memory")
	r.expectNeighbourWorks()

	r.setLimit("max-bytes", -1)
	must.Succeed(t, r.leakConsumers(400, large))
}

// An older node would ignore the limit when it leads.
func TestRollingUpgradeToConsumerLimit(t *testing.T) {
	previous := os.Getenv("FIREMQ_PREVIOUS_BIN")
	if previous == "" {
		t.Skip("FIREMQ_PREVIOUS_BIN is not set; run make test-upgrade")
	}
	const path, body = "/api/vhost-limits/%2F/max-consumers", `{"value":1}`
	cluster := brokertest.StartCluster(t, brokertest.Options{Binary: previous})
	for i, node := range cluster {
		node.Stop(t)
		if i == len(cluster)-1 {
			status, text := cluster.Without(node).Leader(t).API.Request("PUT", path, body)
			if status != http.StatusBadRequest || !strings.Contains(text, "older release") {
				t.Errorf("%d %s", status, text)
			}
		}
		node.Options.Binary = brokertest.Binary(t)
		node.Start(t)
		cluster.Leader(t)
	}
	must.Eventually(t, "the leader to learn the last node's release", func() bool {
		_, err := cluster.Leader(t).API.Try("PUT", path, body)
		return err == nil
	})
	leader := cluster.Leader(t)
	leader.Stop(t)
	r := rig{Broker: cluster.Without(leader).Leader(t), t: t}
	r.declare("q", nil)
	must.Succeed(t, amqpConsumer("q")(r))
	r.expectError(amqpConsumer("q")(r), "consumer limit")
}

func TestUpgradeToConsumerLimitIsFinal(t *testing.T) {
	previous := os.Getenv("FIREMQ_PREVIOUS_BIN")
	if previous == "" {
		t.Skip("FIREMQ_PREVIOUS_BIN is not set; run make test-upgrade")
	}
	r := start(t, 1)
	r.setLimit("max-consumers", 1)
	r.Stop(t)
	output, err := exec.CommandContext(t.Context(), previous, "doctor", "--data", r.Options.Data).CombinedOutput()
	if err == nil || !strings.Contains(string(output), "has format 17") {
		t.Fatalf("%v: %s", err, output)
	}
}
