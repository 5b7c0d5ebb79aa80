package amqp10

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

var quorumType = table.Field{Name: "x-queue-type", Value: table.StringValue("quorum")}

// connectTo is connect for a queue with arguments. The broker's clock stands still.
func connectTo(t *testing.T, series policy.Series, args ...table.Field) (*client, *atomic.Int64) {
	now := new(atomic.Int64)
	now.Store(1_000_000)
	o := broker.Options{Compatibility: series, Now: now.Load}
	o.Start.Queues = []broker.QueueDef{{VHost: "/", Name: "q", ID: 1, Args: args}}
	c := newClient(t, o, net.IPv6loopback)
	c.expect(opening+attachSender(0, "/queues/q")+attachReceiver(1, "/queues/q"),
		"header", "mechanisms", "outcome [0]", "header", "open", "begin", "attach", "flow", "attach")
	return c, now
}

func settleAs(id int, state any) string {
	return frame(wire.DescDisposition, "", true, id, id, true, state)
}

func TestDeliveryTimeDelaysARetry(t *testing.T) {
	c, now := connectTo(t, policy.RabbitMQ42, quorumType)
	c.expect(flow(0, 100, 0, 10), "flow rabbitmq:active=true")
	c.expect(transfer(0, data("first"), true), "transfer first")
	at := wire.Map{wire.Symbol("x-opt-delivery-time"), wire.Timestamp(now.Load() + 20)}
	c.expect(settleAs(0, wire.Composite(wire.DescModified, false, false, at)))
	c.expect(transfer(1, data("second"), true), "transfer second")
	now.Add(20)
	c.expect("", "transfer first")
}

func TestWaitingConsumerLearnsThatItIsActive(t *testing.T) {
	c, _ := connectTo(t, policy.RabbitMQ42, quorumType, table.Field{Name: "x-single-active-consumer", Value: table.BoolValue(true)})
	c.expect(flow(0, 100, 0, 10), "flow rabbitmq:active=true")
	c.expect(attachReceiver(2, "/queues/q")+frame(wire.DescFlow, "", 0, 100, 0, 0, 2, 0, 10), "attach", "flow rabbitmq:active=false")
	c.expect(frame(wire.DescDetach, "", 1, true), "flow rabbitmq:active=true", "detach")
}

func TestRejectionNamesTheFullQueue(t *testing.T) {
	c, _ := connectTo(t, policy.RabbitMQ42,
		table.Field{Name: "x-max-length", Value: table.IntValue(0)}, table.Field{Name: "x-overflow", Value: table.StringValue("reject-publish")})
	c.expect(transfer(0, data("m")), "disposition {queue=q,reason=maxlen}")
}

func TestTimeoutReleasesADeliveryAndKeepsTheLink(t *testing.T) {
	c, now := connectTo(t, policy.RabbitMQ43, quorumType, table.Field{Name: "x-consumer-timeout", Value: table.IntValue(1000)})
	c.expect(flow(0, 100, 0, 10), "flow")
	c.expect(transfer(0, data("slow"), true), "transfer slow")
	now.Add(2000)
	c.expect("", "disposition [false,0,0,false")
	c.expect(settleAs(0, accepted), "transfer x-acquired-count slow")
}

func TestBrokerTimeoutCountsFromTheLastSettlement(t *testing.T) {
	c, now := connectTo(t, policy.RabbitMQ42)
	c.b.SetConsumerTimeout(5 * time.Second)
	c.expect(flow(0, 100, 0, 10))
	for id := range 4 {
		c.expect(transfer(id, data("m"), true), "transfer")
	}
	for id := range 3 {
		now.Add(4000)
		c.AckTimeout(c.sessions[0].ch)
		c.expect(settleAs(id, accepted))
	}
	now.Add(6000)
	c.expect("", "detach precondition-failed")
}
