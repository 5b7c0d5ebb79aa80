package amqp10

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

func second[T any](_ T, err error) error { return err }

func logins(s *scene) {
	s.connect(s.urlAs(""), &amqp.ConnOptions{SASLType: amqp.SASLTypeAnonymous()})
	if err := second(amqp.Dial(s.ctx, s.urlAs("nobody:wrong@"), nil)); !strings.Contains(fmt.Sprint(err), "code 0x1") {
		s.Errorf("a wrong password: %v", err)
	}
	if second(amqp.Dial(s.ctx, s.urlAs(""), nil)) == nil {
		s.Error("connected without SASL")
	}
	vhost, queue := rand.Text(), s.queue(nil)
	conn, err := amqp.Dial(s.ctx, s.url, &amqp.ConnOptions{HostName: "vhost:" + vhost})
	if err == nil && second(conn.NewSession(s.ctx, nil)) == nil {
		s.Error("opened a missing vhost")
	}
	s.api.Call(s, "PUT", "/api/vhosts/"+vhost, "{}")
	other := s.connect(s.url, &amqp.ConnOptions{HostName: "vhost:" + vhost})
	s.fails(second(other.NewSender(s.ctx, "/queues/"+queue, nil)), amqp.ErrCondNotFound)
}

func permissions(s *scene) {
	user, queue := rand.Text(), s.queue(nil)
	s.api.Call(s, "PUT", "/api/users/"+user, `{"password": "secret", "tags": ""}`)
	s.api.Call(s, "PUT", "/api/permissions/%2F/"+user, `{"configure": "^$", "write": "^amq.topic$", "read": "^$"}`)
	s.api.Call(s, "PUT", "/api/topic-permissions/%2F/"+user, `{"exchange": "amq.topic", "write": "^open$", "read": ""}`)
	session := func() *amqp.Session { return s.connect(s.urlAs(user+":secret@"), nil) }
	send := func(address string, p amqp.MessageProperties, a amqp.Annotations) error {
		return must.Get(session().NewSender(s.ctx, address, nil))(s).Send(s.ctx, &amqp.Message{Properties: &p, Annotations: a, Value: "x"}, nil)
	}
	must.Succeed(s, send("/exchanges/amq.topic/open", amqp.MessageProperties{UserID: []byte(user)}, nil))
	for _, err := range []error{
		second(session().NewSender(s.ctx, "/queues/"+queue, nil)),
		second(session().NewSender(s.ctx, "/exchanges/amq.direct", nil)),
		second(session().NewReceiver(s.ctx, "/queues/"+queue, nil)),
		second(session().NewReceiver(s.ctx, "/queue/"+rand.Text(), nil)),
		second(session().NewReceiver(s.ctx, "", dynamicSource("temporary-queue"))),
		send("/exchanges/amq.topic/closed", amqp.MessageProperties{}, nil),
		send("/exchanges/amq.topic/open", amqp.MessageProperties{}, amqp.Annotations{"x-cc": []any{"closed"}}),
		send("/exchanges/amq.topic/open", amqp.MessageProperties{UserID: []byte("guest")}, nil),
		send("", amqp.MessageProperties{To: new("/queues/" + queue)}, nil),
		s.client(s.urlAs(user+":secret@")).Management().DeleteQueue(s.ctx, queue),
	} {
		s.fails(err, amqp.ErrCondUnauthorizedAccess)
	}
	s.awaitReady(queue, 0)
}

func idleConnection(s *scene) {
	s.session = s.connect(s.url, &amqp.ConnOptions{IdleTimeout: 4 * time.Second})
	idle, cancel := context.WithTimeout(s.ctx, 5*time.Second)
	defer cancel()
	// Without the broker's heartbeats, the client would close the connection first.
	s.equal("receive", second(s.receiver(s.queue(nil), nil).Receive(idle, nil)), context.DeadlineExceeded)
	s.fill(s.queue(nil), "alive")
}

