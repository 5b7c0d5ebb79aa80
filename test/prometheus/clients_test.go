package prometheus

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"

	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// A roundTrip publishes one message, receives it and acknowledges it.
type roundTrip func() error

func declare(t *testing.T, ch *amqp.Channel, name, kind string) {
	t.Helper()
	_, err := ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": kind})
	must.Succeed(t, err)
}

// fill publishes n messages. The next synchronous call on ch follows them.
func fill(ch *amqp.Channel, exchange, key string, n int) error {
	for range n {
		err := ch.Publish(exchange, key, false, false, amqp.Publishing{Body: []byte("x")})
		if err != nil {
			return err
		}
	}
	return nil
}

func receive[T any](from <-chan T) (v T, err error) {
	select {
	case v = <-from:
		return v, nil
	case <-time.After(limit):
		return v, errors.New("no message was delivered")
	}
}

// fromStart makes a stream consumer independent of whether it starts before the first publish.
func fromStart(kind string) amqp.Table {
	if kind != "stream" {
		return nil
	}
	return amqp.Table{"x-stream-offset": "first"}
}

func amqpClient(t *testing.T, conn *amqp.Connection, kind string) roundTrip {
	t.Helper()
	ch, queue := channel(t, conn), "amqp-"+kind
	declare(t, ch, queue, kind)
	must.Succeed(t, ch.Qos(100, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, fromStart(kind))
	must.Succeed(t, err)
	return func() error {
		err := fill(ch, "", queue, 1)
		if err != nil {
			return err
		}
		d, err := receive(deliveries)
		if err != nil {
			return err
		}
		return d.Ack(false)
	}
}

func amqp10Client(t *testing.T, a addresses, kind string) roundTrip {
	t.Helper()
	queue := "amqp10-" + kind
	declare(t, channel(t, dial(t, a.amqpURL)), queue, kind)
	conn, err := amqp10.Dial(t.Context(), a.amqpURL, nil)
	must.Succeed(t, err)
	t.Cleanup(func() { conn.Close() })
	session, err := conn.NewSession(t.Context(), nil)
	must.Succeed(t, err)
	receiver, err := session.NewReceiver(t.Context(), "/queues/"+queue, &amqp10.ReceiverOptions{Credit: 100})
	must.Succeed(t, err)
	sender, err := session.NewSender(t.Context(), "/queues/"+queue, nil)
	must.Succeed(t, err)
	return func() error {
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		err := sender.Send(ctx, amqp10.NewMessage([]byte("x")), nil)
		if err != nil {
			return err
		}
		m, err := receiver.Receive(ctx, nil)
		if err != nil {
			return err
		}
		return receiver.AcceptMessage(ctx, m)
	}
}

func done(token paho.Token) error {
	if !token.WaitTimeout(limit) {
		return errors.New("no MQTT response")
	}
	return token.Error()
}

func dialMQTT(t *testing.T, a addresses, id string, clean bool) paho.Client {
	t.Helper()
	c := paho.NewClient(paho.NewClientOptions().AddBroker("tcp://" + a.mqtt).SetClientID(id).
		SetUsername("guest").SetPassword("guest").SetCleanSession(clean).SetProtocolVersion(4).SetAutoReconnect(false))
	must.Succeed(t, done(c.Connect()))
	t.Cleanup(func() { c.Disconnect(1000) })
	return c
}

// offlineSession leaves a session that is subscribed to a topic.
func offlineSession(t *testing.T, a addresses, id, topic string) {
	t.Helper()
	c := dialMQTT(t, a, id, false)
	must.Succeed(t, done(c.Subscribe(topic, 1, nil)))
	c.Disconnect(1000)
}

func mqttClient(t *testing.T, a addresses) roundTrip {
	t.Helper()
	c, received := dialMQTT(t, a, "online", true), make(chan struct{}, 1)
	must.Succeed(t, done(c.Subscribe("news", 1, func(paho.Client, paho.Message) { received <- struct{}{} })))
	return func() error {
		err := done(c.Publish("news", 1, false, "x"))
		if err == nil {
			_, err = receive(received)
		}
		return err
	}
}

func stompClient(t *testing.T, a addresses, kind string) roundTrip {
	t.Helper()
	queue := "stomp-" + kind
	declare(t, channel(t, dial(t, a.amqpURL)), queue, kind)
	conn, err := net.Dial("tcp", a.stomp)
	must.Succeed(t, err)
	t.Cleanup(func() { conn.Close() })
	in := bufio.NewReader(conn)
	call := func(frame, want string) (string, error) {
		conn.SetDeadline(time.Now().Add(limit))
		fmt.Fprint(conn, frame, "\x00")
		response, err := in.ReadString(0)
		if err == nil && !strings.HasPrefix(strings.TrimSpace(response), want) {
			err = fmt.Errorf("got %q, want %s", response, want)
		}
		return response, err
	}
	_, err = call("CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n", "CONNECTED")
	must.Succeed(t, err)
	_, err = call("SUBSCRIBE\nid:0\nack:client-individual\nprefetch-count:100\nreceipt:r\ndestination:/amq/queue/"+queue+"\n\n", "RECEIPT")
	must.Succeed(t, err)
	return func() error {
		message, err := call("SEND\ndestination:/amq/queue/"+queue+"\n\nx", "MESSAGE")
		if err != nil {
			return err
		}
		_, rest, _ := strings.Cut(message, "\nack:")
		id, _, _ := strings.Cut(rest, "\n")
		_, err = call("ACK\nreceipt:r\nid:"+id+"\n\n", "RECEIPT")
		return err
	}
}

func dialStream(t *testing.T, a addresses) *rawstream.Client {
	c := rawstream.Dial(a.stream, "guest")
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(10 * limit))
	return c
}

