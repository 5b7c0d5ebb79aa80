package conformance

import (
	"errors"
	"net/http"

	amqp "github.com/rabbitmq/amqp091-go"

	wire "github.com/firemq/firemq/frames/fmq1"
)

// The scenarios of the contract's rules for recovery, in spec/write-a-client.md.

// outage runs meanwhile after the client has noticed the loss of its connection.
func (s *scene) outage(t *tap, meanwhile func()) {
	accepts := 0
	t.set(func() { t.refuse, accepts = true, t.accepts })
	t.drop()
	s.must(t.await("an attempt to reconnect", func() bool { return t.accepts > accepts }))
	meanwhile()
	t.set(func() { t.refuse = false })
}

// awaitDeleted waits until an exclusive queue has ended with its connection.
func (s *scene) awaitDeleted(queue string) {
	s.eventually("the deletion of "+queue, func() bool {
		_, err := s.amqp().QueueDeclarePassive(queue, false, false, false, false, nil)
		e, ok := errors.AsType[*amqp.Error](err)
		return ok && e.Code == wire.NotFound
	})
}

// publishMandatory publishes from the other side, and reports whether a queue received the message.
func (s *scene) publishMandatory(exchange, key, body string) (routed bool) {
	ch := s.amqp()
	defer ch.Close()
	s.must(ch.Confirm(false))
	returns := ch.NotifyReturn(make(chan amqp.Return, 1))
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, true, false, amqp.Publishing{Body: []byte(body)})
	s.must(err)
	s.equal("confirmed", confirm.Wait(), true)
	return len(returns) == 0
}

func recoverLocked(s *scene) {
	t := s.connectThrough(true)
	s.queue("shared", nil)
	s.queue("sole", nil)
	s.queue("mine", fields{"durable": false, "exclusive": true})
	s.do("bind", fields{"exchange": "amq.fanout", "queue": "mine"})
	shared := s.subscribe("shared", fields{"prefetch": 1})
	sole, mine := s.subscribe("sole", fields{"exclusive": true}), s.subscribe("mine", nil)
	s.publishAll("shared", "on the old connection", "on the new one")
	s.next(shared, "on the old connection")

	t.set(func() { t.halfOpen = true })
	t.drop()
	s.must(t.await("two retries", func() bool { return t.seen[wire.OpBind] >= 4 || t.accepts > 2 }))
	s.must(t.check("the client reconnected because of a locked object", func() bool { return t.accepts == 2 }))
	m := s.next(shared, "on the new one")
	s.equal("redelivered", *m.Redelivered, false)
	s.ack(m)
	s.equal("errors", s.do("errors", nil)["errors"], []any{})

	t.set(func() { t.halfOpen = false })
	s.ack(s.next(shared, "on the old connection"))
	s.publish("", "sole", "unlocked")
	s.ack(s.next(sole, "unlocked"))
	s.eventually("a delivery through the restored binding", func() bool {
		s.publishMandatory("amq.fanout", "", "bound")
		return s.message(s.do("next", fields{"sub": mine, "timeout_ms": 100})) != nil
	})
	s.must(t.check("the client reconnected again", func() bool { return t.accepts == 2 }))
}

func recoverBinding(s *scene) {
	t := s.connectThrough(true)
	declare := func() { s.must(s.amqp().ExchangeDeclare("theirs", "direct", false, false, false, false, nil)) }
	declare()
	s.queue("q", nil)
	s.do("bind", fields{"exchange": "theirs", "queue": "q", "key": "removed"})
	s.do("bind", fields{"exchange": "theirs", "queue": "q", "key": "kept"})
	s.outage(t, func() { s.amqpDeleteExchanges("theirs") })
	s.must(t.await("two retries", func() bool { return t.seen[wire.OpBind] >= 8 }))
	s.do("unbind", fields{"exchange": "theirs", "queue": "q", "key": "removed"})
	reported, _ := s.do("errors", nil)["errors"].([]any)
	s.equal("reports for two bindings", len(reported), 2)
	declare()
	s.eventually("the binding", func() bool { return s.publishMandatory("theirs", "kept", "m") })
	s.equal("routed by the removed binding", s.publishMandatory("theirs", "removed", "m"), false)
}

