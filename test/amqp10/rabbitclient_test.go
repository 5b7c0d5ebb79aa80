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
)

// client connects with RabbitMQ's own AMQP 1.0 client.
func (s *scene) client(url string) *rmq.AmqpConnection {
	recovery := rmq.NewRecoveryConfiguration()
	recovery.ActiveRecovery = false
	conn := must(rmq.Dial(s.ctx, url, &rmq.AmqpConnOptions{RecoveryConfiguration: recovery}))
	s.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

func clientTopology(s *scene) {
	conn, name := s.client(s.url), "orders/ü "+rand.Text()
	management := conn.Management()
	for range 2 {
		q := must(management.DeclareQueue(s.ctx, &rmq.QuorumQueueSpecification{Name: name, MaxLength: 10}))
		s.equal("queue", []any{q.Name(), q.Type(), q.IsDurable(), q.Arguments()["x-max-length"], q.Members()},
			[]any{name, rmq.Quorum, true, int64(10), []string{q.Leader()}})
	}
	_, err := management.DeclareQueue(s.ctx, &rmq.QuorumQueueSpecification{Name: name, MaxLength: 11})
	s.equal("inequivalent queue", errors.Is(err, rmq.ErrPreconditionFailed), true)
	must(management.DeclareExchange(s.ctx, &rmq.TopicExchangeSpecification{Name: name}))
	_, err = management.DeclareExchange(s.ctx, &rmq.FanOutExchangeSpecification{Name: name})
	s.equal("inequivalent exchange", errors.Is(err, rmq.ErrPreconditionFailed), true)

	binding := must(management.Bind(s.ctx, &rmq.ExchangeToQueueBindingSpecification{SourceExchange: name, DestinationQueue: name, BindingKey: "a+b.#"}))
	publisher := must(conn.NewPublisher(s.ctx, &rmq.ExchangeAddress{Exchange: name, Key: "a+b.c"}, nil))
	s.equal("bound", must(publisher.Publish(s.ctx, rmq.NewMessage(nil))).Outcome, &rmq.StateAccepted{})
	check(management.Unbind(s.ctx, binding))
	s.equal("unbound", must(publisher.Publish(s.ctx, rmq.NewMessage(nil))).Outcome, &rmq.StateReleased{})
	s.equal("messages", must(management.QueueInfo(s.ctx, name)).MessageCount(), uint64(1))
	s.equal("default arguments", must(management.QueueInfo(s.ctx, s.queue(nil))).Arguments(), map[string]any{"x-queue-type": "classic"})
	s.equal("purged", must(management.PurgeQueue(s.ctx, name)), 1)
	check(management.DeleteExchange(s.ctx, name))
	check(management.DeleteQueue(s.ctx, name))
	s.equal("deleted", errors.Is(second(management.QueueInfo(s.ctx, name)), rmq.ErrDoesNotExist), true)
}

// clientBindings uses raw requests, because the client's methods do not cover them.
func clientBindings(s *scene) {
	paired, settled := map[string]any{"paired": true}, amqp.SenderSettleModeSettled.Ptr()
	requests := must(s.session.NewSender(s.ctx, "/management", &amqp.SenderOptions{Name: "pair", Properties: paired, SettlementMode: settled}))
	responses := must(s.session.NewReceiver(s.ctx, "/management", &amqp.ReceiverOptions{
		Name: "pair", Properties: paired, RequestedSenderSettleMode: settled, Credit: 100,
	}))
	queue := s.queue(nil)
	request := func(method, path string, body any, status string) any {
		p := amqp.MessageProperties{MessageID: path, To: &path, Subject: &method, ReplyTo: new("$me")}
		check(requests.Send(s.ctx, &amqp.Message{Properties: &p, Value: body}, nil))
		m := must(responses.Receive(s.ctx, nil))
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
	consumer := must(s.client(s.url).NewConsumer(s.ctx, queue, nil))
	check(must(consumer.Receive(s.ctx)).RequeueWithAnnotations(s.ctx, amqp.Annotations{"x-opt-try": "1", "x-opt-why": "busy"}))
	d := must(consumer.Receive(s.ctx))
	s.equal("requeued", d.Message().Annotations["x-opt-why"], "busy")
	check(d.DiscardWithAnnotations(s.ctx, amqp.Annotations{"x-opt-why": "invalid"}))
	m := s.accept(s.receiver(dead, nil), "x")
	s.equal("dead-lettered", []any{m.Annotations["x-opt-try"], m.Annotations["x-opt-why"]}, []any{"1", "invalid"})
}

// clientRPC avoids the client's Requester, which drops a reply that overtakes the request's outcome.
func clientRPC(s *scene) {
	conn, queue := s.client(s.url), s.queue(nil)
	publisher := must(conn.NewPublisher(s.ctx, nil, nil))
	replies := must(conn.NewConsumer(s.ctx, "", &rmq.ConsumerOptions{DirectReplyTo: true}))
	replyQueue := must(replies.GetQueue())
	request := must(rmq.NewMessageWithAddress([]byte("ping"), &rmq.QueueAddress{Queue: queue}))
	request.Properties.ReplyTo = new("/queues/" + url.QueryEscape(replyQueue))
	must(publisher.Publish(s.ctx, request))

	request = must(must(conn.NewConsumer(s.ctx, queue, nil)).Receive(s.ctx)).Message()
	must(publisher.Publish(s.ctx, &amqp.Message{Properties: &amqp.MessageProperties{To: request.Properties.ReplyTo}, Value: "pong"}))
	s.equal("reply", must(replies.Receive(s.ctx)).Message().Value, "pong")
}

func clientStreams(s *scene) {
	conn := s.client(s.url)
	stream := must(conn.Management().DeclareQueue(s.ctx, &rmq.StreamQueueSpecification{Name: rand.Text()})).Name()
	for i, region := range []string{"eu-west", "us-east", "eu-north", "asia", "eu-west"} {
		m := rmq.NewMessageWithFilter([]byte(strconv.Itoa(i)), region)
		m.Properties, m.ApplicationProperties = &amqp.MessageProperties{Subject: &region}, map[string]any{"n": i, "even": i%2 == 0}
		s.send("/queues/"+stream, m)
	}
	s.equal("type", must(conn.Management().QueueInfo(s.ctx, stream)).Type(), rmq.Stream)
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
		consumer := must(conn.NewConsumer(s.ctx, stream, &rmq.StreamConsumerOptions{Offset: &rmq.OffsetFirst{}, StreamFilterOptions: &c.filter}))
		got := ""
		for range c.want {
			got += string(must(consumer.Receive(s.ctx)).Message().GetData())
		}
		s.equal(fmt.Sprintf("%+v", c.filter), got, c.want)
	}
}
