package crash

import (
	"bytes"
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// A transient backlog that fills the disk blocks its publisher. Consuming it unblocks the
// publisher, and every message arrives in order.
func TestPagingFillsTheDisk(t *testing.T) {
	const messages = 320 << 20 / spillBody
	b := brokertest.Start(t, brokertest.Options{Data: smallDisk(t, "256m") + "/data", Flags: []string{"--memory-limit", strconv.Itoa(spillLimit)}})
	defer time.AfterFunc(2*time.Minute, b.Kill).Stop()
	dial := func() (*amqp.Connection, *amqp.Channel) {
		conn, err := amqp.Dial(b.AMQPURL)
		must.Succeed(t, err)
		t.Cleanup(func() { conn.CloseDeadline(time.Now()) })
		ch, err := conn.Channel()
		must.Succeed(t, err)
		return conn, ch
	}
	conn, publisher := dial()
	blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 1000))
	_, err := publisher.QueueDeclare("q", false, false, false, false, nil)
	must.Succeed(t, err)
	go func() {
		for n := range uint64(messages) {
			if publisher.Publish("", "q", false, false, amqp.Publishing{Body: body(n, spillBody)}) != nil {
				return
			}
		}
	}()
	if got := <-blocked; got.Reason != "low on disk" && brokertest.RaceFactor == 1 {
		t.Fatalf("blocked: %+v\n%s", got, b.Output())
	}
	_, consumer := dial()
	must.Succeed(t, consumer.Qos(100, 0, false))
	deliveries, err := consumer.Consume("q", "", false, false, false, false, nil)
	must.Succeed(t, err)
	for n := range uint64(messages) {
		d := <-deliveries
		if !bytes.Equal(d.Body, body(n, spillBody)) {
			t.Fatalf("message %d is missing or out of order\n%s", n, b.Output())
		}
		must.Succeed(t, d.Ack(false))
	}
}
