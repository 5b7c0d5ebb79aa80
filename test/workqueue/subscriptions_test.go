package workqueue

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/go-stomp/stomp/v3"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	sharedFilter = "$share/g/t/#"
	workerID     = "w"
)

// The queues are escaped for the API.
var (
	sharedQueue  = url.PathEscape("mqtt-shared-g/t/#")
	sessionQueue = "mqtt-subscription-" + workerID + "qos1"
	byTopic      = arguments{"x-group-by": "routing-key"}
	subscribers  = []string{"mqtt", "stomp"}
)

func startForSubscribers(t *testing.T) *brokertest.Broker {
	return brokertest.Start(t, brokertest.Options{Data: t.TempDir(), KeepPorts: true, Listeners: subscribers})
}

// worker is an MQTT client that acknowledges only on request.
type worker struct {
	paho.Client
	messages chan paho.Message
}

func connectWorker(t *testing.T, b *brokertest.Broker, clean bool) *worker {
	w := &worker{messages: make(chan paho.Message, 100)}
	options := paho.NewClientOptions().AddBroker("tcp://" + b.Addr("mqtt")).SetClientID(workerID)
	options.SetCleanSession(clean).SetAutoAckDisabled(true).SetAutoReconnect(false).SetProtocolVersion(4)
	options.SetDefaultPublishHandler(func(_ paho.Client, m paho.Message) { w.messages <- m })
	w.Client = paho.NewClient(options)
	complete(t, w.Connect())
	t.Cleanup(w.stop)
	return w
}

func (w *worker) stop() { w.Disconnect(10_000) }

func complete(t *testing.T, token paho.Token) {
	t.Helper()
	must.Eventually(t, "an MQTT response", func() bool { return token.WaitTimeout(1e6) })
	must.Succeed(t, token.Error())
}

// subscribe returns the code of the SUBACK.
func (w *worker) subscribe(t *testing.T, filter string, qos byte) (code byte) {
	t.Helper()
	token := w.Subscribe(filter, qos, nil)
	complete(t, token)
	for _, code = range token.(*paho.SubscribeToken).Result() {
	}
	return code
}

// processInOrder expects that each of n messages waits for the acknowledgement of the previous one.
func (w *worker) processInOrder(t *testing.T, b *brokertest.Broker, queue string, n int) {
	t.Helper()
	for i := range n {
		m := must.Receive(t, w.messages)
		var s queueState
		must.Eventually(t, "the previous acknowledgement", func() bool {
			b.API.Get(t, "/api/queues/%2F/"+queue, &s)
			return s.Messages <= n-i
		})
		if string(m.Payload()) != fmt.Sprint(i) || m.Qos() != 1 || s.Unacked != 1 || s.Ready != n-i-1 {
			t.Fatalf("delivery %d is %q with QoS %d, and the queue has %+v", i, m.Payload(), m.Qos(), s)
		}
		m.Ack()
	}
	await(t, b, queue, func(s queueState) bool { return s.Messages == 0 })
}

// publishToTopic publishes n messages of one key to the topic t/a.
func publishToTopic(t *testing.T, b *brokertest.Broker, n int, template amqp.Publishing) {
	ch := dialAMQP(t, b.AMQPURL)
	must.Succeed(t, ch.Confirm(false))
	for i := range n {
		template.Body = fmt.Append(nil, i)
		must.Get(ch.PublishWithDeferredConfirm("amq.topic", "t.a", false, false, template))(t).Wait()
	}
}

var persistent = amqp.Publishing{DeliveryMode: amqp.Persistent}

func hasQueue(b *brokertest.Broker, queue string) bool {
	status, _ := b.API.Request("GET", "/api/queues/%2F/"+queue, nil)
	return status == http.StatusOK
}

func awaitNoSessions(t *testing.T, b *brokertest.Broker) {
	must.Eventually(t, "the end of the sessions", func() bool {
		status, _ := b.API.Request("GET", "/api/mqtt/sessions/%2F/"+workerID, nil)
		return status == http.StatusNotFound
	})
}

