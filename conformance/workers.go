package conformance

import (
	amqp "github.com/rabbitmq/amqp091-go"

	wire "github.com/firemq/firemq/frames/fmq1"
)

// workerStops checks one way to end a worker that has a backlog. With a delivery limit of 0, any
// return that counted would remove its message.
func workerStops(how string) func(*scene) {
	return func(s *scene) {
		const queued, prefetch, handled = 500, 100, 3
		s.connect()
		s.limitedQueue(0, queued)
		sub := s.subscribe("q", fields{"prefetch": prefetch})
		s.awaitReady("q", queued-prefetch)
		r := s.do("work", fields{"sub": sub, "count": handled, "stop": how})
		s.equal("handled messages", r["handled"], handled)
		s.do("close", nil)
		s.connect()
		s.awaitReady("q", queued-handled)
		s.equal("x-delivery-count", s.take("q", numbered(handled)).Headers["x-delivery-count"], nil)
	}
}

// publishSizes queues messages over AMQP, which has no frame limit for a body.
func (s *scene) publishSizes(queue string, sizes ...int) (total int) {
	ch := s.amqp()
	for _, size := range sizes {
		s.must(ch.Publish("", queue, false, false, amqp.Publishing{Body: make([]byte, size)}))
		total += size
	}
	s.awaitReady(queue, len(sizes))
	return total
}

func largeDelivery(s *scene) {
	s.connect()
	s.queue("q", nil)
	total := s.publishSizes("q", 128<<20, 1)
	r := s.do("work", fields{"sub": s.subscribe("q", nil), "count": 2})
	s.equal("handled messages", r["handled"], 2)
	s.equal("body bytes", r["bytes"], total)
}

// editHello has the broker see another hello, as if it ignored a part.
func (t *tap) editHello(edit func(*wire.Hello)) {
	t.set(func() { t.edit = editing(wire.OpHello, edit) })
}

func largeDeliveryRefused(s *scene) {
	s.connect()
	s.limitedQueue(0, 0)
	s.publishSizes("q", 1, 17<<20)
	s.do("close", nil)
	for _, unsubscribes := range []bool{false, true} {
		t := s.tap()
		t.editHello(func(m *wire.Hello) { m.MaxDelivery = 0 })
		t.holdBack(wire.OpCancelled)
		s.do("connect", fields{"url": s.urlThrough(t, "guest:guest@", "")})
		sub := s.subscribe("q", nil)
		s.must(t.await("the cancellation", func() bool { return len(t.held) > 0 }))
		s.must(t.release())
		s.awaitReady("q", 1) // the small message is in the client's buffer
		if unsubscribes {
			s.do("unsubscribe", fields{"sub": sub})
			s.awaitReady("q", 2)
			s.cancelled(sub)
		}
		s.do("close", nil)
	}
}
