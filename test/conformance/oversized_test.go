package conformance

import (
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/rawstream"
)

const largeBody = 2 << 20

// limitedBroker has a frame limit below largeBody, and a channel for publishing.
type limitedBroker struct {
	*brokertest.Broker
	ch *amqp091.Channel
}

func startLimited(t *testing.T, flags ...string) limitedBroker {
	b := brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Listeners: []string{"mqtt", "stomp", "stream"}, Flags: append(flags, "--max-frame", "100KiB")})
	return connectLimited(t, b)
}

func connectLimited(t *testing.T, b *brokertest.Broker) limitedBroker {
	conn := must.Get(amqp091.Dial(b.AMQPURL))(t)
	t.Cleanup(func() { conn.Close() })
	ch := must.Get(conn.Channel())(t)
	must.Succeed(t, ch.Confirm(false))
	return limitedBroker{b, ch}
}

// fill publishes a message with a large body and large headers, and then a small one.
func (b limitedBroker) fill(t *testing.T, exchange, key string) {
	for _, m := range []amqp091.Publishing{
		{Body: make([]byte, largeBody), Headers: amqp091.Table{"trace": strings.Repeat("x", 10_000)}},
		{Body: []byte("small")},
	} {
		m.DeliveryMode = amqp091.Persistent
		if !must.Get(b.ch.PublishWithDeferredConfirm(exchange, key, false, false, m))(t).Wait() {
			t.Fatal("the publish was refused")
		}
	}
}

func (b limitedBroker) awaitIdle(t *testing.T, queue string, ready int) {
	t.Helper()
	must.Eventually(t, fmt.Sprint(ready, " ready messages and no consumer"), func() bool {
		q := must.Get(b.ch.QueueDeclarePassive(queue, true, false, false, false, nil))(t)
		return q.Messages == ready && q.Consumers == 0
	})
}

// finding returns the zero value if the queue has no message that is too large.
func (b limitedBroker) finding(t *testing.T, queue string) api.Finding {
	return b.findingOf(t, "message-too-large", queue)
}

func (b limitedBroker) findingOf(t *testing.T, code, queue string) api.Finding {
	var report api.Report
	b.API.Get(t, "/api/health/report?patience=0", &report)
	for _, f := range report.Findings {
		if f.Code == code && strings.HasPrefix(f.Name, queue) {
			return f
		}
	}
	return api.Finding{}
}

// exchangeUntil sends a request, and disconnects when the response has the text.
func exchangeUntil(t *testing.T, address string, request []byte, text string) (response string) {
	conn := must.Get(net.Dial("tcp", address))(t)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	must.Get(conn.Write(request))(t)
	got := new(strings.Builder)
	for !strings.Contains(got.String(), text) {
		must.Get(io.CopyN(got, conn, 1))(t)
	}
	return got.String()
}

// askWithoutMaxDelivery acts like the SDKs of release 0.2.
func (b limitedBroker) askWithoutMaxDelivery(t *testing.T, op fmq1.Op, m fmq1.Header) (response string) {
	hello := fmq1.Append([]byte(fmq1.Preface), fmq1.OpHello, &fmq1.Hello{Ver: 1, Auth: fmq1.Auth{User: "guest", Pass: "guest"}})
	return exchangeUntil(t, b.Addr("fire"), fmq1.Append(hello, op, m), "does not fit")
}

func (b limitedBroker) receiveOverAMQP10(t *testing.T, queue string, mode amqp.SenderSettleMode) {
	conn := must.Get(amqp.Dial(t.Context(), b.AMQPURL, nil))(t)
	defer conn.Close()
	session := must.Get(conn.NewSession(t.Context(), nil))(t)
	options := &amqp.ReceiverOptions{MaxMessageSize: 1000, Credit: 10, RequestedSenderSettleMode: &mode}
	_, err := must.Get(session.NewReceiver(t.Context(), "/queues/"+queue, options))(t).Receive(t.Context(), nil)
	if err == nil || !strings.Contains(err.Error(), "message-size-exceeded") {
		t.Fatal("receive:", err)
	}
}

