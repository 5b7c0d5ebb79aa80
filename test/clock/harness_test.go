//go:build linux

// Package clock tests a broker process whose wall clock steps.
package clock

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

const (
	patience = 30 * time.Second
	year     = 365 * 24 * time.Hour
)

type rig struct {
	*brokertest.Broker
	t     *testing.T
	clock *brokertest.Clock
	data  string
}

func newRig(t *testing.T) *rig {
	t.Parallel()
	r := &rig{t: t, clock: brokertest.NewClock(t), data: t.TempDir()}
	r.start()
	return r
}

func (r *rig) start() {
	flags := []string{"--mqtt=127.0.0.1:0", "--mqtt-max-session-expiry=1s"}
	r.Broker = r.clock.Start(r.t, brokertest.Options{Data: r.data, Flags: flags})
}

// channel opens a connection with a heartbeat of one minute.
func (r *rig) channel() *amqp.Channel {
	conn, err := amqp.DialConfig(r.AMQPURL, amqp.Config{Heartbeat: time.Minute})
	must.Succeed(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must.Succeed(r.t, err)
	must.Succeed(r.t, ch.Confirm(false))
	return ch
}

func (r *rig) declare(ch *amqp.Channel, queue string, args amqp.Table) {
	_, err := ch.QueueDeclare(queue, true, false, false, false, args)
	must.Succeed(r.t, err)
}

func (r *rig) publish(ch *amqp.Channel, queue string, size int) {
	confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: make([]byte, size)})
	must.Succeed(r.t, err)
	if !confirm.Wait() {
		r.t.Fatal("the publish was not confirmed")
	}
}

func (r *rig) hasQueue(name string) bool {
	status, text := r.API.Request("GET", "/api/queues/%2F/"+name, nil)
	if status != http.StatusOK && status != http.StatusNotFound {
		r.t.Fatalf("look for the queue %s: status %d: %s", name, status, text)
	}
	return status == http.StatusOK
}

// mqtt connects an MQTT 3.1.1 client with a persistent session and a subscription.
func (r *rig) mqtt(id string, keepAliveSeconds byte) net.Conn {
	conn, err := net.Dial("tcp", r.Addr("mqtt"))
	must.Succeed(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(patience))
	connect := fmt.Sprintf("\x00\x04MQTT\x04\xc0\x00%c\x00%c%s\x00\x05guest\x00\x05guest", keepAliveSeconds, len(id), id)
	r.exchange(conn, fmt.Sprintf("\x10%c%s", len(connect), connect), "\x20\x02\x00\x00")
	r.exchange(conn, "\x82\x06\x00\x01\x00\x01t\x01", "\x90\x03\x00\x01\x01")
	return conn
}

func (r *rig) exchange(conn net.Conn, request, response string) {
	r.t.Helper()
	_, err := io.WriteString(conn, request)
	must.Succeed(r.t, err)
	got := make([]byte, len(response))
	_, err = io.ReadFull(conn, got)
	if err != nil || string(got) != response {
		r.t.Fatalf("the response to %q is %q, %v", request, got, err)
	}
}
