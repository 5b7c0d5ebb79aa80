package conformance

import (
	"fmt"
	"strings"

	wire "github.com/firemq/firemq/frames/fmq1"
)

// The scenarios of the contract's rules for buffers, in spec/write-a-client.md.

// limitedQueue declares the quorum queue "q" with the messages "body-0" and so on.
func (s *scene) limitedQueue(limit, messages int) {
	s.queue("q", fields{"args": fields{"x-queue-type": "quorum", "x-delivery-limit": limit}})
	s.do("publish_many", fields{"key": "q", "count": messages})
}

func numbered(n int) string { return fmt.Sprint("body-", n) }

// awaitReady waits for a queue's length. Earlier deliveries have then reached the client.
func (s *scene) awaitReady(queue string, messages int) {
	s.eventually(fmt.Sprintf("%d ready messages in %s", messages, queue), func() bool {
		return same(s.do("declare_queue", fields{"name": queue, "passive": true})["messages"], messages)
	})
}

// holdDelivery publishes a message to "q" whose delivery stays in transit.
func (s *scene) holdDelivery(t *tap, body string) {
	t.holdBack(wire.OpDeliver)
	s.publish("", "q", body)
	s.must(t.await("the delivery", func() bool { return len(t.held) == 1 }))
}

// unsubscribeAhead passes on the held delivery only after the client has sent its request.
func (s *scene) unsubscribeAhead(t *tap, sub string) {
	t.holdBack(wire.OpOK)
	s.send("unsubscribe", fields{"sub": sub})
	s.must(t.await("the response to unsubscribe", func() bool { return len(t.held) == 2 }))
	s.must(t.release())
	s.receive("unsubscribe")
}

func releaseOnUnsubscribe(s *scene) {
	t := s.connectThrough(false)
	s.limitedQueue(0, 3)
	sub := s.subscribe("q", nil)
	s.ack(s.next(sub, numbered(0)))
	s.awaitReady("q", 0)
	s.holdDelivery(t, numbered(3))
	s.unsubscribeAhead(t, sub)
	s.cancelled(sub)
	for n := 1; n <= 3; n++ {
		s.equal("x-delivery-count", s.take("q", numbered(n)).Headers["x-delivery-count"], nil)
	}
}

func releaseOnClose(s *scene) {
	t := s.connectThrough(false)
	s.limitedQueue(1, 3)
	s.next(s.subscribe("q", nil), numbered(0))
	s.awaitReady("q", 0)
	s.holdDelivery(t, numbered(3))
	s.do("close", nil)
	s.connect()
	s.awaitReady("q", 4)
	s.equal("x-delivery-count of the received message", s.take("q", numbered(0)).Headers["x-delivery-count"], 1)
	for n := 1; n <= 3; n++ {
		s.equal("x-delivery-count", s.take("q", numbered(n)).Headers["x-delivery-count"], nil)
	}
}

func unsubscribeNoAck(s *scene) {
	t := s.connectThrough(false)
	s.queue("q", nil)
	s.publish("", "q", "buffered")
	sub := s.subscribe("q", fields{"no_ack": true})
	s.awaitReady("q", 0)
	s.holdDelivery(t, "in transit")
	s.unsubscribeAhead(t, sub)
	s.next(sub, "buffered")
	s.next(sub, "in transit")
	s.cancelled(sub)
}

func timeoutDropsBuffer(s *scene) {
	t := s.connectThrough(false)
	s.limitedQueue(1, 3)
	t.holdBack(wire.OpCancelled)
	sub := s.subscribe("q", fields{"args": fields{"x-consumer-timeout": 100}})
	s.next(sub, numbered(0))
	s.must(t.await("the cancellation", func() bool { return len(t.held) > 0 }))
	s.must(t.release())
	s.awaitReady("q", 3)
	s.cancelled(sub)
	s.equal("x-delivery-count of the late message", s.take("q", numbered(0)).Headers["x-delivery-count"], 1)
	s.equal("x-delivery-count", s.take("q", numbered(1)).Headers["x-delivery-count"], nil)
	s.do("unsubscribe", fields{"sub": sub})
	s.count("q", 1)
	s.equal("errors", s.do("errors", nil)["errors"], []any{})
}

func flowPermit(s *scene) {
	t := s.connectThrough(false)
	s.queue("q", nil)
	for seq := range 3 {
		s.must(t.send(wire.Append(nil, wire.OpFlow, &wire.Flow{Pause: true, UpTo: uint64(seq)})))
		s.count("q", seq) // its response follows the flow frame
		s.send("publish", fields{"key": "q"})
		if seq == 1 {
			s.waits("a publish beyond the permit")
		}
		s.must(t.send(wire.Append(nil, wire.OpFlow, &wire.Flow{Pause: true, UpTo: uint64(seq + 1)})))
		s.receive("publish")
	}
	s.must(t.send(wire.Append(nil, wire.OpFlow, &wire.Flow{Pause: true, UpTo: 4})))
	s.send("publish", fields{"key": "q", "body": strings.Repeat("x", wire.MaxPermitted)})
	s.waits("a publish that is too large for a permit")
	s.must(t.send(wire.Append(nil, wire.OpFlow, &wire.Flow{})))
	s.receive("publish")
}
