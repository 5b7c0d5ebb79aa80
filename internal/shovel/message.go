package shovel

import (
	"fmt"
	"hash/maphash"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// message is a delivery that the source still owns, ready to be published.
type message struct {
	amqp.Publishing
	exchange, key string
	tag           uint64 // at the source
	offset        int64  // in the source stream, or -1
	size          int

	attempt uint64                     // orders its last publish among those of the transfer
	confirm *amqp.DeferredConfirmation // nil: no confirm will arrive
	err     error                      // of that publish
}

var closedChan = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// done is closed when the result of the last publish is known.
func (m *message) done() <-chan struct{} {
	if m.confirm == nil {
		return closedChan
	}
	return m.confirm.Done()
}

func (m *message) isDone() bool {
	select {
	case <-m.done():
		return true
	default:
		return false
	}
}

// fingerprint matches a returned message, which has no sequence number, to its publish.
type fingerprint struct {
	exchange, key, id string
	body              uint64
}

var seed = maphash.MakeSeed()

func (m *message) fingerprint() fingerprint {
	return fingerprint{m.exchange, m.key, m.MessageId, maphash.Bytes(seed, m.Body)}
}

// prepare applies the definition to a delivery. hop is the shovel's entry in x-shovelled.
func (c *Config) prepare(d *amqp.Delivery, hop amqp.Table) *message {
	m := &message{
		exchange: valueOr(c.dest.exchange, d.Exchange), key: valueOr(c.dest.key, d.RoutingKey),
		tag: d.DeliveryTag, offset: c.offsetOf(d), size: len(d.Body) + sizeOf(d.Headers),
		Publishing: amqp.Publishing{
			Headers: d.Headers, ContentType: d.ContentType, ContentEncoding: d.ContentEncoding,
			DeliveryMode: d.DeliveryMode, Priority: d.Priority, CorrelationId: d.CorrelationId,
			ReplyTo: d.ReplyTo, Expiration: d.Expiration, MessageId: d.MessageId,
			Timestamp: d.Timestamp, Type: d.Type, UserId: d.UserId, AppId: d.AppId, Body: d.Body,
		},
	}
	if c.keepRouting {
		m.exchange, m.key = d.Exchange, d.RoutingKey
	} else if c.dest.queue != "" {
		m.exchange, m.key = "", c.dest.queue
		// The default exchange would copy the message to the queues that these headers name.
		if keys, ok := m.Headers["CC"]; ok {
			m.Headers["x-shovelled-cc"] = keys
		}
		delete(m.Headers, "CC")
		delete(m.Headers, "BCC")
	}
	for _, override := range c.overrides {
		override(&m.Publishing)
	}
	if m.Headers == nil && (c.forwardHeaders || c.timestampHeader) {
		m.Headers = amqp.Table{}
	}
	if c.forwardHeaders {
		earlier, _ := m.Headers["x-shovelled"].([]any)
		m.Headers["x-shovelled"] = append([]any{hop}, earlier...)
	}
	if c.timestampHeader {
		m.Headers["x-shovelled-timestamp"] = time.Now().Unix()
	}
	return m
}

// delay returns a positive x-delay header in milliseconds, or 0.
func (m *message) delay() int64 {
	v, ok := m.Headers["x-delay"]
	if !ok {
		return 0
	}
	if ms, _ := strconv.ParseFloat(fmt.Sprint(v), 64); ms > 0 { // any numeric type, or a string
		return int64(min(ms, 1<<62))
	}
	return 0
}

// sizeOf estimates the memory of a header value.
func sizeOf(v any) int {
	n := 32
	switch v := v.(type) {
	case string:
		n += len(v)
	case []byte:
		n += len(v)
	case []any:
		for _, item := range v {
			n += sizeOf(item)
		}
	case amqp.Table:
		for key, item := range v {
			n += len(key) + sizeOf(item)
		}
	}
	return n
}
