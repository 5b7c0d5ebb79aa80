package stomp

import (
	"cmp"
	"crypto/rand"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/stomp"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// The ack modes. One is the low byte of a consumer's Handle, and a letter in the message-id of its
// deliveries.
const (
	ackAuto       = 'a'
	ackCumulative = 'c'
	ackIndividual = 'i'
)

// ownsQueue is set in the Handle of a subscription to an exchange, which has its own queue.
const ownsQueue = 1 << 8

var ackModes = map[string]uint64{"": ackAuto, "auto": ackAuto, "client": ackCumulative, "client-individual": ackIndividual}

// A consumer tag is one of these prefixes, followed by the subscription's id or its destination.
const (
	tagByID          = "T_"
	tagByDestination = "Q_"
)

// maxID is the size limit of subscription and transaction identifiers and of queue names, in bytes.
const maxID = 255

func consumerTag(f *wire.Frame) string {
	if id, ok := f.Lookup("id"); ok {
		return tagByID + id
	}
	return tagByDestination + f.Get("destination")
}

func isDurable(f *wire.Frame) bool { return isTrue(f.Get("durable")) || isTrue(f.Get("persistent")) }

func (s *client) subscribe(f *wire.Frame, receipt []byte) error {
	d, err := parseDestination(strings.Clone(f.Get("destination")))
	mode, id := ackModes[strings.TrimSpace(f.Get("ack"))], f.Get("id")
	args := broker.ConsumeArgs{Queue: d.key, Tag: consumerTag(f), Handle: mode, NoAck: mode == ackAuto}
	switch {
	case err != nil:
		return err
	case mode == 0:
		return wire.Errorf("Invalid header", "ack must be auto, client or client-individual")
	case max(len(id), len(f.Get("x-queue-name"))) > maxID:
		return wire.Errorf("Invalid header", "id and x-queue-name are limited to %d bytes", maxID)
	case strings.HasPrefix(id, prefixTemp):
		return wire.Errorf("Invalid id", "identifiers that start with %s are reserved", prefixTemp)
	case s.Channel.Consumer(args.Tag) != nil:
		return wire.Errorf("Duplicated subscription identifier", "the subscription %q exists already", args.Tag[len(tagByID):])
	}
	prefetch, err := unsigned(wire.Header{Name: "prefetch-count", Value: cmp.Or(f.Get("prefetch-count"), "0")}, 16)
	if err != nil {
		return err
	}
	if args.Args, err = arguments(f, consumerArguments); err != nil {
		return err
	}
	if e := s.Channel.Qos(uint16(prefetch), false); e != nil {
		return e
	}
	if receipt != nil {
		s.Withhold(true) // the receipt goes first
	}
	if err = s.attach(f, d, &args); err == nil && receipt != nil {
		s.Reply(receipt)
		s.Notify()
	}
	return err
}

// attach declares, consumes and binds the queue of a subscription. Consuming comes before binding, so
// that an auto-delete queue does not outlive a refused binding.
func (s *client) attach(f *wire.Frame, d destination, args *broker.ConsumeArgs) (err error) {
	bound := d.prefix == prefixTopic || d.prefix == prefixExchange
	switch {
	case bound && isDurable(f) && f.Get("id") == "":
		return wire.Errorf("Missing Header", "a durable subscription needs an id header")
	case bound:
		args.Queue = queueOf(f, d)
		args.Handle |= ownsQueue
		private := !isDurable(f) && f.Get("x-queue-name") == ""
		err = s.declare(f, &broker.QueueDeclare{Name: args.Queue, Durable: isDurable(f), AutoDelete: true, Exclusive: private})
	case d.prefix == prefixQueue:
		err = s.declare(f, &broker.QueueDeclare{Name: args.Queue, Durable: true})
	}
	if err != nil {
		return err
	}
	consumer, e := s.Channel.Consume(args)
	if e == nil && bound {
		exchange, key := d.exchange, d.key
		consumer.Subscriptions = func(yield func(string, string) bool) { yield(exchange, key) }
		e = s.Conn.BindQueue(args.Queue, d.exchange, d.key, nil)
	}
	if e == nil {
		s.start(consumer)
	}
	return endpoint.Err(e)
}

// queueOf names the queue of a subscription to an exchange.
func queueOf(f *wire.Frame, d destination) string {
	id := f.Get("id")
	if !isDurable(f) {
		id = rand.Text()
	}
	return cmp.Or(strings.Clone(f.Get("x-queue-name")), subscriptionQueue(d.key, id))
}

func (s *client) start(c *broker.Consumer) {
	c.Prefix = append(c.Prefix, "MESSAGE\n"...)
	if id, ok := strings.CutPrefix(c.Tag, tagByID); ok {
		c.Prefix = wire.AppendHeader(c.Prefix, s.version, "subscription", id)
	}
	c.Start()
}

func (s *client) unsubscribe(f *wire.Frame) error {
	tag := consumerTag(f)
	if tag == tagByDestination {
		return wire.Errorf("Missing destination or id", "UNSUBSCRIBE needs the id of the subscription")
	}
	delete(s.replyQueues, f.Get("id"))
	var queue string
	var owns bool
	if c := s.Channel.Consumer(tag); c != nil {
		s.Channel.Cancel(tag)
		queue, owns = c.Queue, c.Handle&ownsQueue != 0
	} else if d, err := parseDestination(f.Get("destination")); err == nil && d.exchange != "" && isDurable(f) {
		queue, owns = queueOf(f, d), true
	} else { // the broker may just have cancelled it
		return harmlessError{wire.Errorf("No subscription found", "the connection has no subscription %.255q", tag[len(tagByID):])}
	}
	if owns && isDurable(f) && !s.keepsQueue(queue) {
		_, e := s.Conn.DeleteQueue(queue, false, false)
		return endpoint.Err(e)
	}
	_, e := s.Conn.EndTurn() // deletes an auto-delete queue before a later frame can declare it again
	return endpoint.Err(e)
}

// idSeparator divides a message-id into RabbitMQ's three parts: consumer tag, session and delivery.
const idSeparator = "@@"

func (s *client) appendMessageID(dst []byte, d *broker.Delivery) []byte {
	dst = append(wire.AppendValue(dst, s.version, d.Consumer.Tag), idSeparator...)
	dst = append(append(dst, s.id...), idSeparator...)
	return strconv.AppendUint(append(dst, byte(d.Consumer.Handle)), d.Tag, 10)
}

// acknowledge handles ACK and NACK.
func (s *client) acknowledge(f *wire.Frame) error {
	header := "message-id"
	if s.version == wire.V12 {
		header = "id"
	}
	id, ok := f.Lookup(header)
	if !ok {
		return wire.Errorf("Missing header", "%s needs the header %s", f.Command, header)
	}
	_, delivery, _ := strings.Cut(id, s.id)
	delivery = strings.TrimPrefix(delivery, idSeparator)
	tag, err := strconv.ParseUint(delivery[min(1, len(delivery)):], 10, 64)
	if err != nil {
		return wire.Errorf("Invalid header", "%s must identify a message of this connection", header)
	}
	verb, requeue := broker.VerbAck, false
	if f.Command == "NACK" {
		verb, requeue = broker.VerbNack, !strings.EqualFold(f.Get("requeue"), "false")
	}
	switch {
	case delivery[0] == ackCumulative:
		return endpoint.Err(s.Channel.SettleUpTo(tag, verb, requeue))
	case verb == broker.VerbAck:
		return endpoint.Err(s.Channel.Ack(tag, false))
	}
	return endpoint.Err(s.Channel.Nack(tag, false, requeue))
}
