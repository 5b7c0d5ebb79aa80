package amqp10

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// content is a message in terms that every protocol can express.
type content struct {
	Body, MessageID, CorrelationID, ReplyTo, ContentType, ContentEncoding, Type, UserID, AppID string

	Priority  uint8
	TTL       time.Duration
	Timestamp int64
	Headers   map[string]any
}

var sample = content{
	Body: "\x00\xffbody", MessageID: "m-1", CorrelationID: "c-1", ReplyTo: "replies", ContentType: "application/json",
	ContentEncoding: "gzip", Type: "order", UserID: "guest", AppID: "shop", Priority: 7, TTL: time.Hour, Timestamp: created.Unix(),
	Headers: map[string]any{"text": "ü", "long": int64(-1 << 40), "double": 1.5, "bool": true, "x-note": "annotation"},
}

type protocol struct {
	send    func(s *scene, queue string, c content)
	receive func(s *scene, queue string, stream bool) content
}

var protocols = map[string]protocol{
	"0-9-1": {send091, receive091}, "FMQ1": {sendFire, receiveFire}, "1.0": {send10, receive10}, "stream": {sendNative, receiveNative},
}

// propertyMatrix sends the sample between every pair of protocols, through each queue type.
func propertyMatrix(s *scene) {
	for _, queueType := range []string{"classic", "quorum", "stream"} {
		usable := maps.Clone(protocols)
		maps.DeleteFunc(usable, func(name string, _ protocol) bool {
			return name == "FMQ1" && s.firemq == nil || name == "stream" && queueType != "stream"
		})
		for from, publisher := range usable {
			for to, consumer := range usable {
				queue := s.queue(amqp091.Table{"x-queue-type": queueType})
				publisher.send(s, queue, sample)
				got := consumer.receive(s, queue, queueType == "stream")
				maps.DeleteFunc(got.Headers, func(name string, _ any) bool { return strings.HasPrefix(name, "x-") && name != "x-note" })
				s.equal(fmt.Sprintf("%s to %s through a %s queue", from, to, queueType), got, sample)
			}
		}
	}
}

func send091(s *scene, queue string, c content) {
	s.publish091(queue, amqp091.Publishing{
		Body: []byte(c.Body), MessageId: c.MessageID, CorrelationId: c.CorrelationID, ReplyTo: c.ReplyTo, ContentType: c.ContentType,
		ContentEncoding: c.ContentEncoding, Type: c.Type, UserId: c.UserID, AppId: c.AppID, Priority: c.Priority,
		Expiration: fmt.Sprint(c.TTL.Milliseconds()), Timestamp: time.Unix(c.Timestamp, 0), Headers: c.Headers, DeliveryMode: 2,
	})
}

func receive091(s *scene, queue string, stream bool) content {
	args := amqp091.Table{}
	if stream {
		args["x-stream-offset"] = "first"
	}
	d := s.receive091(queue, args)
	s.equal("delivery mode and key", []any{d.DeliveryMode, d.RoutingKey}, []any{uint8(2), queue})
	ms, _ := strconv.Atoi(d.Expiration)
	return content{
		string(d.Body), d.MessageId, d.CorrelationId, d.ReplyTo, d.ContentType, d.ContentEncoding, d.Type, d.UserId, d.AppId,
		d.Priority, time.Duration(ms) * time.Millisecond, d.Timestamp.Unix(), d.Headers,
	}
}

func sendFire(s *scene, queue string, c content) {
	client := must.Get(brokertest.DialFire(s.ctx, s.firemq.FireURL))(s)
	defer client.Close()
	must.Succeed(s, client.Publish(s.ctx, fire.Message{Key: queue, Body: []byte(c.Body), Headers: c.Headers, Properties: fire.Properties{
		MessageID: c.MessageID, CorrelationID: c.CorrelationID, ReplyTo: c.ReplyTo, ContentType: c.ContentType,
		ContentEncoding: c.ContentEncoding, Type: c.Type, UserID: c.UserID, AppID: c.AppID, Priority: &c.Priority,
		Expiration: &c.TTL, Timestamp: time.Unix(c.Timestamp, 0),
	}}))
}

func receiveFire(s *scene, queue string, stream bool) content {
	client := must.Get(brokertest.DialFire(s.ctx, s.firemq.FireURL))(s)
	defer client.Close()
	var o fire.SubscribeOptions
	if stream {
		o.Offset = fire.OffsetFirst()
	}
	d := must.Get(must.Get(client.Subscribe(s.ctx, queue, o))(s).Next(s.ctx))(s)
	p := must.Get(d.Properties())(s)
	return content{
		string(d.Body), p.MessageID, p.CorrelationID, p.ReplyTo, p.ContentType, p.ContentEncoding, p.Type, p.UserID, p.AppID,
		*p.Priority, *p.Expiration, p.Timestamp.Unix(), must.Get(d.Headers())(s),
	}
}

func (c content) message() *amqp.Message {
	application := maps.Clone(c.Headers)
	delete(application, "x-note")
	return &amqp.Message{
		Header:      &amqp.MessageHeader{Durable: true, Priority: c.Priority, TTL: c.TTL},
		Annotations: amqp.Annotations{"x-basic-type": c.Type, "x-note": c.Headers["x-note"]},
		Properties: &amqp.MessageProperties{
			MessageID: c.MessageID, CorrelationID: c.CorrelationID, ReplyTo: new("/queues/" + c.ReplyTo), ContentType: &c.ContentType,
			ContentEncoding: &c.ContentEncoding, UserID: []byte(c.UserID), GroupID: &c.AppID, CreationTime: new(time.Unix(c.Timestamp, 0)),
		},
		ApplicationProperties: application, Data: [][]byte{[]byte(c.Body)},
	}
}

func (s *scene) contentOf(m *amqp.Message) content {
	s.equal("durable", m.Header.Durable, true)
	p := m.Properties
	m.ApplicationProperties["x-note"] = m.Annotations["x-note"]
	_, replyTo, _ := strings.Cut(*p.ReplyTo, "/queues/")
	return content{
		string(m.GetData()), p.MessageID.(string), p.CorrelationID.(string), replyTo, *p.ContentType, *p.ContentEncoding,
		m.Annotations["x-basic-type"].(string), string(p.UserID), *p.GroupID,
		m.Header.Priority, m.Header.TTL, p.CreationTime.Unix(), m.ApplicationProperties,
	}
}

func send10(s *scene, queue string, c content) { s.send("/queues/"+queue, c.message()) }

func receive10(s *scene, queue string, stream bool) content {
	var o *amqp.ReceiverOptions
	if stream {
		o = fromOffset("first")
	}
	return s.contentOf(must.Get(s.receiver(queue, o).Receive(s.ctx, nil))(s))
}