func TestDeclaredSharedQueueOutlivesItsMembers(t *testing.T) {
	for name, leave := range map[string]func(*testing.T, *brokertest.Broker, *worker){
		"unsubscribe": func(t *testing.T, _ *brokertest.Broker, w *worker) { complete(t, w.Unsubscribe(sharedFilter)) },
		"disconnect": func(t *testing.T, b *brokertest.Broker, w *worker) {
			w.stop()
			awaitNoSessions(t, b)
		},
		"restart": func(t *testing.T, b *brokertest.Broker, _ *worker) {
			b.Stop(t)
			b.Start(t)
		},
		"crash": func(t *testing.T, b *brokertest.Broker, _ *worker) {
			b.Kill()
			b.Start(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := startForSubscribers(t)
			declare(t, b, sharedQueue, byTopic)
			w := connectWorker(t, b, true)
			w.subscribe(t, sharedFilter, 1)
			w.subscribe(t, "$share/g/plain", 1)
			declare(t, b, "commits-the-bindings", nil)
			leave(t, b, w)
			if !hasQueue(b, sharedQueue) {
				t.Fatal("the declared queue was deleted")
			}
			w = connectWorker(t, b, true)
			must.Eventually(t, "the deletion of MQTT's own queue", func() bool { return !hasQueue(b, "mqtt-shared-g%2Fplain") })
			publishToTopic(t, b, 4, persistent)
			w.subscribe(t, sharedFilter, 1)
			w.processInOrder(t, b, sharedQueue, 4)
		})
	}
}

func TestDeclaredSharedQueueOutlivesAFailover(t *testing.T) {
	cluster := brokertest.StartCluster(t, brokertest.Options{Listeners: subscribers})
	old := cluster.Leader(t)
	declare(t, old, sharedQueue, byTopic)
	connectWorker(t, old, true).subscribe(t, sharedFilter, 1)
	publishToTopic(t, old, 4, persistent)
	old.Kill()
	leader := cluster.Without(old).Leader(t)
	w := connectWorker(t, leader, true)
	w.subscribe(t, sharedFilter, 1)
	w.processInOrder(t, leader, sharedQueue, 4)
}

func TestDeclaredSessionQueueIsOnlyEmptied(t *testing.T) {
	b := startForSubscribers(t)
	declare(t, b, sessionQueue, byTopic)
	for _, clean := range []bool{false, true, true} {
		w := connectWorker(t, b, clean)
		publishToTopic(t, b, 1, persistent) // for the subscription of the previous session
		var s queueState
		b.API.Get(t, "/api/queues/%2F/"+sessionQueue, &s)
		if s.Messages != 0 {
			t.Fatalf("a new session has %+v", s)
		}
		w.subscribe(t, "t/#", 1)
		publishToTopic(t, b, 3, persistent)
		w.processInOrder(t, b, sessionQueue, 3)
		publishToTopic(t, b, 2, persistent)
		w.stop()
	}
	await(t, b, sessionQueue, func(s queueState) bool { return s.Messages == 0 })
}

func TestDeclaredQueueOutlivesASTOMPSubscription(t *testing.T) {
	b := startForSubscribers(t)
	declare(t, b, "declared", byTopic)
	conn := must.Get(stomp.Dial("tcp", b.Addr("stomp"), stomp.ConnOpt.Login("guest", "guest"), stomp.ConnOpt.Host("/")))(t)
	defer conn.MustDisconnect()
	header := stomp.SubscribeOpt.Header
	for queue, kept := range map[string]bool{"declared": true, "created": false} {
		sub := must.Get(conn.Subscribe("/topic/t", stomp.AckClientIndividual,
			header("durable", "true"), header("auto-delete", "false"), header("x-queue-name", queue)))(t)
		await(t, b, queue, func(s queueState) bool { return s.Consumers == 1 })
		must.Succeed(t, sub.Unsubscribe(header("durable", "true")))
		if hasQueue(b, queue) != kept {
			t.Errorf("queue %s: want kept = %v", queue, kept)
		}
	}
}

func TestMQTTDeliveriesKeepTheirSlots(t *testing.T) {
	b := startForSubscribers(t)
	qos2 := amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-mqtt-publish-qos": int8(2)}}
	for filter, queue := range map[string]string{sharedFilter: sharedQueue, "t/#": sessionQueue} {
		for name, template := range map[string]amqp.Publishing{"QoS 2": qos2, "transient": {}} {
			t.Run(queue+" "+name, func(t *testing.T) {
				declare(t, b, queue, byTopic)
				t.Cleanup(func() { b.API.Call(t, "DELETE", "/api/queues/%2F/"+queue, nil) })
				w := connectWorker(t, b, false)
				granted := w.subscribe(t, filter, 2)
				publishToTopic(t, b, 4, template)
				w.processInOrder(t, b, queue, 4)
				if lowered := w.subscribe(t, filter, 0); granted != 1 || lowered != 0x80 {
					t.Errorf("QoS 2 gets the code %#x, and QoS 0 gets %#x", granted, lowered)
				}
				complete(t, w.Unsubscribe(filter))
			})
		}
	}
}

