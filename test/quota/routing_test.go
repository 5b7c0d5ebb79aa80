package quota

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
)

// awaitFinding waits for a finding whose cause has the text. The vhost must stay within its reserve.
func (r rig) awaitFinding(code, text string) {
	r.t.Helper()
	must.Eventually(r.t, "the finding "+code, func() bool {
		r.expectWithinReserve()
		var report struct {
			Findings []struct{ Code, Cause string }
		}
		r.API.Get(r.t, "/api/health/report", &report)
		for _, f := range report.Findings {
			if f.Code == code && strings.Contains(f.Cause, text) {
				return true
			}
		}
		return false
	})
}

func (r rig) expectWithinReserve() {
	r.t.Helper()
	if stored := r.usage().Stored; stored > limit+quota.Reserve(limit) {
		r.t.Fatalf("the vhost stores %d bytes", stored)
	}
}

func (r rig) bind(ch *amqp.Channel, exchange string, queues ...string) {
	for _, name := range queues {
		must.Succeed(r.t, ch.QueueBind(name, "", exchange, false, nil))
	}
}

// rejectUntil rejects the messages of queues, and acknowledges and counts them once fixed is set.
func (r rig) rejectUntil(fixed *atomic.Bool, queues ...string) (acked *atomic.Int64) {
	acked = new(atomic.Int64)
	for _, name := range queues {
		_, ch := r.dial("")
		must.Succeed(r.t, ch.Qos(100, 0, false))
		deliveries := must.Get(ch.Consume(name, "", false, false, false, false, nil))(r.t)
		go func() {
			for d := range deliveries {
				if !fixed.Load() {
					d.Reject(false)
				} else if d.Ack(false) == nil {
					acked.Add(1)
				}
			}
		}()
	}
	return acked
}

func deadLettersTo(queue string) amqp.Table {
	return amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
}

func TestRetryLoopStaysWithinTheReserve(t *testing.T) {
	for name, retry := range map[string]amqp.Table{
		"TTL":     {"x-message-ttl": 20, "x-dead-letter-exchange": "amq.fanout"},
		"refusal": {"x-max-length": 0, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "amq.fanout"},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t, 1)
			r.setLimit(quota.MaxBytes, limit)
			r.declare("a", deadLettersTo("retry"))
			r.declare("b", deadLettersTo("retry"))
			r.declare("retry", retry)
			_, ch := r.dial("")
			r.bind(ch, "amq.fanout", "a", "b")
			var fixed atomic.Bool
			acked := r.rejectUntil(&fixed, "a", "b")
			must.Succeed(t, confirmed(ch, "amq.fanout", "", nil)(make([]byte, 100_000)))
			r.awaitFinding("dead-letters-retained", "'retry' -> '")
			r.expectContained(0, 0)

			fixed.Store(true)
			kept := r.usage().Messages
			r.setLimit(quota.MaxBytes, -1)
			must.Eventually(t, "an empty vhost", func() bool { return r.usage().Messages == 0 && acked.Load() >= kept })
		})
	}
}

// A full queue passes on copies that no queue counts. One nack causes them all at once.
func TestRefusedDeadLettersStayWithinTheReserve(t *testing.T) {
	const messages, size, targets = 15, 100_000, 8
	r := start(t, 1)
	r.setLimit(quota.MaxBytes, limit)
	r.declare("work", deadLettersTo("full"))
	r.declare("full", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "amq.fanout"})
	_, ch := r.dial("")
	for i := range targets {
		r.declare(fmt.Sprint(i), nil)
		r.bind(ch, "amq.fanout", fmt.Sprint(i))
	}
	publish := confirmed(ch, "", "work", nil)
	for range messages {
		must.Succeed(t, publish(make([]byte, size)))
	}
	for range messages {
		_, found, err := ch.Get("work", false)
		if !found {
			t.Fatal("a message is missing:", err)
		}
	}
	must.Succeed(t, ch.Nack(messages, true, false))
	r.awaitFinding("dead-letters-retained", "max-bytes")
	r.expectWithinReserve()

	r.setLimit(quota.MaxBytes, -1)
	must.Eventually(t, "every copy", func() bool { return r.usage().Messages == messages*targets })
}

