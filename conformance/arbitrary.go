package conformance

import (
	"math/rand/v2"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	wire "github.com/firemq/firemq/frames/fmq1"
)

// generator makes what AMQP allows in a message, including text that is not UTF-8.
type generator struct{ *rand.Rand }

func (g generator) text() string {
	pieces := []string{"a", "\x01", "é", "\uFEFF", "\uFFFD", "\U0001F525", "\U0010FEFF", "\xff", "\xc3", "\xed\xa0\x80", "\xf4\x8f", `"\`}
	text := ""
	for length := 1 + g.IntN(1<<g.IntN(9)); len(text) < length; {
		text += pieces[g.IntN(len(pieces))]
	}
	return text[:min(len(text), wire.MaxName)]
}

func (g generator) table(depth int) amqp.Table {
	t := amqp.Table{}
	for range g.IntN(5) {
		t[g.text()] = g.value(depth)
	}
	return t
}

func (g generator) value(depth int) any {
	n := g.Uint64()
	values := []any{
		nil, true, int8(n), byte(n), int16(n), int32(n), int64(n), g.Float32(), g.NormFloat64(), g.text(), []byte(g.text()),
		amqp.Decimal{Scale: uint8(n), Value: int32(n)}, time.Unix(int64(int32(n)), 0),
	}
	if depth > 0 {
		values = append(values, g.table(depth-1), []any{g.value(depth - 1), g.value(0)})
	}
	return values[g.IntN(len(values))]
}

func (g generator) message(n int) amqp.Publishing {
	return amqp.Publishing{
		Body: []byte(numbered(n)), Headers: g.table(2), Priority: uint8(g.Uint32()), Timestamp: time.Unix(int64(int32(g.Uint32())), 0),
		CorrelationId: g.text(), MessageId: g.text(), ReplyTo: g.text(), Type: g.text(), AppId: g.text(),
		ContentType: g.text(), ContentEncoding: g.text(),
	}
}

func arbitraryProperties(s *scene) {
	s.connect()
	s.queue("requests", nil)
	s.queue("responses", nil)
	s.do("bind", fields{"exchange": "amq.fanout", "queue": "requests"})
	s.do("bind", fields{"exchange": "amq.topic", "queue": "responses", "key": "#"})
	sub, ch := s.subscribe("requests", nil), s.amqp()
	g := generator{rand.New(rand.NewPCG(1, 2))}
	known := []string{"\xff\xfe\x01", strings.Repeat("\xff", wire.MaxName), "\x00\x80\x00"}
	for n := range 60 {
		sent, key := g.message(n), g.text()
		if n < len(known) {
			sent.CorrelationId = known[n]
		}
		s.must(ch.Publish("amq.fanout", key, false, false, sent))
		m := s.next(sub, numbered(n))
		s.ack(m)
		s.do("publish", fields{
			"exchange": "amq.topic", "key": *m.RoutingKey, "persistent": false,
			"properties": fields{"correlation_id": m.Properties["correlation_id"]},
		})
		echo, _, err := ch.Get("responses", true)
		s.must(err)
		if echo.CorrelationId != sent.CorrelationId || echo.RoutingKey != key {
			s.failf("message %d: the correlation ID %q and the key %q returned as %q and %q", n, sent.CorrelationId, key, echo.CorrelationId, echo.RoutingKey)
		}
	}
}