func TestSubscriptionFromBeforeTheGroupsKeepsSlots(t *testing.T) {
	for _, qos := range []byte{0, 2} {
		t.Run(fmt.Sprint("QoS ", qos), func(t *testing.T) {
			b := startForSubscribers(t)
			w := connectWorker(t, b, false)
			w.subscribe(t, sharedFilter, qos)
			w.stop()
			b.API.Call(t, "DELETE", "/api/queues/%2F/"+sharedQueue, nil)
			declare(t, b, sharedQueue, byTopic)
			w = connectWorker(t, b, false)
			publishToTopic(t, b, 3, amqp.Publishing{})
			w.processInOrder(t, b, sharedQueue, 3)
			complete(t, w.Unsubscribe(sharedFilter))
			if !hasQueue(b, sharedQueue) {
				t.Error("the declared queue was deleted")
			}
		})
	}
}

func TestNoProtocolTakesAMessageWithoutAcknowledgement(t *testing.T) {
	b, ctx := startForSubscribers(t), t.Context()
	declare(t, b, "q", byCustomer)
	must.Succeed(t, fill(ctx, dialFire(t, b), "q", 1, func(int) (string, []byte) { return "a", nil }))
	errs := map[string]error{}
	_, errs["basic.consume"] = dialAMQP(t, b.AMQPURL).Consume("q", "", true, false, false, false, nil)
	_, _, errs["basic.get"] = dialAMQP(t, b.AMQPURL).Get("q", true)
	_, errs["FMQ1"] = dialFire(t, b).Subscribe(ctx, "q", fire.SubscribeOptions{NoAck: true})

	conn := must.Get(amqp10.Dial(ctx, b.AMQPURL, nil))(t)
	defer conn.Close()
	settled := &amqp10.ReceiverOptions{RequestedSenderSettleMode: amqp10.SenderSettleModeSettled.Ptr()}
	_, errs["AMQP 1.0"] = must.Get(conn.NewSession(ctx, nil))(t).NewReceiver(ctx, "/queues/q", settled)

	stompConn := must.Get(stomp.Dial("tcp", b.Addr("stomp"), stomp.ConnOpt.Login("guest", "guest"), stomp.ConnOpt.Host("/")))(t)
	defer stompConn.MustDisconnect()
	errs["STOMP"] = must.Receive(t, must.Get(stompConn.Subscribe("/amq/queue/q", stomp.AckAuto))(t).C).Err

	for protocol, err := range errs {
		if err == nil {
			t.Errorf("%s is not refused", protocol)
		}
	}
	await(t, b, "q", func(s queueState) bool { return s.Ready == 1 })
}

func TestShovelKeepsOrderInEveryAckMode(t *testing.T) {
	b := start(t)
	const keys, total = 3, 60
	for _, mode := range []string{"on-confirm", "on-publish", "no-ack"} {
		declare(t, b, mode, byCustomer)
		declare(t, b, "to-"+mode, nil)
		must.Succeed(t, fill(t.Context(), dialFire(t, b), mode, total, func(i int) (string, []byte) {
			return fmt.Sprint(i % keys), fmt.Append(nil, i%keys, i/keys)
		}))
		b.API.Call(t, "PUT", "/api/parameters/shovel/%2F/"+mode, arguments{"value": arguments{
			"src-uri": b.AMQPURL, "src-queue": mode, "dest-uri": b.AMQPURL, "dest-queue": "to-" + mode, "ack-mode": mode,
		}})
		deliveries := must.Get(dialAMQP(t, b.AMQPURL).Consume("to-"+mode, "", true, false, false, false, nil))(t)
		for seen := (progress{}); !seen.reached(keys, total/keys); {
			seen.add(t, string(must.Receive(t, deliveries).Body))
		}
	}
}