func addressesV2(s *scene) {
	name := "a/b ü%" + rand.Text()
	escaped := url.PathEscape(name)
	must.Get(s.channel.QueueDeclare(name, true, false, false, false, nil))(s)
	must.Succeed(s, s.channel.ExchangeDeclare(name, "fanout", true, false, false, false, nil))
	must.Succeed(s, s.channel.QueueBind(name, "", name, false, nil))
	r := s.receiver(escaped, nil)
	for address, route := range map[string][2]any{
		"/queues/" + escaped: {"", name}, "/exchanges/" + escaped: {name, ""}, "/exchanges/" + escaped + "/k%2F1": {name, "k/1"},
	} {
		s.send(address, durable(address))
		m := s.accept(r, address)
		s.equal("route", [2]any{m.Annotations["x-exchange"], m.Annotations["x-routing-key"]}, route)
	}
	for address, want := range map[string]amqp.ErrCond{
		"/queues/missing": amqp.ErrCondNotFound, "/exchanges/missing": amqp.ErrCondNotFound,
		"/queues/": amqp.ErrCondInvalidField, "/queues/%zz": amqp.ErrCondInvalidField, "/other/x": amqp.ErrCondInvalidField,
		"/exchanges/amq.default/q": amqp.ErrCondInvalidField, "/exchanges/amq.direct/a/b": amqp.ErrCondInvalidField,
	} {
		s.fails(second(s.session.NewSender(s.ctx, address, nil)), want)
	}
	exclusive := must.Get(s.channel.QueueDeclare("", false, false, true, false, nil))(s).Name
	s.fails(second(s.session.NewReceiver(s.ctx, "/queues/"+exclusive, nil)), amqp.ErrCondResourceLocked)
	s.fails(second(s.session.NewReceiver(s.ctx, "/queues/missing", nil)), amqp.ErrCondNotFound)
	s.fails(second(s.session.NewReceiver(s.ctx, "/exchanges/amq.direct/k", nil)), amqp.ErrCondInvalidField)
	s.fill(escaped, "the session survives")
}

func addressesV1(s *scene) {
	for _, pair := range [][2]string{
		{"N", "/queue/N"}, {"/queue/N", "N"}, {"N", "/amq/queue/N"}, {"N", "/queue"}, {"/topic/N.#", "/topic/N"},
		{"/exchange/amq.direct/N", "/exchange/amq.direct/N"}, {"/exchange/amq.direct/N", "/exchange/amq.direct"},
	} {
		name := rand.Text()
		r := must.Get(s.session.NewReceiver(s.ctx, strings.Replace(pair[0], "N", name, 1), nil))(s)
		m := durable(name)
		m.Properties = &amqp.MessageProperties{Subject: &name}
		s.send(strings.Replace(pair[1], "N", name, 1), m)
		s.accept(r, name)
	}
	name := rand.Text()
	must.Get(s.session.NewSender(s.ctx, name, &amqp.SenderOptions{TargetDurability: amqp.DurabilityConfiguration}))(s)
	must.Get(s.channel.QueueDeclare(name, true, false, false, false, nil))(s) // fails unless the queue is durable
}

func anonymousRelay(s *scene) {
	queue, relay := s.queue(nil), s.sender("")
	s.equal("without an address", s.outcome(relay, durable("")), "Rejected")
	for _, c := range [][2]string{
		{"/queues/" + queue, "Accepted"}, {"/exchanges/missing", "Rejected"}, {"invalid", "Rejected"},
		{"/queues/missing", "Released"}, {"/queues/" + queue, "Accepted"},
	} {
		s.equal(c[0], s.outcome(relay, &amqp.Message{Properties: &amqp.MessageProperties{To: &c[0]}, Value: "x"}), c[1])
	}
	s.awaitReady(queue, 2)
}

func dynamicSource(capability string) *amqp.ReceiverOptions {
	return &amqp.ReceiverOptions{
		DynamicAddress: true, SourceCapabilities: []string{capability}, SourceExpiryPolicy: amqp.ExpiryPolicyLinkDetach,
		RequestedSenderSettleMode: amqp.SenderSettleModeSettled.Ptr(), Credit: 10,
	}
}

func dynamicNodes(s *scene) {
	r := must.Get(s.session.NewReceiver(s.ctx, "", dynamicSource("temporary-queue")))(s)
	sender := must.Get(s.session.NewSender(s.ctx, "", &amqp.SenderOptions{DynamicAddress: true, TargetCapabilities: []string{"temporary-queue"}}))(s)
	s.send(r.Address(), durable("x"))
	s.receive(r, "x")
	s.equal("outcome", s.outcome(sender, durable("y")), "Accepted")
	must.Succeed(s, r.Close(s.ctx))
	must.Succeed(s, sender.Close(s.ctx))
	for _, address := range []string{r.Address(), sender.Address()} {
		s.equal("prefix", address[:16], "/queues/amq.dyn-")
		s.fails(second(s.session.NewSender(s.ctx, address, nil)), amqp.ErrCondNotFound)
	}
}