func recoverSurvivingQueue(s *scene) {
	t := s.connectThrough(true)
	name, _ := s.do("declare_queue", nil)["name"].(string)
	s.do("bind", fields{"exchange": "amq.fanout", "queue": name})
	sub := s.subscribe(name, nil)
	s.outage(t, func() { s.publishMandatory("amq.fanout", "", "during the outage") })
	s.ack(s.next(sub, "during the outage"))
	s.outage(t, func() { s.amqpDelete(name) })
	s.publish("amq.fanout", "", "to a new queue")
	s.ack(s.next(sub, "to a new queue"))
	s.equal("errors", s.do("errors", nil)["errors"], []any{})
}

func recoverAliases(s *scene) {
	t := s.connectThrough(true)
	s.queue("requests", nil)
	first, _ := s.do("declare_queue", fields{"exclusive": true, "durable": false})["name"].(string)
	replies := s.subscribe(first, nil)
	request := func(replyTo string) fields {
		return fields{"key": "requests", "body": "request", "properties": fields{"reply_to": replyTo}, "headers": fields{"name": replyTo}}
	}
	respond := func(sentAs string) (current string) {
		m := s.take("requests", "request")
		s.equal("a header with the name", m.Headers["name"], sentAs)
		current, _ = m.Properties["reply_to"].(string)
		s.publishMandatory("", current, "response")
		s.ack(s.next(replies, "response"))
		return current
	}
	s.outage(t, func() { s.send("publish", request(first)) })
	s.receive("publish")
	second := respond(first)

	t.holdBack(wire.OpConfirm)
	s.send("publish", request(second))
	s.must(t.await("the confirm", func() bool { return len(t.held) > 0 }))
	t.drop()
	s.receive("publish")
	s.take("requests", "request") // the copy from the lost connection
	respond(second)
	for _, alias := range []string{first, second} {
		s.do("publish", fields{"key": alias, "body": "direct", "mandatory": true})
		s.ack(s.next(replies, "direct"))
	}
}

func recoverRefusedLogin(s *scene) {
	b, user := s.play.broker, s.vhost
	setPassword := func(password string) {
		s.must(b.do(http.MethodPut, "/api/users/"+user, `{"tags":"","password":"`+password+`"}`))
	}
	setPassword("first")
	s.must(b.do(http.MethodPut, "/api/permissions/"+s.vhost+"/"+user, `{"configure":".*","write":".*","read":".*"}`))
	t := s.tap()
	s.do("connect", fields{"url": address(s.play.scheme, user+":first@", t.addr(), s.vhost), "reconnect": true})
	setPassword("second")
	t.drop()
	s.must(t.await("two refused logins", func() bool { return t.accepts >= 4 }))
	setPassword("first")
	s.queue("q", nil)
	s.oneError("refused logins", wire.AccessRefused)
}

func recoverPendingSubscribe(s *scene) {
	t := s.connectThrough(true)
	s.queue("q", nil)
	t.holdBack(wire.OpOK)
	s.send("subscribe", fields{"sub": "pending", "queue": "q"})
	s.must(t.await("the response", func() bool { return len(t.held) > 0 }))
	t.drop()
	s.receive("subscribe")
	s.publish("", "q", "m")
	s.ack(s.next("pending", "m"))
	s.must(t.check("subscribe was resent twice", func() bool { return t.seen[wire.OpSubscribe] == 2 }))
}

func unsubscribeDisconnected(s *scene) {
	t := s.connectThrough(true)
	s.queue("q", nil)
	unanswered, later := s.subscribe("q", fields{"no_ack": true}), s.subscribe("q", nil)
	t.holdBack(wire.OpOK)
	s.send("unsubscribe", fields{"sub": unanswered})
	s.must(t.await("the response", func() bool { return len(t.held) > 0 }))
	s.outage(t, func() {
		s.receive("unsubscribe")
		s.do("unsubscribe", fields{"sub": later})
		s.cancelled(unanswered)
		s.cancelled(later)
	})
	s.count("q", 0)
	s.must(t.check("a subscription was resumed", func() bool { return t.seen[wire.OpSubscribe] == 2 }))
}

func streamReplaced(s *scene) {
	t := s.connectThrough(true)
	s.stream(1)
	sub := s.subscribeStream(fields{"offset": "first"})
	s.ack(s.nextAt(sub, 0))
	s.outage(t, func() {
		s.amqpDelete(streamName)
		_, err := s.amqp().QueueDeclare(streamName, true, false, false, false, amqp.Table{"x-queue-type": "stream"})
		s.must(err)
		s.publishMandatory("", streamName, "first of the new stream")
		s.publishMandatory("", streamName, "second of the new stream")
	})
	s.cancelled(sub)
}
