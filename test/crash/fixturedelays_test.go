package crash

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// populateDelays stores what format 10 added. The delays are as long as possible.
func (s *session) populateDelays() {
	const century = int64(100 * 365 * 86_400_000)
	s.declare("retrying", amqp.Table{"x-queue-type": "quorum", "x-delayed-retry-type": "failed", "x-delayed-retry-min": century})
	s.publish("retrying", "retry")
	for _, failed := range []bool{false, true} {
		d, _, err := s.ch.Get("retrying", false)
		must.Succeed(s.t, err)
		if failed {
			must.Succeed(s.t, d.Reject(true))
		} else {
			must.Succeed(s.t, d.Nack(false, true))
		}
	}
	s.send("", "retrying", amqp.Publishing{Priority: 7, Body: []byte("urgent")})
	must.Succeed(s.t, s.ch.ExchangeDeclare("holding", "x-delayed-message", true, false, false, false,
		amqp.Table{"x-delayed-type": "fanout", "x-delayed-routing": "when-due"}))
	s.send("holding", "", amqp.Publishing{DeliveryMode: amqp.Transient, Headers: amqp.Table{"x-delay": century}, Body: []byte("held")})
}

func (s *session) verifyDelays() {
	mentions(s.t, s.get("/exchanges/%2F/holding/messages"), `"held"`)
	mentions(s.t, s.get("/queues/%2F/retrying"), `"messages_by_priority":{"7":1}`)
	s.api(200, "POST", "/queues/%2F/retrying/retries/release", "") // whether it still waits depends on the clock
	d, _, err := s.ch.Get("retrying", true)
	if string(d.Body) != "retry" || fmt.Sprint(d.Headers["x-delivery-count"]) != "2" {
		s.t.Errorf("queue retrying has %q with headers %v (%v)", d.Body, d.Headers, err)
	}
}