func directReplyTo(s *scene) {
	queue := s.queue(nil)
	for range 2 {
		replies := must.Get(s.session.NewReceiver(s.ctx, "", dynamicSource("rabbitmq:volatile-queue")))(s)
		s.send("/queues/"+queue, &amqp.Message{Properties: &amqp.MessageProperties{ReplyTo: new(replies.Address())}, Value: "ping"})
		s.publish091(s.receive091(queue, nil).ReplyTo, amqp091.Publishing{Body: []byte("pong")})
		s.receive(replies, "pong")
	}
	replies := must.Get(s.channel.ConsumeWithContext(s.ctx, "amq.rabbitmq.reply-to", "replies", true, false, false, false, nil))(s)
	s.publish091(queue, amqp091.Publishing{ReplyTo: "amq.rabbitmq.reply-to", Body: []byte("ping")})
	s.send(*s.accept(s.receiver(queue, nil), "ping").Properties.ReplyTo, durable("pong"))
	s.equal("reply", string((<-replies).Body), "pong")
}

func deletedQueue(s *scene) {
	queue := s.queue(nil)
	r := s.receiver(queue, nil)
	s.fill(queue, "x")
	s.receive(r, "x")
	must.Get(s.channel.QueueDelete(queue, false, false, false))(s)
	s.fails(second(r.Receive(s.ctx, nil)), amqp.ErrCondResourceDeleted)
	s.fill(s.queue(nil), "the session survives")
}

