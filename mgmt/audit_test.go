package mgmt_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/server"
)

func TestAuditLinesSayWhatWasSet(t *testing.T) {
	var log lines
	c := startWith(t, server.Options{HTTP: "127.0.0.1:0", Ephemeral: true, Log: slog.New(slog.NewTextHandler(&log, nil))})
	const definitions = `{"users":[{"name":"u","password":"hunter2","tags":""}]}`
	for _, r := range []struct{ route, body, want string }{
		{"PUT /policies/%2F/p", `{"pattern":"^q$","definition":{"max-length":5},"priority":2}`, "body.definition={max-length:5} body.priority=2"},
		{"PUT /parameters/operator_policy/%2F/p", `{"value":{"pattern":"x","priority":0,"definition":{"expires":9}}}`, "{expires:9}"},
		{"PUT /vhosts/v", `{"default_queue_type":"quorum"}`, "body.default_queue_type=quorum"},
		{"PUT /vhost-limits/v/max-queues", `{"value":7}`, "body.value=7"},
		{"PUT /queues/%2F/q", `{"durable":true,"arguments":{"x-max-length":3}}`, "body.durable=true body.arguments={x-max-length:3}"},
		{"PUT /exchanges/%2F/x", `{"type":"topic"}`, "body.type=topic"},
		{"POST /bindings/%2F/e/x/q/q", `{"routing_key":"k"}`, "body.routing_key=k"},
		{"POST /queues/%2F/q/messages/delete", `{"filter":{"body":"hunter2"}}`, "redacted=filter"},
		{"DELETE /queues/%2F/q?if-empty=true", "", "query.if-empty=true"},
		{"PUT /users/u", `{"password":"hunter2","tags":"a","other":"hunter2"}`, "target_user=u body.tags=a redacted=password"},
		{"PUT /topic-permissions/%2F/u", `{"exchange":"x","write":"w","read":"r"}`, "body.exchange=x body.write=w body.read=r"},
		{"PUT /global-parameters/g", `{"value":"hunter2"}`, "redacted=value"},
		{"PUT /parameters/federation-upstream/%2F/f", `{"value":{"uri":"amqp://u:hunter2@"}}`, "redacted=value"},
		{"POST /definitions", definitions, "users:1"},
		{"POST /check-definitions", definitions, "users:1"},
	} {
		method, path, _ := strings.Cut(r.route, " ")
		a := c.do(method, path, r.body)
		got := strings.NewReplacer(`\`, "", `"`, "").Replace(log.take())
		if !strings.Contains(got, r.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: %d %s\nlogged %swant %s", r.route, a.status, a.body, got, r.want)
		}
	}
}

// userEvents returns a function that lists the events about users since its last call.
func userEvents(t *testing.T, c *client) func() string {
	conn := must.Get(amqp.Dial("amqp://guest:guest@" + c.s.AMQPAddr().String()))(t)
	t.Cleanup(func() { conn.Close() })
	ch := must.Get(conn.Channel())(t)
	q := must.Get(ch.QueueDeclare("", false, false, true, false, nil))(t)
	for _, key := range []string{"user.*", "#.permission.*", "end"} {
		must.Succeed(t, ch.QueueBind(q.Name, key, "amq.rabbitmq.event", false, nil))
	}
	events := must.Get(ch.Consume(q.Name, "", true, false, false, false, nil))(t)
	return func() string {
		c.s.Broker().Event("end")
		var words []string
		for e := must.Receive(t, events); e.RoutingKey != "end"; e = must.Receive(t, events) {
			words = append(words, e.RoutingKey)
			for _, name := range []string{"user", "vhost", "exchange"} {
				if value, ok := e.Headers[name]; ok {
					words = append(words, fmt.Sprint(value))
				}
			}
			if e.Headers["user_who_performed_action"] != "guest" {
				t.Errorf("%s has the headers %v", e.RoutingKey, e.Headers)
			}
		}
		return strings.Join(words, " ")
	}
}

func TestChangesOfUsersRaiseEvents(t *testing.T) {
	c := startWith(t, server.Options{AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Ephemeral: true, EventExchange: true})
	raised := userEvents(t, c)
	const grant = `{"configure":"","write":"","read":""}`
	const definitions = `{"users":[{"name":"al","password":"x","tags":""}],
		"permissions":[{"user":"al","vhost":"v","configure":"","write":"","read":""}],
		"topic_permissions":[{"user":"al","vhost":"v","exchange":"amq.topic","write":"","read":""}]}`
	const topic = `{"exchange":"amq.topic","write":"","read":""}`
	for _, r := range []struct{ route, body, want string }{
		{"PUT /vhosts/v", "", "permission.created guest v"},
		{"PUT /vhosts/v", "", ""},
		{"PUT /users/bob", `{"tags":"","permissions":{"v":` + grant + `}}`, "user.created bob permission.created bob v"},
		{"PUT /users/bob", `{"tags":"a"}`, "user.updated bob"},
		{"PUT /user-limits/bob/max-channels", `{"value":1}`, "user.updated bob"},
		{"DELETE /user-limits/bob/max-channels", "", "user.updated bob"},
		{"PUT /permissions/v/bob", grant, "permission.created bob v"},
		{"PUT /topic-permissions/v/bob/ignored", topic, "topic.permission.created bob v amq.topic"},
		{"DELETE /topic-permissions/v/bob/other", "", ""},
		{"DELETE /topic-permissions/v/bob/amq.topic", "", "topic.permission.deleted bob v amq.topic"},
		{"PUT /topic-permissions/v/bob", topic, "topic.permission.created bob v amq.topic"},
		{"DELETE /topic-permissions/v/bob", "", "topic.permission.deleted bob v"},
		{"DELETE /permissions/v/bob", "", "permission.deleted bob v"},
		{"DELETE /users/bob", "", "user.deleted bob"},
		{"DELETE /users/bob", "", ""},
		{"POST /check-definitions", definitions, ""},
		{"POST /preview/definitions", definitions, ""},
		{"POST /definitions", definitions, "user.created al permission.created al v topic.permission.created al v amq.topic"},
		{"POST /users/bulk-delete", `{"users":["bob","al"]}`, "user.deleted al"},
	} {
		method, path, _ := strings.Cut(r.route, " ")
		a := c.do(method, path, r.body)
		if got := raised(); got != r.want {
			t.Errorf("%s: %d %s raised %q, want %q", r.route, a.status, a.body, got, r.want)
		}
	}
}

func TestBulkUserEventsCanBeTurnedOff(t *testing.T) {
	o := server.Options{AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Ephemeral: true, EventExchange: true}
	o.Rules.NoBulkUserEvents = true
	c := startWith(t, o)
	raised := userEvents(t, c)
	c.want(204, "POST", "/definitions", `{"users":[{"name":"al","password":"x","tags":""}]}`)
	c.want(204, "POST", "/users/bulk-delete", `{"users":["al"]}`)
	c.want(201, "PUT", "/users/bob", `{"tags":""}`)
	if got := raised(); got != "user.created bob" {
		t.Errorf("raised %q", got)
	}
}

func TestKafkaCredentialsRaiseEvents(t *testing.T) {
	c := startKafkaGroups(t, server.Options{EventExchange: true})
	raised := userEvents(t, c)
	upsert := &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: "bob", Mechanism: 1, Iterations: 4096, Salt: []byte("salt"), SaltedPassword: make([]byte, 32),
	}}}
	for _, want := range []string{"user.created bob", "user.updated bob"} {
		response := kafkatest.Call[*kmsg.AlterUserSCRAMCredentialsResponse](c.dialKafka(), upsert)
		c.wantKafkaCode(response.Results[0].ErrorCode, 0)
		if got := raised(); got != want {
			t.Errorf("raised %q, want %q", got, want)
		}
	}
}
