package amqp10

import (
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

const uuidURN = "urn:uuid:01020304-0506-0708-090a-0b0c0d0e0f10"

var (
	uuid    = amqp.UUID{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}
	created = time.Unix(1700000000, 0)
)

// richMessages use every section, every property and every kind of body.
func richMessages() []*amqp.Message {
	messages := []*amqp.Message{
		{Data: [][]byte{[]byte("one")}}, {Data: [][]byte{[]byte("one"), make([]byte, 5000), []byte("three")}},
		{Value: map[string]any{"list": []any{int8(1), "two"}}}, {Sequence: [][]any{{"a"}, {uint16(2)}}},
	}
	for _, m := range messages {
		m.Header, m.Annotations = durable("").Header, amqp.Annotations{"x-origin": uuid}
		m.Properties = &amqp.MessageProperties{
			MessageID: uuid, UserID: []byte("guest"), To: new("to"), Subject: new("subject"), ReplyTo: new("reply"),
			CorrelationID: []byte{0, 255}, ContentType: new("a/b"), ContentEncoding: new("gzip"),
			AbsoluteExpiryTime: new(created.AddDate(100, 0, 0)), CreationTime: new(created.Add(time.Millisecond)),
			GroupID: new("group"), GroupSequence: new(uint32(7)), ReplyToGroupID: new("other"),
		}
		m.ApplicationProperties, m.Footer = map[string]any{"large": uint64(1 << 63)}, amqp.Annotations{"x-checksum": int32(9)}
	}
	return messages
}

// receiveRich expects richMessages, and returns them unsettled.
func (s *scene) receiveRich(r *amqp.Receiver) (received []*amqp.Message) {
	s.Helper()
	bare := func(m amqp.Message) []byte {
		m.Header, m.Annotations = nil, amqp.Annotations{"x-origin": m.Annotations["x-origin"]}
		return must.Get(m.MarshalBinary())(s)
	}
	for _, want := range richMessages() {
		m := must.Get(r.Receive(s.ctx, nil))(s)
		s.equal("bare message", bare(*m), bare(*want))
		received = append(received, m)
	}
	return received
}

var streamQueue = amqp091.Table{"x-queue-type": "stream"}

func fromOffset(offset any) *amqp.ReceiverOptions {
	return &amqp.ReceiverOptions{Credit: 10, Filters: []amqp.LinkFilter{amqp.NewLinkFilter("rabbitmq:stream-offset-spec", 0, offset)}}
}

func bareMessage(s *scene) {
	stream := s.queue(streamQueue)
	queue := s.queue(deadLetterTo(stream, "classic"))
	s.send("/queues/"+queue, richMessages()...)
	r := s.receiver(queue, &amqp.ReceiverOptions{Credit: 10})
	for _, m := range s.receiveRich(r) {
		must.Succeed(s, r.RejectMessage(s.ctx, m, nil))
	}
	s.receiveRich(s.receiver(stream, fromOffset("first")))
}

func largeMessage(s *scene) {
	queue, body := s.queue(nil), make([]byte, 3<<20)
	rand.Read(body)
	for _, frame := range []uint32{512, 1 << 20} {
		s.session = s.connect(s.url, &amqp.ConnOptions{MaxFrameSize: frame})
		s.fill(queue, string(body), "small")
		r := s.receiver(queue, &amqp.ReceiverOptions{Credit: 2})
		s.accept(r, string(body))
		s.accept(r, "small")
		must.Succeed(s, s.session.Close(s.ctx))
	}
}

func routingByContent(s *scene) {
	queue := s.queue(nil)
	must.Succeed(s, s.channel.QueueBind(queue, "", "amq.headers", false, amqp091.Table{"to": queue, "n": 1}))
	sender := s.sender("/exchanges/amq.headers")
	for n, want := range map[uint8]string{1: "Accepted", 2: "Released"} {
		s.equal("outcome", s.outcome(sender, &amqp.Message{ApplicationProperties: map[string]any{"to": queue, "n": n}, Value: "x"}), want)
	}
	s.send("/queues/"+s.queue(nil), &amqp.Message{Annotations: amqp.Annotations{"x-cc": []any{queue}}, Value: "x"})
	s.awaitReady(queue, 2)
}

func expiry(s *scene) {
	dead := s.queue(nil)
	queue, m := s.queue(deadLetterTo(dead, "classic")), durable("x")
	m.Header.TTL = time.Millisecond
	s.send("/queues/"+queue, m, m)
	s.publish091(queue, amqp091.Publishing{Expiration: "1", Body: []byte("x")})

	header := s.receive091(dead, nil).Headers["x-death"].([]any)[0].(amqp091.Table)
	s.equal("x-death", header, amqp091.Table{
		"count": int64(1), "exchange": "", "original-expiration": "1", "queue": queue, "reason": "expired",
		"routing-keys": []any{queue}, "time": header["time"].(time.Time),
	})
	r := s.receiver(dead, nil)
	for range 2 {
		m = s.accept(r, "x")
		if s.firemq != nil { // RabbitMQ keeps the field, although it no longer applies
			s.equal("TTL", m.Header.TTL, time.Duration(0))
		}
		deaths := m.Annotations["x-opt-deaths"].([]map[any]any)
		when := deaths[0]["first-time"].(time.Time)
		s.equal("x-opt-deaths", deaths, []map[any]any{{
			"count": uint64(1), "exchange": "", "ttl": uint32(1), "queue": queue, "reason": "expired",
			"routing-keys": []string{queue}, "first-time": when, "last-time": when,
		}})
	}
}

func conversionTo091(s *scene) {
	queue, long := s.queue(nil), strings.Repeat("i", 256)
	convert := func(m *amqp.Message) amqp091.Delivery {
		s.send("/queues/"+queue, m)
		d := s.receive091(queue, nil)
		for name := range d.Headers { // RabbitMQ adds these for its 3.x nodes
			if strings.HasPrefix(name, "x-amqp-1.0-") {
				delete(d.Headers, name)
			}
		}
		return d
	}
	d := convert(&amqp.Message{
		Annotations: amqp.Annotations{"x-list": []any{"a", true}, "x-map": map[string]any{"k": "v"}, "x-binary": []byte("a")},
		Properties:  &amqp.MessageProperties{MessageID: uuid, CorrelationID: uint64(42), ReplyTo: new("/queues/a%2Fb")},
		ApplicationProperties: map[string]any{
			"ulong": uint64(5), "byte": int8(-1), "short": int16(-2), "int": int32(-3), "float": float32(1.5), "null": nil, "time": created,
			"binary": []byte("ü"),
		},
		Data: [][]byte{[]byte("one"), []byte("two")},
	})
	s.equal("properties", []any{d.MessageId, d.CorrelationId, d.ReplyTo, d.DeliveryMode, d.Type, string(d.Body)},
		[]any{uuidURN, "42", "a/b", uint8(0), "", "onetwo"})
	s.equal("headers", d.Headers, amqp091.Table{
		"x-list": []any{"a", true}, "x-map": amqp091.Table{"k": "v"},
		"ulong": int64(5), "byte": int8(-1), "short": int16(-2), "int": int32(-3), "float": float32(1.5), "null": nil, "time": created,
		"binary": "ü", "x-binary": "a",
	})

	d = convert(&amqp.Message{Properties: &amqp.MessageProperties{MessageID: long, CorrelationID: []byte{0, 1}}, Value: "text"})
	s.equal("identifiers", d.Headers, amqp091.Table{"x-message-id": long, "x-correlation-id": []byte{0, 1}})
	s.equal("encoded body", []string{d.Type, string(d.Body)}, []string{"amqp-1.0", "\x00\x53\x77\xa1\x04text"})
	s.publish091(queue, amqp091.Publishing{Type: d.Type, Body: d.Body})
	s.equal("republished body", must.Get(s.receiver(queue, nil).Receive(s.ctx, nil))(s).Value, "text")
}

func conversionFrom091(s *scene) {
	queue := s.queue(nil)
	s.publish091(queue, amqp091.Publishing{MessageId: uuidURN, ReplyTo: "a/b", Body: []byte("x"), Headers: amqp091.Table{
		"short": int16(-2), "bytes": []byte{1}, "void": nil, "dropped": []any{"a"}, "x-list": []any{"a"}, "x-map": amqp091.Table{"k": "v"},
	}})
	m := s.accept(s.receiver(queue, nil), "x")
	s.equal("properties", []any{m.Properties.MessageID, *m.Properties.ReplyTo, m.Header.Durable}, []any{uuid, "/queues/a%2Fb", false})
	s.equal("application properties", m.ApplicationProperties, map[string]any{"short": int16(-2), "bytes": []byte{1}, "void": nil})
	s.equal("annotations", fmt.Sprint(m.Annotations["x-list"], m.Annotations["x-map"]), "[a] map[k:v]")
}

func streamOffsets(s *scene) {
	stream := s.queue(streamQueue)
	s.fill(stream, "0", "1", "2")
	for offset, want := range map[any]int64{"first": 0, "last": 2, uint64(1): 1, int64(2): 2, "1h": 0, created: 0} {
		m := s.accept(s.receiver(stream, fromOffset(offset)), fmt.Sprint(want))
		s.equal("x-stream-offset", m.Annotations["x-stream-offset"], want)
	}
	r := s.receiver(stream, fromOffset(uint64(2)))
	must.Succeed(s, r.ModifyMessage(s.ctx, s.receive(r, "2"), &amqp.ModifyMessageOptions{Annotations: amqp.Annotations{"x-a": "b"}}))
	next := s.receiver(stream, &amqp.ReceiverOptions{RequestedSenderSettleMode: amqp.SenderSettleModeSettled.Ptr()})
	s.fill(stream, "3")
	s.receive(next, "3")
	s.accept(r, "3")
}
