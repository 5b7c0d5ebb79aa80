package amqp10

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"strconv"

	"github.com/Azure/go-amqp"
	rmq "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"

	"github.com/firemq/firemq/internal/must"
)

// client connects with RabbitMQ's own AMQP 1.0 client.
func (s *scene) client(url string) *rmq.AmqpConnection {
	recovery := rmq.NewRecoveryConfiguration()
	recovery.ActiveRecovery = false
	conn := must.Get(rmq.Dial(s.ctx, url, &rmq.AmqpConnOptions{RecoveryConfiguration: recovery}))(s)
	s.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

func clientTopology(s *scene) {
	conn, name := s.client(s.url), "orders/ü "+rand.Text()
	management := conn.Management()
	for range 2 {
		q := must.Get(management.DeclareQueue(s.ctx, &rmq.QuorumQueueSpecification{Name: name, MaxLength: 10}))(s)
		s.equal("queue", []any{q.Name(), q.Type(), q.IsDurable(), q.Arguments()["x-max-length"], q.Members()},
			[]any{name, rmq.Quorum, true, int64(10), []string{q.Leader()}})
	}
	_, err := management.DeclareQueue(s.ctx, &rmq.QuorumQueueSpecification{Name: name, MaxLength: 11})
	s.equal("inequivalent queue", errors.Is(err, rmq.ErrPreconditionFailed), true)
	must.Get(management.DeclareExchange(s.ctx, &rmq.TopicExchangeSpecification{Name: name}))(s)
	_, err = management.DeclareExchange(s.ctx, &rmq.FanOutExchangeSpecification{Name: name})
	s.equal("inequivalent exchange", errors.Is(err, rmq.ErrPreconditionFailed), true)

	binding := must.Get(management.Bind(s.ctx, &rmq.ExchangeToQueueBindingSpecification{SourceExchange: name, DestinationQueue: name, BindingKey: "a+b.#"}))(s)
	publisher := must.Get(conn.NewPublisher(s.ctx, &rmq.ExchangeAddress{Exchange: name, Key: "a+b.c"}, nil))(s)
	s.equal("bound", must.Get(publisher.Publish(s.ctx, rmq.NewMessage(nil)))(s).Outcome, &rmq.StateAccepted{})
	must.Succeed(s, management.Unbind(s.ctx, binding))
	s.equal("unbound", must.Get(publisher.Publish(s.ctx, rmq.NewMessage(nil)))(s).Outcome, &rmq.StateReleased{})
	s.equal("messages", must.Get(management.QueueInfo(s.ctx, name))(s).MessageCount(), uint64(1))
	s.equal("default arguments", must.Get(management.QueueInfo(s.ctx, s.queue(nil)))(s).Arguments(), map[string]any{"x-queue-type": "classic"})
	s.equal("purged", must.Get(management.PurgeQueue(s.ctx, name))(s), 1)
	must.Succeed(s, management.DeleteExchange(s.ctx, name))
	must.Succeed(s, management.DeleteQueue(s.ctx, name))
	s.equal("deleted", errors.Is(second(management.QueueInfo(s.ctx, name)), rmq.ErrDoesNotExist), true)
}

// clientBindings uses raw requests, because the client's methods do not cover them.
func clientBindings(s *scene) {
	paired, settled := map[string]any{"paired": true}, amqp.SenderSettleModeSettled.Ptr()
	requests := must.Get(s.session.NewSender(s.ctx, "/management", &amqp.SenderOptions{Name: "pair", Properties: paired, SettlementMode: settled}))(s)
	responses := must.Get(s.session.NewReceiver(s.ctx, "/management", &amqp.ReceiverOptions{
		Name: "pair", Properties: paired, RequestedSenderSettleMode: settled, Credit: 100,
	}))(s)
	queue := s.queue(nil)
	request := func(method, path string, body any, status string) any {
		p := amqp.MessageProperties{MessageID: path, To: &path, Subject: &method, ReplyTo: new("$me")}
		must.Succeed(s, requests.Send(s.ctx, &amqp.Message{Properties: &p, Value: body}, nil))
		m := must.Get(responses.Receive(s.ctx, nil))(s)
		s.equal(method+" "+path, []any{*m.Properties.Subject, m.Properties.CorrelationID}, []any{status, path})
		return m.Value
	}
	type object = map[string]any
	request("PUT", "/exchanges/"+queue, object{"type": "unknown"}, "400")
	request("PUT", "/exchanges/"+queue, object{}, "204")
	for _, kind := range []string{"queue", "exchange"} {
		for n := range int64(2) {
			request("POST", "/bindings", object{"source": "amq.match", "destination_" + kind: queue, "binding_key": "a b", "arguments": object{queue: n}}, "204")
		}
		query := fmt.Sprintf("/bindings?src=amq.match&dst%c=%s&key=a+b", kind[0], queue)
		both := request("GET", query, amqp.Null{}, "200").([]any)
		request("DELETE", both[0].(object)["location"].(string), amqp.Null{}, "204")
		s.equal("remaining binding", request("GET", query, amqp.Null{}, "200"), []any{both[1]})
	}
	request("POST", "/bindings", object{"source": "missing", "destination_queue": queue, "binding_key": "", "arguments": object{}}, "400")
	request("PUT", "/queues/"+queue, object{}, "200")
	request("PUT", "/queues/new"+queue, object{}, "201")
	request("PUT", "/queues/amq.reserved", object{}, "403")
	request("PUT", "/queues/a%0Ab", object{}, "400")
	request("PUT", "/queues/q", object{"unknown": true}, "400")
	request("DELETE", "/queues/missing/messages", amqp.Null{}, "404")
	request("DELETE", "/exchanges/amq.direct", amqp.Null{}, "403")
}

func clientAnnotations(s *scene) {
	dead := s.queue(nil)
	queue := s.queue(deadLetterTo(dead, "quorum"))
	s.fill(queue, "x")
	consumer := must.Get(s.client(s.url).NewConsumer(s.ctx, queue, nil))(s)
	must.Succeed(s, must.Get(consumer.Receive(s.ctx))(s).RequeueWithAnnotations(s.ctx, amqp.Annotations{"x-opt-try": "1", "x-opt-why": "busy"}))
	d := must.Get(consumer.Receive(s.ctx))(s)
	s.equal("requeued", d.Message().Annotations["x-opt-why"], "busy")
	must.Succeed(s, d.DiscardWithAnnotations(s.ctx, amqp.Annotations{"x-opt-why": "invalid"}))
	m := s.accept(s.receiver(dead, nil), "x")
	s.equal("dead-lettered", []any{m.Annotations["x-opt-try"], m.Annotations["x-opt-why"]}, []any{"1", "invalid"})
}

// clientRPC avoids the client's Requester, which drops a reply that overtakes the request's outcome.
func clientRPC(s *scene) {
	conn, queue := s.client(s.url), s.queue(nil)
	publisher := must.Get(conn.NewPublisher(s.ctx, nil, nil))(s)
	replies := must.Get(conn.NewConsumer(s.ctx, "", &rmq.ConsumerOptions{DirectReplyTo: true}))(s)
	replyQueue := must.Get(replies.GetQueue())(s)
	request := must.Get(rmq.NewMessageWithAddress([]byte("ping"), &rmq.QueueAddress{Queue: queue}))(s)
	request.Properties.ReplyTo = new("/queues/" + url.QueryEscape(replyQueue))
	must.Get(publisher.Publish(s.ctx, request))(s)

	request = must.Get(must.Get(conn.NewConsumer(s.ctx, queue, nil))(s).Receive(s.ctx))(s).Message()
	must.Get(publisher.Publish(s.ctx, &amqp.Message{Properties: &amqp.MessageProperties{To: request.Properties.ReplyTo}, Value: "pong"}))(s)
	s.equal("reply", must.Get(replies.Receive(s.ctx))(s).Message().Value, "pong")
}

func clientStreams(s *scene) {
	conn := s.client(s.url)
	stream := must.Get(conn.Management().DeclareQueue(s.ctx, &rmq.StreamQueueSpecification{Name: rand.Text()}))(s).Name()
	for i, region := range []string{"eu-west", "us-east", "eu-north", "asia", "eu-west"} {
		m := rmq.NewMessageWithFilter([]byte(strconv.Itoa(i)), region)
		m.Properties, m.ApplicationProperties = &amqp.MessageProperties{Subject: &region}, map[string]any{"n": i, "even": i%2 == 0}
		s.send("/queues/"+stream, m)
	}
	s.equal("type", must.Get(conn.Management().QueueInfo(s.ctx, stream))(s).Type(), rmq.Stream)
	for _, c := range []struct {
		filter rmq.StreamFilterOptions
		want   string // each ends with the last message, so an extra match would show
	}{
		{rmq.StreamFilterOptions{Values: []string{"eu-west", "asia"}}, "034"},
		{rmq.StreamFilterOptions{Properties: &amqp.MessageProperties{Subject: new("&s:st")}}, "014"},
		{rmq.StreamFilterOptions{Properties: &amqp.MessageProperties{Subject: new("&s:st")}, ApplicationProperties: map[string]any{"even": true}}, "04"},
		{rmq.StreamFilterOptions{SQL: "p.subject LIKE 'eu_%' AND n > 0"}, "24"},
		{rmq.StreamFilterOptions{SQL: "n % 3 = 1 OR properties.subject IN ('asia', 'x')"}, "134"},
		{rmq.StreamFilterOptions{SQL: "NOT (missing = 1) OR n / 2 >= 1.5 AND missing IS NULL"}, "34"},
		{rmq.StreamFilterOptions{SQL: "even AND h.priority = 4 AND -[n] < UTC()"}, "024"},
	} {
		consumer := must.Get(conn.NewConsumer(s.ctx, stream, &rmq.StreamConsumerOptions{Offset: &rmq.OffsetFirst{}, StreamFilterOptions: &c.filter}))(s)
		got := ""
		for range c.want {
			got += string(must.Get(consumer.Receive(s.ctx))(s).Message().GetData())
		}
		s.equal(fmt.Sprintf("%+v", c.filter), got, c.want)
	}
}