// subscribeStream reads a stream from its first offset over the stream protocol.
func subscribeStream(t *testing.T, a addresses, stream, name string, credit uint16) *rawstream.Client {
	t.Helper()
	c := dialStream(t, a)
	c.Call(rawstream.Request(wire.Subscribe).U8(0).Text(stream).U16(1).U16(credit).Map("name", name), wire.OK)
	must.Succeed(t, c.Err)
	return c
}

func streamClient(t *testing.T, a addresses) roundTrip {
	t.Helper()
	declare(t, channel(t, dial(t, a.amqpURL)), "native", "stream")
	consumer, publisher := subscribeStream(t, a, "native", "reader", 100), dialStream(t, a)
	publisher.Call(rawstream.Request(wire.DeclarePublisher).U8(0).Text("").Text("native"), wire.OK)
	id := uint64(0)
	return func() error {
		const message = "\x00\x53\x75\xa0\x01x" // an AMQP 1.0 data section
		id++
		publisher.Send(append(wire.Begin(nil, wire.Publish, 1).U8(0).U32(1).U64(id).U32(uint32(len(message))), message...))
		publisher.Receive(wire.PublishConfirm)
		consumer.Receive(wire.Deliver)
		consumer.Send(wire.Begin(nil, wire.Credit, 1).U8(0).U16(1))
		return errors.Join(publisher.Err, consumer.Err)
	}
}

func fireClient(t *testing.T, s *site, kind string) roundTrip {
	t.Helper()
	queue := "fire-" + kind
	declare(t, channel(t, dial(t, s.AMQPURL)), queue, kind)
	c, err := brokertest.DialFire(t.Context(), s.FireURL)
	must.Succeed(t, err)
	t.Cleanup(func() { c.Close() })
	subscription, err := c.Subscribe(context.Background(), queue, fire.SubscribeOptions{})
	must.Succeed(t, err)
	return func() error {
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		err := c.Publish(ctx, fire.Message{Key: queue, Body: []byte("x")})
		if err != nil {
			return err
		}
		d, err := subscription.Next(ctx)
		if err != nil {
			return err
		}
		return d.Ack()
	}
}
