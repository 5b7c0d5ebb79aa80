//go:build linux

package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	goamqp "github.com/Azure/go-amqp"
	"github.com/HdrHistogram/hdrhistogram-go"
	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
)

// client connects a publisher and a consumer. It passes each delivery to p.deliver, and returns the
// function that publishes without waiting for the broker.
type client func(ctx context.Context, p *pair) (publish func(body []byte) error, err error)

// pair is the state of one turn of a client library.
type pair struct {
	broker  *broker
	window  int
	slots   chan struct{} // holds one element for each undelivered message
	fail    context.CancelCauseFunc
	closers []func()
	start   time.Time

	mu        sync.Mutex
	latencies *hdrhistogram.Histogram // in µs; nil outside the measured time
}

// stampSize is the length of the send time, in hexadecimal, with which a body starts.
const stampSize = 16

var filler = bytes.Repeat([]byte{'x'}, bodySize-stampSize)

func (p *pair) deliver(body []byte) {
	var sent time.Duration
	stamp, err := hex.DecodeString(string(body[:min(len(body), stampSize)]))
	for _, b := range stamp {
		sent = sent<<8 | time.Duration(b)
	}
	if err != nil || len(body) != bodySize {
		p.fail(errors.New("a delivered body differs from the published one"))
	}
	p.mu.Lock()
	if p.latencies != nil {
		p.latencies.RecordValue((time.Since(p.start) - sent).Microseconds())
	}
	p.mu.Unlock()
	select {
	case <-p.slots:
	default:
		p.fail(errors.New("a message was delivered twice"))
	}
}

func (p *pair) record(h *hdrhistogram.Histogram) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latencies = h
}

// windowed publishes as fast as the client can, with at most window messages undelivered.
func windowed(window int, connect client) func(context.Context, *turn) error {
	return func(ctx context.Context, t *turn) error {
		ctx, cancel := context.WithTimeoutCause(ctx, patience+t.warmup+t.turn, errors.New("messages were not delivered"))
		defer cancel()
		p := &pair{broker: t.broker, window: window, slots: make(chan struct{}, window), start: time.Now()}
		ctx, p.fail = context.WithCancelCause(ctx)
		defer func() {
			for _, closeClient := range p.closers {
				closeClient()
			}
		}()
		publish, err := connect(ctx, p)
		if err != nil {
			return err
		}
		latencies := hdrhistogram.New(1, patience.Microseconds(), 3)
		p.publishFor(ctx, t.warmup, publish)
		t.begin()
		p.record(latencies)
		p.publishFor(ctx, t.turn, publish)
		p.record(nil)
		t.end()
		t.messages = float64(latencies.TotalCount())
		t.p50 = time.Duration(latencies.ValueAtQuantile(50)) * time.Microsecond
		t.p99 = time.Duration(latencies.ValueAtQuantile(99)) * time.Microsecond
		for len(p.slots) > 0 && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		return context.Cause(ctx)
	}
}

func (p *pair) publishFor(ctx context.Context, d time.Duration, publish func([]byte) error) {
	for until := time.Now().Add(d); time.Now().Before(until); {
		select {
		case p.slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		body := fmt.Appendf(make([]byte, 0, bodySize), "%016x", int64(time.Since(p.start)))
		body = append(body, filler...)
		if err := publish(body); err != nil {
			p.fail(err)
		}
	}
}

// channel opens a connection with amqp091-go.
func (p *pair) channel() (*amqp.Channel, error) { return p.channelAt(p.broker.address(amqpPort)) }

func (p *pair) channelAt(address string) (*amqp.Channel, error) {
	conn, err := amqp.Dial("amqp://" + address)
	if err != nil {
		return nil, err
	}
	p.closers = append(p.closers, func() { conn.Close() })
	return conn.Channel()
}

// queue declares a durable queue for this turn, on the leader. It is deleted before the clients close.
func (p *pair) queue() (name string, err error) {
	ch, err := p.channelAt(p.broker.nodeAddress(p.broker.leader, amqpPort))
	if err != nil {
		return "", err
	}
	name, kind := rand.Text(), "classic"
	if p.broker.quorum {
		kind = "quorum"
	}
	p.closers = append([]func(){func() { ch.QueueDelete(name, false, false, false) }}, p.closers...)
	_, err = ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": kind})
	return name, err
}

// amqp091 publishes to one queue and consumes from another. Without names it uses one new queue.
func amqp091(to, from string) client {
	return func(ctx context.Context, p *pair) (_ func([]byte) error, err error) {
		to, from := to, from
		if to == "" {
			to, err = p.queue()
			from = to
		}
		publisher, publisherErr := p.channel()
		consumer, consumerErr := p.channel()
		if err := cmp.Or(err, publisherErr, consumerErr); err != nil {
			return nil, err
		}
		if err := cmp.Or(publisher.Confirm(false), consumer.Qos(p.window, 0, false)); err != nil {
			return nil, err
		}
		deliveries, err := consumer.Consume(from, "", false, false, false, false, nil)
		if err != nil {
			return nil, err
		}
		go func() {
			for d := range deliveries {
				d.Ack(false)
				p.deliver(d.Body)
			}
		}()
		unconfirmed := make(chan struct{}, p.window)
		confirms := publisher.NotifyPublish(make(chan amqp.Confirmation, p.window))
		go func() {
			for c := range confirms {
				if <-unconfirmed; !c.Ack {
					p.fail(errors.New("the broker refused a message"))
				}
			}
		}()
		return func(body []byte) error {
			select {
			case unconfirmed <- struct{}{}:
			case <-ctx.Done():
			}
			return publisher.PublishWithContext(ctx, "", to, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
		}, nil
	}
}

func (p *pair) session(ctx context.Context) (*goamqp.Session, error) {
	conn, err := goamqp.Dial(ctx, "amqp://guest:guest@"+p.broker.address(amqpPort), nil)
	if err != nil {
		return nil, err
	}
	p.closers = append(p.closers, func() { conn.Close() })
	return conn.NewSession(ctx, nil)
}

// goAMQP uses AMQP 1.0. A durable message is accepted by the broker and by the consumer.
func goAMQP(durable bool) client {
	return func(ctx context.Context, p *pair) (func([]byte) error, error) {
		queue, err := p.queue()
		in, inErr := p.session(ctx)
		out, outErr := p.session(ctx)
		if err := cmp.Or(err, inErr, outErr); err != nil {
			return nil, err
		}
		mode := goamqp.SenderSettleModeSettled
		if durable {
			mode = goamqp.SenderSettleModeUnsettled
		}
		receiver, inErr := in.NewReceiver(ctx, "/queues/"+queue, &goamqp.ReceiverOptions{Credit: int32(p.window), RequestedSenderSettleMode: &mode})
		sender, outErr := out.NewSender(ctx, "/queues/"+queue, &goamqp.SenderOptions{SettlementMode: &mode})
		if err := cmp.Or(inErr, outErr); err != nil {
			return nil, err
		}
		receipts := make(chan goamqp.SendReceipt, p.window)
		go func() {
			for {
				m, err := receiver.Receive(ctx, nil)
				if err == nil && durable {
					err = cmp.Or(receiver.AcceptMessage(ctx, m), accepted(ctx, receipts))
				}
				if err != nil {
					p.fail(err)
					return
				}
				p.deliver(m.GetData())
			}
		}()
		return func(body []byte) error {
			m := &goamqp.Message{Header: &goamqp.MessageHeader{Durable: durable, Priority: 4}, Data: [][]byte{body}}
			if !durable {
				return sender.Send(ctx, m, nil)
			}
			receipt, err := sender.SendWithReceipt(ctx, m, nil)
			if err == nil {
				receipts <- receipt
			}
			return err
		}, nil
	}
}

func accepted(ctx context.Context, receipts <-chan goamqp.SendReceipt) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case receipt := <-receipts:
		state, err := receipt.Wait(ctx)
		if _, ok := state.(*goamqp.StateAccepted); !ok {
			return cmp.Or(err, errors.New("the broker did not accept a message"))
		}
		return nil
	}
}

