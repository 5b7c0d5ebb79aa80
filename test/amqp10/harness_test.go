// Package amqp10 tests AMQP 1.0 with unchanged clients. The same scenarios run against FireMQ and
// RabbitMQ.
package amqp10

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const timeout = time.Minute

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// target is a broker under test.
type target struct {
	url, api   string
	streamPort int
	pid        int
	firemq     *brokertest.Broker // nil for RabbitMQ
}

func startFireMQ(t testing.TB, data string, flags ...string) target {
	port := must(ports.Free(1))[0]
	b := brokertest.Start(t, brokertest.Options{Data: data, Flags: append(flags, fmt.Sprint("--stream=127.0.0.1:", port))})
	return target{url: b.AMQPURL, api: b.HTTPURL, streamPort: port, pid: b.Pid(), firemq: b}
}

func startRabbitMQ(t testing.TB) target {
	port := must(ports.Free(2))
	r := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Plugins: "rabbitmq_management,rabbitmq_stream", Conf: fmt.Sprintf(
		"management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = %d\nstream.listeners.tcp.1 = 127.0.0.1:%d\nstream.advertised_host = 127.0.0.1",
		port[0], port[1])})
	return target{url: r.AMQPURL, api: fmt.Sprint("http://127.0.0.1:", port[0]), streamPort: port[1], pid: r.Pid()}
}

// check and must end the scenario through a panic, which play reports as a test failure.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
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
	defer func() {
		if p := recover(); p != nil {
			t.Fatalf("%v\n%s", p, debug.Stack())
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	conn := must(amqp091.Dial(b.url))
	defer conn.Close()
	s := &scene{TB: t, target: b, ctx: ctx, channel: must(conn.Channel())}
	check(s.channel.Confirm(false))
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
	conn := must(amqp.Dial(s.ctx, url, o))
	s.Cleanup(func() { conn.Close() })
	return must(conn.NewSession(s.ctx, nil))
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
	brokertest.Eventually(s, timeout, what, ok)
}

func (s *scene) http(method, path, body string) string {
	request := must(http.NewRequestWithContext(s.ctx, method, s.api+path, strings.NewReader(body)))
	request.SetBasicAuth("guest", "guest")
	request.Close = true
	response := must(http.DefaultClient.Do(request))
	defer response.Body.Close()
	text := must(io.ReadAll(response.Body))
	if response.StatusCode >= 300 {
		s.Fatalf("%s %s: %s %s", method, path, response.Status, text)
	}
	return string(text)
}

// queue declares a durable queue with a new name.
func (s *scene) queue(args amqp091.Table) string {
	return must(s.channel.QueueDeclare(rand.Text(), true, false, false, false, args)).Name
}

func (s *scene) awaitReady(queue string, want int) {
	s.Helper()
	s.eventually(fmt.Sprint(want, " ready messages"), func() bool {
		return must(s.channel.QueueDeclarePassive(queue, true, false, false, false, nil)).Messages == want
	})
}

func (s *scene) sender(address string) *amqp.Sender {
	return must(s.session.NewSender(s.ctx, address, nil))
}

func (s *scene) receiver(queue string, o *amqp.ReceiverOptions) *amqp.Receiver {
	return must(s.session.NewReceiver(s.ctx, "/queues/"+queue, o))
}

func durable(body string) *amqp.Message {
	return &amqp.Message{Header: &amqp.MessageHeader{Durable: true, Priority: 4}, Data: [][]byte{[]byte(body)}}
}

// outcome sends a message and returns "Accepted", "Released" or "Rejected".
func (s *scene) outcome(sender *amqp.Sender, m *amqp.Message) string {
	receipt := must(sender.SendWithReceipt(s.ctx, m, nil))
	return strings.TrimPrefix(reflect.TypeOf(must(receipt.Wait(s.ctx))).Elem().Name(), "State")
}

func (s *scene) send(address string, messages ...*amqp.Message) {
	s.Helper()
	sender := s.sender(address)
	for _, m := range messages {
		s.equal("outcome at "+address, s.outcome(sender, m), "Accepted")
	}
	check(sender.Close(s.ctx))
}

func (s *scene) fill(queue string, bodies ...string) {
	for _, body := range bodies {
		s.send("/queues/"+queue, durable(body))
	}
}

func (s *scene) receive(r *amqp.Receiver, body string) *amqp.Message {
	s.Helper()
	m := must(r.Receive(s.ctx, nil))
	s.equal("body", string(m.GetData()), body)
	return m
}

func (s *scene) accept(r *amqp.Receiver, body string) *amqp.Message {
	s.Helper()
	m := s.receive(r, body)
	check(r.AcceptMessage(s.ctx, m))
	return m
}

func (s *scene) publish091(queue string, p amqp091.Publishing) {
	confirm := must(s.channel.PublishWithDeferredConfirm("", queue, false, false, p))
	s.equal("confirmed", must(confirm.WaitContext(s.ctx)), true)
}

// receive091 consumes one message over AMQP 0-9-1.
func (s *scene) receive091(queue string, args amqp091.Table) amqp091.Delivery {
	check(s.channel.Qos(1, 0, false))
	d, ok := <-must(s.channel.ConsumeWithContext(s.ctx, queue, rand.Text(), false, false, false, false, args))
	if !ok {
		s.Fatal("no delivery over AMQP 0-9-1")
	}
	check(s.channel.Cancel(d.ConsumerTag, false))
	check(d.Ack(false))
	return d
}
