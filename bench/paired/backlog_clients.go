//go:build linux

package main

import (
	"bufio"
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
)

// These clients do what package bench cannot: they vary the properties of each message, and consume
// only some of the queues.

const (
	inFlight        = 1000 // the window of confirms, and the prefetch
	writeBatch      = 50   // publishes or acks in one write
	maxPriority     = 9
	maxMessageDelay = 10 * time.Second
	// stallTimeout is how long a broker may make no progress, for example during a disk alarm.
	stallTimeout = 30 * time.Second
)

var (
	trafficQueue   = []byte("traffic")
	probeQueue     = []byte("probe")
	fanoutExchange = []byte("amq.fanout")
)

func (t *backlogTrial) open() (*amqpConn, error) {
	socket, err := t.dial(net.Dialer{}, amqpPort)
	if err != nil {
		return nil, err
	}
	c, err := loginAMQP(socket, "guest", "/", 0)
	c.in = bufio.NewReaderSize(c.in, frameMax)
	c.timeout = stallTimeout
	return c, err
}

// declareQueues leaves its connection in t.amqp.
func (t *backlogTrial) declareQueues() error {
	if err := t.connectAMQP("/"); err != nil {
		return err
	}
	var arguments table.Table
	switch {
	case t.priorities && (!t.broker.quorum || t.isFireMQ(t.broker.name)): // RabbitMQ's quorum queues have fixed levels
		arguments = table.Table{{Name: "x-max-priority", Value: table.IntValue(maxPriority)}}
	case t.broker.quorum:
		arguments = table.Table{{Name: "x-queue-type", Value: table.StringValue("quorum")}}
	}
	encoded := table.Append(nil, arguments)
	t.amqp.add(&amqp.QueueDeclare{Queue: trafficQueue, Durable: true, NoWait: true, Arguments: encoded})
	t.amqp.add(&amqp.QueueDeclare{Queue: probeQueue, Durable: true, NoWait: true, Arguments: encoded})
	for i := range t.queues {
		t.amqp.add(&amqp.QueueDeclare{Queue: queueName(i), Durable: true, NoWait: true, Arguments: encoded})
		if t.fanout {
			t.amqp.add(&amqp.QueueBind{Queue: queueName(i), Exchange: fanoutExchange, NoWait: true})
		}
		if err := t.amqp.flush(); err != nil {
			return fmt.Errorf("declare %s: %w", queueName(i), err)
		}
	}
	return nil
}

// fill adds messages to the queues of the backlog in turn.
func (t *backlogTrial) fill(count int) error {
	_, err := t.produce(count, func(i int) []byte { return queueName(i % t.queues) })
	return err
}

// pass publishes messages while it consumes those that go to the traffic queue.
func (t *backlogTrial) pass(count, consumed int, route func(i int) []byte) (traffic, error) {
	c, err := t.open()
	if err != nil {
		return traffic{}, err
	}
	defer c.Close()
	done := make(chan error, 1)
	t.tasks.Go(func() { done <- c.consume(trafficQueue, consumed) })
	result, err := t.produce(count, route)
	if err == nil {
		err = <-done
	}
	if err != nil {
		return result, err
	}
	return result, t.expectDrained(c, trafficQueue)
}

// produce publishes persistent messages, and measures the time to their confirms.
func (t *backlogTrial) produce(count int, route func(i int) []byte) (traffic, error) {
	c, err := t.open()
	if err != nil {
		return traffic{}, err
	}
	defer c.Close()
	var exchange []byte
	if t.fanout {
		exchange = fanoutExchange
	}
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	body := make([]byte, t.body)
	source.Read(body)
	times := newLatencies()
	unconfirmed := map[uint64]time.Time{} // send times by delivery tag
	c.add(&amqp.ConfirmSelect{NoWait: true})
	for sent := 0; sent < count || len(unconfirmed) > 0; {
		if sent < count && len(unconfirmed)+writeBatch <= inFlight {
			for range min(writeBatch, count-sent) {
				c.addMessage(exchange, route(sent), t.properties(random), body)
				sent++
				unconfirmed[uint64(sent)] = time.Now()
			}
			err = c.send()
		} else {
			err = c.receiveConfirm(unconfirmed, times)
		}
		if err != nil {
			return traffic{}, fmt.Errorf("published %d of %d messages: %w", sent-len(unconfirmed), count, err)
		}
	}
	return traffic{messages: count, p99: times.p99()}, nil
}

// properties encodes the property flags, and then the properties in the order of their flags.
func (t *backlogTrial) properties(random *rand.Rand) []byte {
	const hasHeaders, hasMode, hasPriority, persistentMode = 0x20, 0x10, 0x08, 2
	switch {
	case t.priorities:
		return []byte{hasMode | hasPriority, 0, persistentMode, byte(random.IntN(maxPriority + 1))}
	case t.delays:
		delay := random.Int64N(t.scaled(maxMessageDelay).Milliseconds() + 1)
		headers := table.Table{{Name: "x-delay", Value: table.IntValue(delay)}}
		return append(table.AppendPrefixed([]byte{hasHeaders | hasMode, 0}, headers), persistentMode)
	}
	return persistentProperties
}

func (c *amqpConn) receiveConfirm(unconfirmed map[uint64]time.Time, times latencies) error {
	var ack amqp.BasicAck
	if err := c.receive(&ack); err != nil {
		return err
	}
	confirm := func(tag uint64) {
		times.record(time.Since(unconfirmed[tag]), 0)
		delete(unconfirmed, tag)
	}
	if !ack.Multiple {
		confirm(ack.DeliveryTag)
		return nil
	}
	for tag := range unconfirmed {
		if tag <= ack.DeliveryTag {
			confirm(tag)
		}
	}
	return nil
}

// consume acknowledges each of count messages.
func (c *amqpConn) consume(queue []byte, count int) error {
	c.add(&amqp.BasicQos{PrefetchCount: inFlight})
	c.add(&amqp.BasicConsume{Queue: queue, ConsumerTag: queue, NoWait: true})
	err := c.send()
	var delivery amqp.BasicDeliver
	for n := 1; n <= count && err == nil; n++ {
		if err := c.receive(&delivery); err != nil {
			return fmt.Errorf("consumed %d of %d messages: %w", n-1, count, err)
		}
		c.add(&amqp.BasicAck{DeliveryTag: delivery.DeliveryTag})
		if n%writeBatch == 0 || n == count {
			err = c.send()
		}
	}
	return err
}

// expectDrained closes the consumer's channel first, which requeues any surplus deliveries. The
// cancel lets a quorum queue process the last acks before that.
func (t *backlogTrial) expectDrained(c *amqpConn, queue []byte) error {
	c.add(&amqp.BasicCancel{ConsumerTag: queue})
	if err := c.call(amqp.IDBasicCancelOk); err != nil {
		return err
	}
	c.add(&amqp.ChannelClose{})
	if err := c.call(amqp.IDChannelCloseOk); err != nil {
		return err
	}
	return t.expectLength(queue, 0)
}

func (t *backlogTrial) expectLength(queue []byte, want int) error {
	var ok amqp.QueueDeclareOk
	t.amqp.add(&amqp.QueueDeclare{Queue: queue, Passive: true})
	if err := cmp.Or(t.amqp.send(), t.amqp.receive(&ok)); err != nil {
		return err
	}
	return expect("messages in "+string(queue), int(ok.MessageCount), want)
}
