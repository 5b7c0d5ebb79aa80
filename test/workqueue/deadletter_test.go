package workqueue

import (
	"encoding/binary"
	"fmt"
	"maps"
	"runtime"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	deadLetterCount      = 60_000
	deadLetterPublishers = 3
)

// deadLetterCase makes every message leave the queue "source" for the queue "target".
type deadLetterCase struct {
	name           string
	types          []string
	source, target arguments
	relay          arguments // of a queue between the two, or nil
	settle         func(amqp.Delivery) error
	paged          bool // the broker restarts before the first settlement
	kept           int  // messages that length limits leave in the queues
}

func TestDeadLettersKeepTheirOrderOnABusyMachine(t *testing.T) {
	tier.Load(t)
	both, classic, quorum := []string{"classic", "quorum"}, []string{"classic"}, []string{"quorum"}
	reject := func(d amqp.Delivery) error { return d.Reject(false) }
	requeue := func(d amqp.Delivery) error { return d.Reject(true) }
	for _, c := range []deadLetterCase{
		{name: "expired", types: both, source: arguments{"x-message-ttl": 200}},
		{name: "rejected", types: both, settle: reject},
		{name: "rejected from disk", types: both, settle: reject, paged: true},
		{name: "displaced", types: both, source: arguments{"x-max-length": 100}, kept: 100},
		{name: "refused", types: classic, source: arguments{"x-max-length": 0, "x-overflow": "reject-publish-dlx"}},
		{name: "delivery limit", types: quorum, source: arguments{"x-delivery-limit": 0}, settle: requeue},
		{name: "expired or displaced", types: both, source: arguments{"x-message-ttl": 20, "x-max-length": 500}},
		{name: "expired, displaced or rejected", types: both, source: arguments{"x-message-ttl": 20, "x-max-length": 500}, settle: reject},
		{name: "chain", types: both, source: arguments{"x-message-ttl": 50}, relay: arguments{"x-message-ttl": 50, "x-max-length": 1000}},
		{
			name: "full target", types: quorum,
			source: arguments{"x-message-ttl": 50, "x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once"},
			target: arguments{"x-max-length": 200, "x-overflow": "reject-publish"},
		},
	} {
		for _, queueType := range c.types {
			t.Run(c.name+"/"+queueType, func(t *testing.T) { c.run(t, queueType) })
		}
	}
}

func (c deadLetterCase) run(t *testing.T, queueType string) {
	b := start(t)
	declareFeeder := func(name, next string, own arguments) {
		args := arguments{"x-queue-type": queueType, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": next}
		maps.Copy(args, own)
		declare(t, b, name, args)
	}
	declare(t, b, "target", c.target)
	if c.relay == nil {
		declareFeeder("source", "target", c.source)
	} else {
		declareFeeder("source", "relay", c.source)
		declareFeeder("relay", "target", c.relay)
	}
	keepBusy(t)
	if c.paged {
		publishNumbered(t, b, true).Wait()
		b.Stop(t)
		b.Start(t)
	}
	letters := consume(t, b, "target", 100)
	if c.settle != nil {
		deliveries := consume(t, b, "source", 300)
		go func() { // it ends with its connection
			for d := range deliveries {
				_ = c.settle(d) // a failure shows as a missing dead letter
			}
		}()
	}
	if !c.paged {
		defer publishNumbered(t, b, false).Wait()
	}
	c.expectInOrder(t, letters)
}

// expectInOrder compares each publisher's messages. A message leaves the head when it is delivered,
// and the queue when it is rejected, so rejected messages have an order only among themselves.
func (c deadLetterCase) expectInOrder(t *testing.T, letters <-chan amqp.Delivery) {
	type sequence struct {
		publisher byte
		rejected  bool
	}
	latest := map[sequence]uint32{}
	overtaken := 0
	deadline := time.After(2 * time.Minute)
	for received := range deadLetterCount - c.kept {
		select {
		case d, open := <-letters:
			if !open {
				t.Fatalf("the consumer has ended after %d dead letters", received)
			}
			s := sequence{d.Body[0], d.Headers["x-first-death-reason"] == "rejected"}
			number := binary.BigEndian.Uint32(d.Body[1:])
			if number <= latest[s] {
				overtaken++
			}
			latest[s] = max(latest[s], number)
			must.Succeed(t, d.Ack(false))
		case <-deadline:
			t.Fatalf("only %d dead letters have arrived", received)
		}
	}
	if overtaken > 0 {
		t.Errorf("%d dead letters have arrived twice or after a later one", overtaken)
	}
}

func consume(t *testing.T, b *brokertest.Broker, queue string, prefetch int) <-chan amqp.Delivery {
	ch := dialAMQP(t, b.AMQPURL)
	must.Succeed(t, ch.Qos(prefetch, 0, false))
	return must.Get(ch.Consume(queue, "", false, false, false, false, nil))(t)
}

// publishNumbered starts the publishers. They mix sizes, and delivery modes unless all must be
// persistent.
func publishNumbered(t *testing.T, b *brokertest.Broker, persistent bool) *sync.WaitGroup {
	running := new(sync.WaitGroup)
	for publisher := range deadLetterPublishers {
		ch := dialAMQP(t, b.AMQPURL)
		must.Succeed(t, ch.Confirm(false))
		running.Go(func() {
			err := publishSequence(ch, byte(publisher), persistent)
			if err != nil {
				t.Error(err)
			}
		})
	}
	return running
}

func publishSequence(ch *amqp.Channel, publisher byte, persistent bool) error {
	var last *amqp.DeferredConfirmation
	for i := range uint32(deadLetterCount / deadLetterPublishers) {
		m := amqp.Publishing{DeliveryMode: amqp.Transient, Body: binary.BigEndian.AppendUint32([]byte{publisher}, i+1)}
		if persistent || i/100%2 == 0 {
			m.DeliveryMode = amqp.Persistent
		}
		if i%199 == 0 {
			m.Body = append(m.Body, make([]byte, 200_000)...)
		}
		var err error
		last, err = ch.PublishWithDeferredConfirm("", "source", false, false, m)
		if err != nil {
			return fmt.Errorf("publish message %d: %w", i, err)
		}
	}
	last.Wait() // a nack is the normal response of a queue that refuses
	return nil
}

// keepBusy occupies every core until the test ends, so that the kernel preempts the broker's
// threads.
func keepBusy(t *testing.T) {
	ctx := t.Context()
	var running sync.WaitGroup
	for range runtime.NumCPU() {
		running.Go(func() {
			for ctx.Err() == nil {
				runtime.Gosched()
			}
		})
	}
	t.Cleanup(running.Wait)
}