func TestOversizedMessageIsKeptAndReported(t *testing.T) {
	t.Parallel()
	b := startLimited(t)
	for _, c := range []struct {
		queue, cause  string
		deliveryLimit int
		attempt       func(t *testing.T, queue string)
	}{
		{"fmq1-subscribe", "frame limit of FMQ1", 0, func(t *testing.T, queue string) {
			b.askWithoutMaxDelivery(t, fmq1.OpSubscribe, &fmq1.Subscribe{RID: 1, Queue: queue, Credit: 1})
		}},
		{"fmq1-get", "frame limit of FMQ1", 0, func(t *testing.T, queue string) {
			b.askWithoutMaxDelivery(t, fmq1.OpGet, &fmq1.Get{RID: 1, Queue: queue, NoAck: true})
		}},
		{"amqp10-unsettled", "max-message-size of AMQP 1-0", 0, func(t *testing.T, queue string) {
			b.receiveOverAMQP10(t, queue, amqp.SenderSettleModeUnsettled)
		}},
		{"amqp10-settled", "max-message-size of AMQP 1-0", 0, func(t *testing.T, queue string) {
			b.receiveOverAMQP10(t, queue, amqp.SenderSettleModeSettled)
		}},
		{"amqp091-headers", "frame_max of AMQP 0-9-1", 0, func(t *testing.T, queue string) {
			conn := must.Get(amqp091.DialConfig(b.AMQPURL, amqp091.Config{FrameSize: 8192}))(t)
			defer conn.Close()
			ch := must.Get(conn.Channel())(t)
			must.Succeed(t, ch.Qos(1, 0, false))
			if deliveries, err := ch.Consume(queue, "", false, false, false, false, nil); err == nil { // or the frame has closed the connection
				<-deliveries
			}
		}},
		{"stomp-unstated", "close of a channel or connection", 20, func(t *testing.T, queue string) {
			request := "CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\nhost:/\n\n\x00" +
				"SUBSCRIBE\nid:1\nack:client\ndestination:/amq/queue/" + queue + "\n\n\x00"
			exchangeUntil(t, b.Addr("stomp"), []byte(request), "MESSAGE")
		}},
	} {
		t.Run(c.queue, func(t *testing.T) {
			args := amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": c.deliveryLimit}
			must.Get(b.ch.QueueDeclare(c.queue, true, false, false, false, args))(t)
			b.fill(t, "", c.queue)
			for range 3 {
				c.attempt(t, c.queue)
				b.awaitIdle(t, c.queue, 2)
			}
			b.AwaitLog(t, `too large for .*ctl move.* queue=`+c.queue+` .*seq=1 `)
			f := b.finding(t, c.queue)
			if !strings.Contains(f.Cause, "sequence number 1 ") || !strings.Contains(f.Cause, c.cause) {
				t.Fatalf("the finding is %+v", f)
			}
			b.runAdvice(t, f)
			b.awaitIdle(t, c.queue, 1)
			if d, _, err := b.ch.Get("too-large", true); len(d.Body) != largeBody {
				t.Errorf("the finding's commands moved %d bytes, error %v", len(d.Body), err)
			}
			if f := b.finding(t, c.queue); f.Code != "" {
				t.Errorf("after the move, the finding is %+v", f)
			}
		})
	}
}

func (b limitedBroker) runAdvice(t *testing.T, f api.Finding) {
	for _, command := range regexp.MustCompile(`"firemq ([^"]+)"`).FindAllStringSubmatch(f.Action, -1) {
		t.Log(brokertest.Run(t, "", nil, append(strings.Fields(command[1]), "--url", b.API.URL)...))
	}
}

// A crash shifts the sequence numbers of later messages.
func TestOversizedMessageCanBeMovedAfterACrash(t *testing.T) {
	t.Parallel()
	b := startLimited(t)
	must.Get(b.ch.QueueDeclare("q", true, false, false, false, nil))(t)
	b.Crash(t)
	b = connectLimited(t, b.Broker)
	b.fill(t, "", "q")
	b.askWithoutMaxDelivery(t, fmq1.OpGet, &fmq1.Get{RID: 1, Queue: "q"})
	b.awaitIdle(t, "q", 2)
	b.AwaitLog(t, `too large for .* seq=\d{16} `)
	b.runAdvice(t, b.finding(t, "q"))
	b.awaitIdle(t, "too-large", 1)
}

