package prometheus

import (
	"bufio"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	paho "github.com/eclipse/paho.mqtt.golang"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// stallBacklog exceeds the prefetch of every holder.
const stallBacklog = 200

// holders each receive one message. They return a negative acknowledgement, if the protocol has one,
// and disconnect when the test ends.
var holders = map[string]func(*testing.T, *site) (requeue func() error){
	"amqp091": func(t *testing.T, s *site) func() error {
		ch := channel(t, dial(t, s.AMQPURL))
		must.Succeed(t, ch.Qos(1, 0, false))
		d := must.Get(receive(must.Get(ch.Consume("q", "", false, false, false, false, nil))(t)))(t)
		return func() error { return d.Reject(true) }
	},
	"amqp10": func(t *testing.T, s *site) func() error {
		conn := must.Get(amqp10.Dial(t.Context(), s.amqpURL, nil))(t)
		t.Cleanup(func() { conn.Close() })
		receiver := must.Get(must.Get(conn.NewSession(t.Context(), nil))(t).NewReceiver(t.Context(), "/queues/q", nil))(t)
		m := must.Get(receiver.Receive(t.Context(), nil))(t)
		return func() error { return receiver.ReleaseMessage(t.Context(), m) }
	},
	"fmq1": func(t *testing.T, s *site) func() error {
		c := must.Get(brokertest.DialFire(t.Context(), s.FireURL))(t)
		t.Cleanup(func() { c.Close() })
		d := must.Get(must.Get(c.Subscribe(t.Context(), "q", fire.SubscribeOptions{Prefetch: 1}))(t).Next(t.Context()))(t)
		return func() error { return d.Nack(true) }
	},
	"stomp": func(t *testing.T, s *site) func() error {
		conn := must.Get(net.Dial("tcp", s.stomp))(t)
		t.Cleanup(func() { conn.Close() })
		conn.SetDeadline(time.Now().Add(limit))
		fmt.Fprint(conn, "CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n\x00",
			"SUBSCRIBE\nid:0\nack:client-individual\nprefetch-count:1\ndestination:/amq/queue/q\n\n\x00")
		in := bufio.NewReader(conn)
		must.Get(in.ReadString(0))(t)
		_, rest, _ := strings.Cut(must.Get(in.ReadString(0))(t), "\nack:")
		id, _, _ := strings.Cut(rest, "\n")
		return func() error {
			_, err := fmt.Fprint(conn, "NACK\nid:"+id+"\n\n\x00")
			return err
		}
	},
	"mqtt": func(t *testing.T, s *site) func() error {
		received := make(chan struct{}, stallBacklog)
		c := paho.NewClient(paho.NewClientOptions().AddBroker("tcp://" + s.mqtt).SetClientID("worker").SetUsername("guest").SetPassword("guest").
			SetCleanSession(false).SetAutoAckDisabled(true).SetDefaultPublishHandler(func(paho.Client, paho.Message) { received <- struct{}{} }))
		must.Succeed(t, done(c.Connect()))
		t.Cleanup(func() { c.Disconnect(1000) })
		must.Get(receive(received))(t)
		return nil
	},
}

func TestStallsInEveryProtocol(t *testing.T) {
	t.Parallel()
	for protocol, hold := range holders {
		t.Run(protocol, func(t *testing.T) {
			s, queue := startSite(t, 90*day), "q"
			ch := channel(t, dial(t, s.AMQPURL))
			if protocol == "mqtt" {
				queue = "mqtt-subscription-workerqos1"
				offlineSession(t, s.addresses, "worker", "news")
			} else {
				declare(t, ch, queue, "classic")
			}
			store(t, ch, queue, slices.Repeat([]string{"x"}, stallBacklog)...)
			awaitGauge := func(t *testing.T, name string, value int) {
				sample := fmt.Sprintf("firemq_queue_%s{vhost=\"/\",queue=%q} %d\n", name, queue, value)
				must.Within(t, limit, sample, func() bool { return strings.Contains(string(get(t, s.HTTPURL+"/metrics")), sample) })
			}
			awaitRequeues := func(t *testing.T, n int) {
				cause := fmt.Sprintf("sequence number 1 has been requeued %d times", n)
				must.Within(t, limit, cause, func() bool {
					return slices.ContainsFunc(findings(t, s.Broker, 0), func(f api.Finding) bool { return strings.Contains(f.Cause, cause) })
				})
			}
			for range 5 {
				t.Run("disconnect", func(t *testing.T) { hold(t, s) })
				awaitGauge(t, "messages_unacked", 0)
			}
			awaitRequeues(t, 5)
			if requeue := hold(t, s); requeue != nil {
				must.Succeed(t, requeue())
				awaitRequeues(t, 6)
			}
			reports(t, s.Broker, "consumer-stuck", `^Consumer '.+', user guest, channel \d+ of connection 127`)
			awaitGauge(t, "stalled", 1)
		})
	}
}
