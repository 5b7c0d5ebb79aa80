package stomp

import (
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/stomp"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// maxDeclared bounds the queues that a connection remembers. Others are declared again.
const maxDeclared = 1024

// textHeaders names the properties of table.Properties.Texts, in their order.
var textHeaders = [...]string{
	"content-type", "content-encoding", "correlation-id", "reply-to", "expiration",
	"amqp-message-id", "type", "user-id", "app-id",
}

func (s *client) send(f *wire.Frame, receipt []byte) error {
	var p broker.Publish
	if err := s.convert(f, &p); err != nil {
		return err
	}
	if receipt == nil && !p.Msg.Persistent {
		return endpoint.Err(s.Channel.Publish(&p))
	}
	return endpoint.Err(s.Publish(&p, receipt)) // also without a receipt, so that a later one covers it
}

// prepare declares the queues that a SEND needs, and returns its destination and reply-to property.
func (s *client) prepare(f *wire.Frame) (d destination, replyTo string, err error) {
	if d, err = parseDestination(f.Get("destination")); err == nil && d.prefix == prefixQueue {
		err = s.ensureQueue(f, d.key)
	}
	if replyTo = f.Get("reply-to"); err == nil && strings.HasPrefix(replyTo, prefixTemp) {
		replyTo, err = s.replyQueue(replyTo)
	}
	return d, replyTo, err
}

func (s *client) convert(f *wire.Frame, out *broker.Publish) error {
	d, replyTo, err := s.prepare(f)
	if err != nil {
		return err
	}
	scratch := endpoint.NewScratch()
	defer scratch.Release()
	p := &scratch.Properties
	for _, h := range f.Headers {
		if err := setHeader(scratch, h); err != nil {
			return err
		}
	}
	a := message.Attributes{
		Encoding: message.AMQP, Persistent: p.DeliveryMode == 2, Priority: p.Priority,
		HasHeaders: len(scratch.Headers) > 0, Expiration: -1,
	}
	a.NotePriority(p.Has&table.HasPriority != 0)
	p.ReplyTo = replyTo
	if a.HasHeaders {
		p.Headers, p.Has = scratch.Headers, p.Has|table.HasHeaders
	}
	blind, _ := s.Channel.Prepare([]byte(d.exchange), p, &a, out)
	scratch.Encoded = amqp.PropertyCodec{}.Append(scratch.Encoded, p)
	out.Msg = message.NewBlind(a, []byte(d.exchange), []byte(d.key), blind, scratch.Encoded, len(f.Body))
	copy(out.Msg.Body(), f.Body)
	return nil
}

// setHeader adds a header of a SEND to the properties or headers in scratch.
func setHeader(scratch *endpoint.Scratch, h wire.Header) (err error) {
	p := &scratch.Properties
	switch h.Name {
	case "destination", "content-length", "receipt", "transaction":
	case "message-id":
		return wire.Errorf("Invalid header", "SEND cannot have a message-id header; use amqp-message-id")
	case "persistent":
		if p.DeliveryMode, p.Has = 1, p.Has|table.HasDeliveryMode; isTrue(h.Value) {
			p.DeliveryMode = 2
		}
	case "priority":
		var n uint64
		n, err = unsigned(h, 8)
		p.Priority, p.Has = uint8(n), p.Has|table.HasPriority
	case "timestamp":
		p.Timestamp, err = unsigned(h, 64)
		p.Has |= table.HasTimestamp
	default:
		return setText(scratch, h)
	}
	return err
}

func setText(scratch *endpoint.Scratch, h wire.Header) error {
	for i, name := range textHeaders {
		if name != h.Name {
			continue
		}
		if len(h.Value) > table.MaxName {
			return wire.Errorf("Invalid header", "%s exceeds %d bytes", name, table.MaxName)
		}
		property := scratch.Properties.Texts()[i]
		*property.Value = h.Value
		scratch.Properties.Has |= property.Bit
		return nil
	}
	if len(h.Name) > table.MaxName {
		return wire.Errorf("Invalid header", "a header name exceeds %d bytes", table.MaxName)
	}
	scratch.Headers = append(scratch.Headers, table.Field{Name: h.Name, Value: table.StringValue(h.Value)})
	return nil
}

func isTrue(text string) bool { return strings.EqualFold(strings.TrimSpace(text), "true") }

func unsigned(h wire.Header, bits int) (uint64, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(h.Value), 10, bits)
	if err != nil {
		return 0, wire.Errorf("Invalid header", "%s must be an integer from 0 to %d", h.Name, uint64(1)<<bits-1)
	}
	return n, nil
}

// ensureQueue declares the queue of a SEND at its first use, and again if it has been deleted.
func (s *client) ensureQueue(f *wire.Frame, name string) error {
	if _, known := s.declared[name]; known {
		if _, exists := s.Broker.Queue(s.Conn.VHost(), name); exists {
			return nil
		}
	}
	return s.declare(f, &broker.QueueDeclare{Name: strings.Clone(name), Durable: true})
}

// replyQueue returns the queue of a /temp-queue/ destination, and subscribes at its first use
// or if the queue has been deleted.
func (s *client) replyQueue(destination string) (string, error) {
	if name, known := s.replyQueues[destination]; known {
		if _, exists := s.Broker.Queue(s.Conn.VHost(), name); exists {
			return name, nil
		}
	}
	if len(destination) > maxID {
		return "", wire.Errorf("Invalid header", "reply-to exceeds %d bytes", maxID)
	}
	queue, e := s.Conn.DeclareQueue(&broker.QueueDeclare{Exclusive: true, AutoDelete: true})
	if e != nil {
		return "", e
	}
	consumer, e := s.Channel.Consume(&broker.ConsumeArgs{Queue: queue.Name, Tag: tagByID + destination, Handle: ackAuto, NoAck: true})
	if e != nil {
		return "", e
	}
	s.replyQueues[strings.Clone(destination)] = queue.Name
	s.start(consumer)
	return queue.Name, nil
}