func TestOversizedStreamMessageIsReportedByOffset(t *testing.T) {
	t.Parallel()
	b := startLimited(t)
	must.Get(b.ch.QueueDeclare("s", true, false, false, false, amqp091.Table{"x-queue-type": "stream"}))(t)
	for _, body := range [][]byte{make([]byte, 105_000), []byte("small")} { // one read of the stream has both
		must.Get(b.ch.PublishWithDeferredConfirm("", "s", false, false, amqp091.Publishing{Body: body}))(t).Wait()
	}
	request := &fmq1.Subscribe{RID: 1, Queue: "s", Credit: 10, Args: fmq1.Map("\x81\xafx-stream-offset\xa5first")}
	if got := b.askWithoutMaxDelivery(t, fmq1.OpSubscribe, request); strings.Contains(got, "small") {
		t.Error("a later offset was delivered, so a commit would skip the message")
	}
	b.AwaitLog(t, `too large for .* queue=s .*offset=0 `)
	if f := b.finding(t, "s"); !strings.Contains(f.Cause, "at offset 0 ") || !strings.Contains(f.Action, "at offset 1.") {
		t.Errorf("the finding is %+v", f)
	}
}

func TestOversizedChunkIsReportedUnlessItsCreditReturns(t *testing.T) {
	t.Parallel()
	b := startLimited(t)
	const subscription, first = 0, 1
	for _, name := range []string{"accepted", "refused"} {
		must.Get(b.ch.QueueDeclare(name, true, false, false, false, amqp091.Table{"x-queue-type": "stream"}))(t)
		b.fill(t, "", name)
		c := rawstream.Dial(b.Addr("stream"), "guest")
		c.Call(rawstream.Request(stream.Subscribe).U8(subscription).Text(name).U16(first).U16(1), stream.OK)
		c.Receive(stream.Deliver)
		if name == "accepted" {
			c.Send(stream.Begin(nil, stream.Credit, 1).U8(subscription).U16(1))
			c.Receive(stream.Deliver)
		}
		must.Succeed(t, c.Err)
		c.Close()
		must.Eventually(t, "the end of the connection", func() bool { return len(connectionsOf(t, b.Broker)) == 1 })
		if f := b.finding(t, name); strings.Contains(f.Cause, "at offset 0 ") != (name == "refused") {
			t.Errorf("%s: the finding is %+v", name, f)
		}
	}
}

func TestOversizedMessageStillCountsForACapableClient(t *testing.T) {
	t.Parallel()
	b := startLimited(t)
	must.Get(b.ch.QueueDeclare("q", true, false, false, false, amqp091.Table{"x-queue-type": "quorum"}))(t)
	b.fill(t, "", "q")
	b.askWithoutMaxDelivery(t, fmq1.OpGet, &fmq1.Get{RID: 1, Queue: "q"})
	for _, want := range []string{"<nil>", "1"} {
		b.awaitIdle(t, "q", 2)
		conn := must.Get(amqp091.Dial(b.AMQPURL))(t)
		d, _, err := must.Get(conn.Channel())(t).Get("q", false)
		conn.Close()
		if got := fmt.Sprint(d.Headers["x-delivery-count"]); got != want || err != nil {
			t.Errorf("the delivery count is %s, want %s; error %v", got, want, err)
		}
	}
}

// setDeadLetterPolicy sends the dead letters of the matching queues to the queue "too-large".
func (b limitedBroker) setDeadLetterPolicy(t *testing.T, pattern string) {
	b.API.Call(t, "PUT", "/api/policies/%2F/keep", map[string]any{
		"pattern": pattern, "definition": map[string]any{"dead-letter-exchange": "", "dead-letter-routing-key": "too-large"},
	})
}

// recoverRetained checks that the large message survives a restart and a missing target.
func (b limitedBroker) recoverRetained(t *testing.T, queue string) {
	reported := func() bool {
		f := b.findingOf(t, "dead-letters-retained", queue)
		return strings.Contains(f.Cause, "retains 1 message ") && strings.Contains(f.Cause, "sequence number 1 ") && strings.Contains(f.Action, "replay")
	}
	must.Eventually(t, "the finding", reported)
	b.AwaitLog(t, `queue=`+queue+`.* sequence number 1 .*too large`)
	b.Stop(t)
	b.Start(t)
	must.Eventually(t, "the finding after a restart", reported)
	b.setDeadLetterPolicy(t, "^"+queue)
	b.Stop(t)
	b.Start(t)
	must.Eventually(t, "the finding while the target is missing", reported)
	b = connectLimited(t, b.Broker)
	must.Get(b.ch.QueueDeclare("too-large", true, false, false, false, nil))(t)
	b.awaitIdle(t, "too-large", 1)
	if d, _, err := b.ch.Get("too-large", true); len(d.Body) != largeBody {
		t.Errorf("the dead letter has %d bytes, error %v", len(d.Body), err)
	}
}