// pahoMQTT uses MQTT 3.1.1 with clean sessions.
func pahoMQTT(qos byte) client {
	return func(_ context.Context, p *pair) (func([]byte) error, error) {
		wait := func(t paho.Token) error {
			t.Wait()
			return t.Error()
		}
		var clients [2]paho.Client
		for i := range clients {
			options := paho.NewClientOptions().AddBroker("tcp://" + p.broker.address(mqttPort)).SetClientID(rand.Text()[:20])
			c := paho.NewClient(options.SetUsername("guest").SetPassword(password)) // LavinMQ has no anonymous login
			if err := wait(c.Connect()); err != nil {
				return nil, err
			}
			clients[i] = c
			p.closers = append(p.closers, func() { c.Disconnect(1000) })
		}
		err := wait(clients[0].Subscribe("bench/a", qos, func(_ paho.Client, m paho.Message) { p.deliver(m.Payload()) }))
		return func(body []byte) error { return clients[1].Publish("bench/a", qos, false, body).Error() }, err
	}
}

// stomp makes one write per frame, as STOMP libraries do.
func stomp(_ context.Context, p *pair) (func([]byte) error, error) {
	queue, err := p.queue()
	if err != nil {
		return nil, err
	}
	const connect = "CONNECT\naccept-version:1.2\nhost:/\nlogin:guest\npasscode:guest\n\n\x00"
	destination := "destination:/amq/queue/" + queue + "\n"
	publisher, _, publisherErr := p.stompConnection(connect)
	_, in, err := p.stompConnection(connect, "SUBSCRIBE\nid:1\nreceipt:1\n"+destination+"\n\x00")
	if err := cmp.Or(publisherErr, err); err != nil {
		return nil, err
	}
	go func() {
		for {
			frame, err := in.ReadSlice(0)
			if err != nil {
				p.fail(err)
				return
			}
			_, body, _ := bytes.Cut(frame[:len(frame)-1], []byte("\n\n"))
			p.deliver(body)
		}
	}()
	return func(body []byte) error {
		_, err := fmt.Fprintf(publisher, "SEND\n%scontent-length:%d\n\n%s\x00", destination, len(body), body)
		return err
	}, nil
}

// stompConnection sends each request and reads its response.
func (p *pair) stompConnection(requests ...string) (net.Conn, *bufio.Reader, error) {
	conn, err := net.Dial("tcp", p.broker.address(stompPort))
	if err != nil {
		return nil, nil, err
	}
	p.closers = append(p.closers, func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(2 * patience))
	in := bufio.NewReaderSize(conn, 64<<10)
	for _, request := range requests {
		conn.Write([]byte(request)) // the read reports a failure
		response, err := in.ReadSlice(0)
		if err != nil || bytes.HasPrefix(bytes.TrimSpace(response), []byte("ERROR")) {
			return nil, nil, cmp.Or(err, fmt.Errorf("STOMP: %s", response))
		}
	}
	return conn, in, nil
}
