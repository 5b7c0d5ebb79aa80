//go:build linux

package clock

import (
	"io"
	"net"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// After a step forward, each test waits for a short timeout of the same kind. The broker has then
// checked the long one too.

func (r *rig) awaitClose(conn net.Conn) {
	r.t.Helper()
	_, err := io.Copy(io.Discard, conn)
	must.Succeed(r.t, err)
}

func TestInteropStepForwardKeepsConnections(t *testing.T) {
	r := newRig(t)
	ch, mqtt := r.channel(), r.mqtt("healthy", 60)
	r.awaitClose(r.mqtt("before", 1)) // the others are idle now
	r.clock.Set(3 * time.Minute)
	r.awaitClose(r.mqtt("after", 1))
	must.Succeed(t, ch.Qos(1, 0, false))
	r.exchange(mqtt, "\xc0\x00", "\xd0\x00")
}

// hold leaves a delivery unacknowledged, and returns the channel and the notification of its end.
func (r *rig) hold(queue string, timeout time.Duration) (*amqp.Channel, <-chan *amqp.Error) {
	ch := r.channel()
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	r.declare(ch, queue, amqp.Table{"x-consumer-timeout": timeout.Milliseconds()})
	r.publish(ch, queue, 1)
	_, ok, err := ch.Get(queue, false)
	if !ok {
		r.t.Fatalf("no message: %v", err)
	}
	return ch, closed
}

func (r *rig) awaitAckTimeout(closed <-chan *amqp.Error) {
	r.t.Helper()
	if e := must.Receive(r.t, closed); e.Code != amqp.PreconditionFailed {
		r.t.Fatal(e)
	}
}

func TestInteropStepForwardKeepsDeliveries(t *testing.T) {
	r := newRig(t)
	ch, _ := r.hold("long", time.Minute)
	r.clock.Set(90 * time.Second) // within the heartbeat timeout
	_, closed := r.hold("short", time.Second)
	r.awaitAckTimeout(closed)
	must.Succeed(t, ch.Qos(1, 0, false))
}

func (r *rig) awaitDeletion(queue string) {
	r.t.Helper()
	must.Within(r.t, patience, "the deletion of "+queue, func() bool { return !r.hasQueue(queue) })
}

func TestInteropStepForwardKeepsUnusedQueues(t *testing.T) {
	r := newRig(t)
	r.declare(r.channel(), "long", amqp.Table{"x-expires": 600_000})
	r.clock.Set(time.Hour)
	r.declare(r.channel(), "short", amqp.Table{"x-expires": 100})
	r.awaitDeletion("short")
	if !r.hasQueue("long") {
		t.Error("the step deleted a queue")
	}
}

// signalsReads reports each read from a connection.
type signalsReads struct {
	net.Conn
	reads chan struct{}
}

func (c signalsReads) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		select {
		case c.reads <- struct{}{}:
		default:
		}
	}
	return n, err
}

func TestInteropStepBackKeepsHeartbeats(t *testing.T) {
	r := newRig(t)
	reads := make(chan struct{}, 1)
	conn, err := amqp.DialConfig(r.AMQPURL, amqp.Config{Heartbeat: 4 * time.Second, Dial: func(network, address string) (net.Conn, error) {
		socket, err := net.Dial(network, address)
		return signalsReads{socket, reads}, err
	}})
	must.Succeed(t, err)
	defer conn.Close()
	r.awaitClose(r.mqtt("before", 1)) // the broker has noted the time of its last write
	silent := r.mqtt("silent", 2)
	r.clock.Set(-10 * time.Minute)
	for range 3 { // the first was read before the step
		must.Receive(t, reads)
	}
	r.awaitClose(silent)
}

func TestInteropStepBackKeepsAckTimeouts(t *testing.T) {
	r := newRig(t)
	_, closed := r.hold("q", 2*time.Second)
	r.clock.Set(-year)
	r.awaitAckTimeout(closed)
}

func TestInteropStepBackKeepsQueueExpiry(t *testing.T) {
	r := newRig(t)
	r.declare(r.channel(), "q", amqp.Table{"x-expires": 2000})
	r.clock.Set(-year)
	r.awaitDeletion("q")
}

func TestInteropStepBackKeepsMQTTSessionExpiry(t *testing.T) {
	r := newRig(t)
	r.clock.Set(-year)
	queues := func() int {
		var list []any
		r.API.Get(r.t, "/api/queues", &list)
		return len(list)
	}
	conn := r.mqtt("gone", 60)
	if queues() == 0 {
		t.Fatal("the session has no queue")
	}
	conn.Close()
	must.Within(t, patience, "the session expires", func() bool { return queues() == 0 })
}
