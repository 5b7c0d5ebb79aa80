// Package amqp10 tests AMQP 1.0 with unchanged clients. The same scenarios run against FireMQ and
// RabbitMQ.
package amqp10

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const timeout = must.Timeout

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// target is a broker under test.
type target struct {
	url, stream string
	api         brokertest.API
	firemq      *brokertest.Broker // nil for RabbitMQ
}

func startFireMQ(t testing.TB, data string, flags ...string) target {
	b := brokertest.Start(t, brokertest.Options{Data: data, Flags: flags, Listeners: []string{"stream"}})
	return target{url: b.AMQPURL, stream: b.Addr("stream"), api: b.API, firemq: b}
}

func startRabbitMQ(t testing.TB) target {
	r := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Listeners: []string{"http", "stream"}})
	return target{url: r.AMQPURL, stream: r.Addr("stream"), api: r.API}
}

// scene is one run of a scenario, with a connection in each AMQP version.
type scene struct {
	testing.TB
	target
	ctx     context.Context
	session *amqp.Session
	channel *amqp091.Channel
}

func (b target) play(t testing.TB, scenario func(*scene)) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	conn := must.Get(amqp091.Dial(b.url))(t)
	defer conn.Close()
	s := &scene{TB: t, target: b, ctx: ctx, channel: must.Get(conn.Channel())(t)}
	must.Succeed(t, s.channel.Confirm(false))
	s.session = s.connect(b.url, nil)
	scenario(s)
}

func (b target) playAll(t *testing.T, scenarios map[string]func(*scene)) {
	for name, scenario := range scenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b.play(t, scenario)
		})
	}
}

func (s *scene) connect(url string, o *amqp.ConnOptions) *amqp.Session {
	conn := must.Get(amqp.Dial(s.ctx, url, o))(s)
	s.Cleanup(func() { conn.Close() })
	return must.Get(conn.NewSession(s.ctx, nil))(s)
}

// urlAs replaces the credentials, which include the "@".
func (s *scene) urlAs(credentials string) string {
	return strings.Replace(s.url, "guest:guest@", credentials, 1)
}

func (s *scene) equal(what string, got, want any) {
	if s.Helper(); !reflect.DeepEqual(got, want) {
		s.Errorf("%s:\n got %.2000s\nwant %.2000s", what, fmt.Sprintf("%T %+[1]v", got), fmt.Sprintf("%T %+[1]v", want))
	}
}

func (s *scene) fails(err error, want amqp.ErrCond) {
	s.Helper()
	if e, ok := errors.AsType[*amqp.Error](err); !ok || e.Condition != want {
		s.Errorf("got error %v, want %s", err, want)
	}
}

func (s *scene) eventually(what string, ok func() bool) {
	s.Helper()
	must.Eventually(s, what, ok)
}

// queue declares a durable queue with a new name.
func (s *scene) queue(args amqp091.Table) string {
	return must.Get(s.channel.QueueDeclare(rand.Text(), true, false, false, false, args))(s).Name
}

func (s *scene) awaitReady(queue string, want int) {
	s.Helper()
	s.eventually(fmt.Sprint(want, " ready messages"), func() bool {
		return must.Get(s.channel.QueueDeclarePassive(queue, true, false, false, false, nil))(s).Messages == want
	})
}

func (s *scene) sender(address string) *amqp.Sender {
	return must.Get(s.session.NewSender(s.ctx, address, nil))(s)
}

func (s *scene) receiver(queue string, o *amqp.ReceiverOptions) *amqp.Receiver {
	return must.Get(s.session.NewReceiver(s.ctx, "/queues/"+queue, o))(s)
}

func durable(body string) *amqp.Message {
	return &amqp.Message{Header: &amqp.MessageHeader{Durable: true, Priority: 4}, Data: [][]byte{[]byte(body)}}
}

// outcome sends a message and returns "Accepted", "Released" or "Rejected".
func (s *scene) outcome(sender *amqp.Sender, m *amqp.Message) string {
	receipt := must.Get(sender.SendWithReceipt(s.ctx, m, nil))(s)
	return strings.TrimPrefix(reflect.TypeOf(must.Get(receipt.Wait(s.ctx))(s)).Elem().Name(), "State")
}

func (s *scene) send(address string, messages ...*amqp.Message) {
	s.Helper()
	sender := s.sender(address)
	for _, m := range messages {
		s.equal("outcome at "+address, s.outcome(sender, m), "Accepted")
	}
	must.Succeed(s, sender.Close(s.ctx))
}

func (s *scene) fill(queue string, bodies ...string) {
	for _, body := range bodies {
		s.send("/queues/"+queue, durable(body))
	}
}

func (s *scene) receive(r *amqp.Receiver, body string) *amqp.Message {
	s.Helper()
	m := must.Get(r.Receive(s.ctx, nil))(s)
	s.equal("body", string(m.GetData()), body)
	return m
}

func (s *scene) accept(r *amqp.Receiver, body string) *amqp.Message {
	s.Helper()
	m := s.receive(r, body)
	must.Succeed(s, r.AcceptMessage(s.ctx, m))
	return m
}

func (s *scene) publish091(queue string, p amqp091.Publishing) {
	confirm := must.Get(s.channel.PublishWithDeferredConfirm("", queue, false, false, p))(s)
	s.equal("confirmed", must.Get(confirm.WaitContext(s.ctx))(s), true)
}

// receive091 consumes one message over AMQP 0-9-1.
func (s *scene) receive091(queue string, args amqp091.Table) amqp091.Delivery {
	must.Succeed(s, s.channel.Qos(1, 0, false))
	d, ok := <-must.Get(s.channel.ConsumeWithContext(s.ctx, queue, rand.Text(), false, false, false, false, args))(s)
	if !ok {
		s.Fatal("no delivery over AMQP 0-9-1")
	}
	must.Succeed(s, s.channel.Cancel(d.ConsumerTag, false))
	must.Succeed(s, d.Ack(false))
	return d
}