func publisherOutcomes(s *scene) {
	full := s.sender("/queues/" + s.queue(amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"}))
	open, unroutable := s.sender("/queues/"+s.queue(nil)), s.sender("/exchanges/amq.direct/nowhere")
	var receipts []amqp.SendReceipt
	var wanted []amqp.DeliveryState
	for i := range 200 { // pipelined, with pre-settled transfers that leave gaps in the delivery IDs
		if i%5 == 0 {
			must.Succeed(s, open.Send(s.ctx, durable(""), &amqp.SendOptions{Settled: true}))
		}
		k := i * i % 7 % 3
		receipts = append(receipts, must.Get([]*amqp.Sender{full, open, unroutable}[k].SendWithReceipt(s.ctx, durable(""), nil))(s))
		wanted = append(wanted, []amqp.DeliveryState{&amqp.StateRejected{}, &amqp.StateAccepted{}, &amqp.StateReleased{}}[k])
	}
	for i := range receipts {
		s.equal("outcome", fmt.Sprintf("%T", must.Get(receipts[i].Wait(s.ctx))(s)), fmt.Sprintf("%T", wanted[i]))
	}
}

func deadLetterTo(queue, queueType string) amqp091.Table {
	return amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue, "x-queue-type": queueType}
}

func consumerOutcomes(s *scene) {
	for queueType, attempts := range map[string]uint32{"classic": 0, "quorum": 1} {
		dead := s.queue(nil)
		queue := s.queue(deadLetterTo(dead, queueType))
		r, letters := s.receiver(queue, nil), s.receiver(dead, nil)
		s.fill(queue, "a")
		m := s.receive(r, "a")
		s.equal("header", *m.Header, amqp.MessageHeader{Durable: true, Priority: 4, FirstAcquirer: true})
		must.Succeed(s, r.ModifyMessage(s.ctx, m, &amqp.ModifyMessageOptions{DeliveryFailed: true}))
		m = s.receive(r, "a")
		s.equal("header of a redelivery", *m.Header, amqp.MessageHeader{Durable: true, Priority: 4, DeliveryCount: attempts})
		must.Succeed(s, r.ReleaseMessage(s.ctx, m))
		must.Succeed(s, r.RejectMessage(s.ctx, s.receive(r, "a"), nil))
		m = s.accept(letters, "a")
		s.equal("first acquirer of a dead letter", m.Header.FirstAcquirer, false)
		s.equal("death", []any{m.Annotations["x-first-death-queue"], m.Annotations["x-last-death-reason"]}, []any{queue, "rejected"})

		s.fill(queue, "b", "c")
		must.Succeed(s, r.ModifyMessage(s.ctx, s.receive(r, "b"), &amqp.ModifyMessageOptions{UndeliverableHere: true}))
		s.accept(letters, "b")
		s.receive(r, "c")
		must.Succeed(s, r.Close(s.ctx))
		s.equal("first acquirer after a detach", s.accept(s.receiver(queue, nil), "c").Header.FirstAcquirer, false)
	}
}

func deliveryCounts(s *scene) {
	dead := s.queue(nil)
	queue := s.queue(deadLetterTo(dead, "quorum"))
	s.fill(queue, "a")
	r := s.receiver(queue, nil)
	receive := func(after string, failures uint32, returns any) *amqp.Message {
		m := s.receive(r, "a")
		s.equal("counts after "+after, []any{m.Header.DeliveryCount, m.Annotations["x-delivery-count"]}, []any{failures, returns})
		return m
	}
	failed := &amqp.ModifyMessageOptions{DeliveryFailed: true}
	must.Succeed(s, r.ReleaseMessage(s.ctx, receive("the publish", 0, nil)))
	must.Succeed(s, r.ModifyMessage(s.ctx, receive("a release", 0, int64(1)), nil))
	must.Succeed(s, r.ModifyMessage(s.ctx, receive("a modification", 0, int64(2)), failed))
	must.Succeed(s, r.ModifyMessage(s.ctx, receive("a failure", 1, int64(3)), failed))
	receive("another failure", 2, int64(4))
	must.Succeed(s, r.Close(s.ctx))
	r = s.receiver(queue, nil)
	must.Succeed(s, r.AcceptMessage(s.ctx, receive("a detach", 2, int64(5))))

	s.fill(queue, "a")
	must.Succeed(s, r.RejectMessage(s.ctx, s.receive(r, "a"), nil))
	s.equal("count of a dead letter", s.accept(s.receiver(dead, nil), "a").Header.DeliveryCount, uint32(1))
}

func creditAndDrain(s *scene) {
	queue := s.queue(nil)
	s.fill(queue, "1", "2", "3")
	r := s.receiver(queue, &amqp.ReceiverOptions{Credit: -1})
	must.Succeed(s, r.IssueCredit(2))
	s.accept(r, "1")
	s.accept(r, "2")
	s.fill(queue, "4")
	s.awaitReady(queue, 2) // settling grants no credit
	must.Succeed(s, r.IssueCredit(10))
	s.accept(r, "3")
	s.accept(r, "4")
	must.Succeed(s, r.DrainCredit(s.ctx, nil))
	s.fill(queue, "5")
	s.awaitReady(queue, 1)
}

func consumerPriority(s *scene) {
	queue := s.queue(nil)
	high := s.receiver(queue, &amqp.ReceiverOptions{Credit: 10, Properties: map[string]any{"rabbitmq:priority": int32(5)}})
	s.fill(queue, "0")
	s.accept(high, "0")
	s.receiver(queue, &amqp.ReceiverOptions{Credit: 10})
	for _, body := range []string{"1", "2", "3"} {
		s.fill(queue, body)
		s.accept(high, body)
	}
}

func presettled(s *scene) {
	const count = 6000 // more than the publisher's credit and the client's session window
	queue, stream, settled := s.queue(nil), s.queue(streamQueue), amqp.SenderSettleModeSettled.Ptr()
	sender := must.Get(s.session.NewSender(s.ctx, "/queues/"+queue, &amqp.SenderOptions{SettlementMode: settled}))(s)
	for i := range count {
		must.Succeed(s, sender.Send(s.ctx, &amqp.Message{Annotations: amqp.Annotations{"x-cc": []any{stream}}, Data: [][]byte{[]byte(strconv.Itoa(i))}}, nil))
	}
	for source, o := range map[string]*amqp.ReceiverOptions{queue: {}, stream: fromOffset("first")} {
		o.Credit, o.RequestedSenderSettleMode = 2*count, settled
		r := s.receiver(source, o)
		for i := range count {
			s.receive(r, strconv.Itoa(i))
		}
		must.Succeed(s, r.Close(s.ctx))
	}
	s.awaitReady(queue, 0)
}

func sessionsAPI(s *scene) {
	queue := s.queue(nil)
	s.session = s.connect(s.url, &amqp.ConnOptions{ContainerID: queue})
	s.outcome(must.Get(s.session.NewSender(s.ctx, "/queues/"+queue, &amqp.SenderOptions{Name: "in"}))(s), durable("x"))
	s.receive(s.receiver(queue, &amqp.ReceiverOptions{Name: "out", Credit: 7}), "x")
	var sessions string
	s.eventually("the connection is listed", func() bool {
		var connections []map[string]any
		must.Succeed(s, json.Unmarshal([]byte(s.api.Call(s, "GET", "/api/connections", "")), &connections))
		for _, c := range connections {
			if c["container_id"] == queue && c["protocol"] == "AMQP 1-0" {
				sessions = s.api.Call(s, "GET", "/api/connections/"+url.PathEscape(c["name"].(string))+"/sessions", "")
			}
		}
		return sessions != ""
	})
	for _, field := range []string{
		`"outgoing_unsettled_deliveries":1`, `"link_name":"in"`, `"target_address":"/queues/` + queue, `"snd_settle_mode":"mixed"`,
		`"link_name":"out"`, `"queue_name":"` + queue, `"send_settled":false`, `"credit":6`, `"max_message_size":"unlimited"`,
	} {
		if !strings.Contains(sessions, field) {
			s.Errorf("%s is not in %s", field, sessions)
		}
	}
}
