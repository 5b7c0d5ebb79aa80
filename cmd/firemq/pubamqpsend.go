package main

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/frames/table"
	fire "github.com/firemq/firemq/sdk/go"
)

// Pub waits for the confirms after this many AMQP publishes, or bytes of bodies.
const (
	confirmWindow      = 1000
	confirmWindowBytes = 64 << 20
)

// amqpSender publishes a batch on one channel.
type amqpSender struct {
	batch
	ch       *amqp.Channel
	confirms chan amqp.Confirmation
	returns  chan amqp.Return

	window      []fire.Message // unconfirmed
	windowBytes int
}

func sendAMQP(conn *amqp.Connection, b batch) error {
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		return err
	}
	s := amqpSender{
		batch: b, ch: ch,
		confirms: ch.NotifyPublish(make(chan amqp.Confirmation, confirmWindow)),
		returns:  ch.NotifyReturn(make(chan amqp.Return, confirmWindow)),
	}
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	err = s.publishAll()
	err = cmp.Or(s.awaitConfirms(), err)
	if err != nil && ch.IsClosed() {
		if e := <-closed; e != nil {
			return errors.New(e.Reason)
		}
	}
	return err
}

func (s *amqpSender) publishAll() error {
	for m, err := range s.messages {
		if err == nil && (len(s.window) == confirmWindow || s.windowBytes >= confirmWindowBytes) {
			err = s.awaitConfirms()
		}
		if err == nil {
			err = s.ch.Publish(m.Exchange, m.Key, m.Mandatory, false, publishing(&m))
		}
		if err != nil {
			return err
		}
		s.window = append(s.window, m)
		s.windowBytes += len(m.Body)
	}
	return nil
}

// awaitConfirms empties the window, and returns its first error.
func (s *amqpSender) awaitConfirms() (first error) {
	window := s.window
	s.window, s.windowBytes = nil, 0
	var returned *amqp.Return
	for _, m := range window {
		confirm, open := <-s.confirms
		if !open {
			return amqp.ErrClosed
		}
		// A return precedes its confirm. It has no number, and may be that of a later message.
		if returned == nil && len(s.returns) > 0 {
			returned = new(<-s.returns)
		}
		var err error
		switch {
		case !confirm.Ack && s.guarded: // a nack has no reason
			err = errors.New("the broker rejected a message; check the queue's length limit, or add --allow-drops if the queue may drop messages")
		case !confirm.Ack:
			err = errors.New("the broker rejected a message; check the queue's length limit")
		case returned != nil && returned.Exchange == m.Exchange && returned.RoutingKey == m.Key && bytes.Equal(returned.Body, m.Body):
			err, returned = fire.ErrUnroutable, nil
		}
		if s.onResult != nil {
			s.onResult(confirm.DeliveryTag, err)
		}
		first = cmp.Or(first, err)
	}
	if returned != nil {
		return cmp.Or(first, fire.ErrUnroutable)
	}
	return first
}

func publishing(m *fire.Message) amqp.Publishing {
	if m.Exact != nil {
		return exactPublishing(m.Exact, m.Body)
	}
	p := amqp.Publishing{Body: m.Body, Headers: m.Headers, ContentType: m.Properties.ContentType}
	if !m.Transient {
		p.DeliveryMode = amqp.Persistent
	}
	if m.Properties.Priority != nil {
		p.Priority = *m.Properties.Priority
	}
	return p
}

// exactPublishing loses the cluster ID and a priority of 0, which the client library cannot send.
func exactPublishing(p *table.Properties, body []byte) amqp.Publishing {
	out := amqp.Publishing{
		Body: body, Headers: amqpHeaders(p.Headers), DeliveryMode: p.DeliveryMode, Priority: p.Priority, Expiration: p.Expiration,
		ContentType: p.ContentType, ContentEncoding: p.ContentEncoding, CorrelationId: p.CorrelationID, ReplyTo: p.ReplyTo,
		MessageId: p.MessageID, Type: p.Type, UserId: p.UserID, AppId: p.AppID,
	}
	if p.Has&table.HasTimestamp != 0 {
		out.Timestamp = time.Unix(int64(p.Timestamp), 0)
	}
	return out
}

func amqpHeaders(t table.Table) amqp.Table {
	out := make(amqp.Table, len(t))
	for _, f := range t {
		out[f.Name] = amqpValue(f.Value)
	}
	return out
}

// amqpValue returns the Go type that the client library encodes as the value's kind.
func amqpValue(v table.Value) any {
	switch v.Kind {
	case table.Int8:
		return int8(v.Num)
	case table.Uint8:
		return uint8(v.Num)
	case table.Int16:
		return int16(v.Num)
	case table.Uint16:
		return uint16(v.Num)
	case table.Int32:
		return int32(v.Num)
	case table.Uint32:
		return uint32(v.Num)
	case table.Float32:
		return math.Float32frombits(uint32(v.Num))
	case table.Decimal:
		return amqp.Decimal{Scale: v.Scale, Value: int32(v.Num)}
	case table.Time:
		return time.Unix(int64(v.Num), 0)
	case table.Nested:
		return amqpHeaders(v.Table)
	case table.Array:
		list := make([]any, len(v.List))
		for i, item := range v.List {
			list[i] = amqpValue(item)
		}
		return list
	}
	return v.Any()
}