// disconnectWith closes a consumer of "q" that holds deliveries, and waits for the ready messages.
func (b limitedBroker) disconnectWith(t *testing.T, held, ready int) {
	t.Helper()
	conn := must.Get(amqp091.Dial(b.AMQPURL))(t)
	deliveries := must.Get(must.Get(conn.Channel())(t).Consume("q", "", false, false, false, false, nil))(t)
	for range held {
		<-deliveries
	}
	conn.Close()
	b.awaitIdle(t, "q", ready)
}

func TestOversizedMessagesDoNotDropThoseAheadOfThem(t *testing.T) {
	t.Parallel()
	const limit = 6
	b := startLimited(t)
	must.Get(b.ch.QueueDeclare("q", true, false, false, false, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": limit}))(t)
	must.Get(b.ch.PublishWithDeferredConfirm("", "q", false, false, amqp091.Publishing{}))(t).Wait()
	for range limit {
		b.disconnectWith(t, 1, 1)
	}
	for _, small := range []int{2, 3} {
		b.fill(t, "", "q")
		for range limit {
			b.disconnectWith(t, small+1, small+1)
		}
		b.disconnectWith(t, small+1, small)
	}
	must.Eventually(t, "a retained message is not reported as poison", func() bool {
		return b.findingOf(t, "redelivered-without-end", "q").Code == ""
	})
	b.disconnectWith(t, 3, 2) // without a large message, the limit applies again
}

func TestOversizedMessageOutlivesTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	b := startLimited(t)
	must.Get(b.ch.QueueDeclare("q", true, false, false, false, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 2}))(t)
	b.fill(t, "", "q")
	b.disconnectWith(t, 2, 2)
	b.disconnectWith(t, 2, 2)
	b.disconnectWith(t, 2, 1)
	if d, _, err := b.ch.Get("q", true); string(d.Body) != "small" {
		t.Fatalf("the next message has %d bytes, error %v", len(d.Body), err)
	}
	b.recoverRetained(t, "q")
}

func TestLargeMessageThatAConsumerRefusesIsDroppedAtTheLimit(t *testing.T) {
	t.Parallel()
	b := startLimited(t)
	must.Get(b.ch.QueueDeclare("q", true, false, false, false, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 0}))(t)
	b.fill(t, "", "q")
	d, _, err := b.ch.Get("q", false)
	must.Succeed(t, err)
	must.Succeed(t, d.Reject(true))
	b.AwaitLog(t, `dropped at the delivery limit.* queue=q `)
}

// publishToLimitedDevice fills the queue of a persistent MQTT session, and waits for the small message.
func (b limitedBroker) publishToLimitedDevice(t *testing.T) {
	received := make(chan string, 2)
	c := paho.NewClient(paho.ClientConfig{Conn: must.Get(net.Dial("tcp", b.Addr("mqtt")))(t), PacketTimeout: suiteLimit})
	c.AddOnPublishReceived(func(p paho.PublishReceived) (bool, error) {
		received <- string(p.Packet.Payload)
		return true, nil
	})
	must.Get(c.Connect(t.Context(), &paho.Connect{
		ClientID: "device", Username: "guest", UsernameFlag: true, Password: []byte("guest"), PasswordFlag: true,
		Properties: &paho.ConnectProperties{MaximumPacketSize: new(uint32(1000)), SessionExpiryInterval: new(uint32(3600))},
	}))(t)
	defer c.Disconnect(&paho.Disconnect{})
	must.Get(c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "firmware", QoS: 1}}}))(t)
	b.fill(t, "amq.topic", "firmware")
	if got := <-received; got != "small" {
		t.Fatalf("the device received %d bytes", len(got))
	}
}

func TestOversizedMQTTMessageIsReportedAndDeadLettered(t *testing.T) {
	t.Parallel()
	b := startLimited(t)
	must.Get(b.ch.QueueDeclare("too-large", true, false, false, false, nil))(t)
	b.setDeadLetterPolicy(t, "^mqtt-")
	b.publishToLimitedDevice(t)
	b.awaitIdle(t, "too-large", 1)
	b.AwaitLog(t, `maximum packet size.* topic=firmware .*dead-letter`)
	if f := b.finding(t, "mqtt-"); !strings.Contains(f.Cause, "Maximum Packet Size") || !strings.Contains(f.Action, "dead-letter") {
		t.Errorf("the finding is %+v", f)
	}
}

func TestOversizedMQTTMessageIsKeptWithoutAPolicy(t *testing.T) {
	t.Parallel()
	b := startLimited(t, "--mqtt-keep-oversized")
	b.publishToLimitedDevice(t)
	b.recoverRetained(t, "mqtt-")
}