// The x-death headers of these small messages use the reserve up.
func TestRetriesOfAFullVHostFinish(t *testing.T) {
	const messages = 10_000
	r := start(t, 1)
	r.declare("work", deadLettersTo("wait"))
	wait := deadLettersTo("work")
	wait["x-message-ttl"] = 20
	r.declare("wait", wait)
	r.publishMany("", "work", messages, nil)
	r.setLimit(quota.MaxBytes, int(r.usage().Stored))
	var fixed atomic.Bool
	before := r.usage().Stored
	acked := r.rejectUntil(&fixed, "work")
	must.Eventually(t, "a used reserve", func() bool { return r.usage().Stored > before+quota.Reserve(before)/2 })
	fixed.Store(true)
	must.Eventually(t, "all messages", func() bool { return acked.Load() == messages })
}

// publishMany publishes messages of 100 bytes, and waits until they are stored.
func (r rig) publishMany(exchange, key string, count int, headers amqp.Table) {
	_, ch := r.dial("")
	for range count - 1 {
		must.Succeed(r.t, ch.Publish(exchange, key, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: headers, Body: make([]byte, 100)}))
	}
	must.Succeed(r.t, confirmed(ch, exchange, key, headers)(make([]byte, 100)))
}

func TestDueMessagesWaitForTheirConsumers(t *testing.T) {
	const messages = 10
	r := start(t, 1)
	r.setLimit(quota.MaxBytes, limit)
	_, ch := r.dial("")
	args := amqp.Table{"x-delayed-type": "fanout", "x-delayed-routing": "when-due"}
	must.Succeed(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, args))
	var queues []string
	for i := range 8 {
		queues = append(queues, fmt.Sprint("q", i))
		r.declare(queues[i], nil)
	}
	r.bind(ch, "later", queues...)
	conn, _ := r.dial("")
	tx := must.Get(conn.Channel())(t) // the copies of a first message would block the later publishes
	must.Succeed(t, tx.Tx())
	for range messages {
		must.Succeed(t, tx.Publish("later", "", false, false, amqp.Publishing{Headers: amqp.Table{"x-delay": 100}, Body: make([]byte, 100_000)}))
	}
	must.Succeed(t, tx.TxCommit())
	r.awaitFinding("delayed-messages-blocked", "copied to 8 queues")
	var fixed atomic.Bool
	fixed.Store(true)
	acked := r.rejectUntil(&fixed, queues...)
	must.Eventually(t, "all copies", func() bool { return acked.Load() == int64(messages*len(queues)) })
}

func TestFirehoseStopsInAFullVHost(t *testing.T) {
	r := start(t, 1)
	r.declare("q", nil)
	r.declare("trace", nil)
	_, ch := r.dial("")
	must.Succeed(t, ch.QueueBind("trace", "deliver.#", "amq.rabbitmq.trace", false, nil))
	must.Succeed(t, r.amqpPublisher("q")(make([]byte, 100_000)))
	r.setLimit(quota.MaxBytes, limit)
	r.API.Call(t, "PUT", "/api/vhosts/%2F", `{"tracing":true}`)
	deliveries := must.Get(ch.Consume("q", "", false, false, false, false, nil))(t)
	for range 100 {
		must.Succeed(t, must.Receive(t, deliveries).Reject(true))
	}
	r.expectWithinReserve()
	if copies := r.length("trace"); copies < limit/100_000-1 {
		t.Errorf("the firehose has only %d copies", copies)
	}
}

func TestPassingMessagesLeaveTheSizeOfWaitingOnes(t *testing.T) {
	header := func(size int) amqp.Table { return amqp.Table{"trace": strings.Repeat("x", size)} }
	for _, c := range []struct{ waitingHeader, passingHeader, passing int }{{0, 2000, 2000}, {10_000, 0, 20_000}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			r := start(t, 1)
			r.setLimit(quota.MaxBytes, 100<<20)
			r.declare("q", nil)
			waiting := header(c.waitingHeader)
			waiting["x-delay"] = delayOfADay["x-delay"]
			r.publishMany("", "q", 2000, waiting)
			before := r.usage()
			var fixed atomic.Bool
			fixed.Store(true)
			r.rejectUntil(&fixed, "q")
			r.publishMany("", "q", c.passing, header(c.passingHeader))
			must.Eventually(t, "the acks", func() bool { return r.usage().Messages == before.Messages })
			if after := r.usage(); after.Stored != before.Stored || after.Limits[0].Used != before.Stored {
				t.Errorf("the waiting messages took %d bytes, and now %+v", before.Stored, after)
			}
		})
	}
}

// leaveWills connects clients with a will for the topic wills, and drops one after the other.
func (r rig) leaveWills(user string, count, size int) {
	for i := range count {
		socket := r.socket("mqtt")
		c := paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(socket), PacketTimeout: must.Timeout})
		must.Get(c.Connect(r.t.Context(), &paho.Connect{
			ClientID: fmt.Sprint(i), CleanStart: true, Username: user, UsernameFlag: true, Password: []byte("guest"), PasswordFlag: true,
			WillMessage: &paho.WillMessage{Topic: "wills", QoS: 1, Payload: make([]byte, size)},
		}))(r.t)
		socket.Close()
		must.Eventually(r.t, "the end of the connection", func() bool {
			var list []struct{}
			r.API.Get(r.t, "/api/connections", &list)
			return len(list) == 0
		})
	}
}

func TestWillsWaitBeyondHalfOfTheReserve(t *testing.T) {
	const wills, size = 100, 60_000
	r := start(t, 1)
	r.declare("wills", nil)
	r.setLimit(quota.MaxBytes, limit)
	r.leaveWills("guest", wills, size)
	r.expectWithinReserve()
	r.setLimit(quota.MaxBytes, -1)
	must.Eventually(t, "all wills", func() bool { return r.usage().Messages == wills })
}

func TestCopiesOfRetainedMessagesWaitBeyondHalfOfTheReserve(t *testing.T) {
	const sessions, topics, size, jobs = 5, 20, 60_000, 10
	r := start(t, 1)
	r.setLimit(quota.MaxBytes, limit)
	source := r.mqttWorker("source", func() {})
	for i := range topics {
		must.Get(source.Publish(t.Context(), &paho.Publish{Topic: fmt.Sprint("large/", i), QoS: 1, Retain: true, Payload: make([]byte, size)}))(t)
	}
	offline := r.mqttWorker("offline", func() {})
	must.Get(offline.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "$share/workers/jobs", QoS: 1}}}))(t)
	must.Succeed(t, offline.Disconnect(&paho.Disconnect{}))
	must.Eventually(t, "the end of the consumer", func() bool { return r.consumers() == 0 })
	for range jobs {
		must.Get(source.Publish(t.Context(), &paho.Publish{Topic: "jobs", QoS: 1, Payload: []byte("job")}))(t)
	}
	var received atomic.Int64
	subscribe := func(id, filter string) {
		c := paho.NewClient(paho.ClientConfig{
			Conn: packets.NewThreadSafeConn(r.socket("mqtt")), PacketTimeout: must.Timeout, EnableManualAcknowledgment: true,
			OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(paho.PublishReceived) (bool, error) {
				received.Add(1)
				return true, nil
			}},
		})
		session := &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))}
		must.Get(c.Connect(t.Context(), &paho.Connect{ClientID: id, Properties: session}))(t)
		must.Get(c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 1}}}))(t)
	}
	for i := range sessions {
		subscribe(fmt.Sprint("stuck", i), "large/#")
	}
	must.Eventually(t, "the use of half of the reserve", func() bool { return r.usage().Stored > limit+quota.Reserve(limit)/2 })

	// A worker's jobs overtake the retained messages that it waits for.
	var handled atomic.Int64
	worker := r.mqttWorker("worker", func() { handled.Add(1) })
	must.Get(worker.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "large/#", QoS: 1}}}))(t)
	must.Get(worker.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "$share/workers/jobs", QoS: 1}}}))(t)
	must.Eventually(t, "the jobs", func() bool { return handled.Load() >= jobs })
	r.expectWithinReserve()
	r.setLimit(quota.MaxBytes, -1)
	must.Eventually(t, "each copy once", func() bool { return received.Load() == sessions*topics && handled.Load() == jobs+topics })
}

func TestWaitingWillsHaveAShareForEachVHost(t *testing.T) {
	const wills, size = 60, 60_000 // the share is 2 MiB
	r := start(t, 1, "--memory-limit", "64MiB")
	r.declare("wills", nil)
	r.setLimit(quota.MaxBytes, 0)
	r.leaveWills("guest", wills, size)
	r.AwaitLog(t, "dropped unconfirmed messages that waited")
	r.API.Call(t, "PUT", "/api/vhost-limits/payments/max-bytes", `{"value":0}`)
	r.API.Call(t, "POST", "/api/bindings/payments/e/amq.topic/q/invoices", `{"routing_key":"wills"}`)
	r.leaveWills("payments:guest", wills/3, size)
	r.API.Call(t, "DELETE", "/api/vhost-limits/payments/max-bytes", nil)
	must.Eventually(t, "the neighbour's wills", func() bool { return r.lengthIn("payments", "invoices") == wills/3 })
}
