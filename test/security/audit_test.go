package security_test

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/server"
)

func (s *site) testAudit(t *testing.T) {
	c := must.Get(s.dial("guest"))(t)
	ch := must.Get(c.Channel())(t)
	q := must.Get(ch.QueueDeclare("", false, false, true, false, nil))(t)
	for _, key := range []string{"queue.*", "user.*"} {
		must.Succeed(t, ch.QueueBind(q.Name, key, "amq.rabbitmq.event", false, nil))
	}
	events := must.Get(ch.Consume(q.Name, "", true, false, false, false, nil))(t)
	must.Get(ch.QueueDeclare("orders", true, false, false, false, nil))(t)
	must.Get(ch.QueueDelete("orders", false, false, false))(t)
	s.admin(t, "PUT", "/api/users/orders", `{"password":"hunter2","tags":"monitoring"}`)
	for _, key := range []string{"queue.created", "queue.deleted", "user.created"} {
		e := must.Receive(t, events)
		for e.RoutingKey != "" && e.Headers["name"] != "orders" { // raised before the binding
			e = must.Receive(t, events)
		}
		if e.RoutingKey != key {
			t.Errorf("got event %q, want %s", e.RoutingKey, key)
		}
	}
	c.Close()
	s.wantLog(t, `module=audit user=guest peer=127\S+ action=queue.delete vhost=/ queue=orders`)
	s.wantLog(t, `user=service peer=127\S+ action="PUT /users/{user}" target_user=orders body.tags=monitoring`)
	s.wantLog(t, `"connection closed".*connection_name=orders-worker.*user=guest.*duration=`)
}

func TestAuditCountsDeletedMessages(t *testing.T) {
	s := start(t, 1, flags{})
	s.admin(t, "PUT", "/api/queues/%2F/q", `{"durable":true}`)
	s.admin(t, "POST", "/api/exchanges/%2F/amq.default/publish", `{"routing_key":"q","payload":"hunter2","payload_encoding":"string","properties":{}}`)
	s.admin(t, "POST", "/api/queues/%2F/q/messages/delete", `{"filter":{"body":"hunter2"}}`)
	s.wantLog(t, `messages/delete" queue=q vhost=/ selected_by=body messages=1`)
}

func TestEventBindingsSurviveRestarts(t *testing.T) {
	const bindings = "/api/bindings/%2F/e/amq.rabbitmq.event/q/events"
	data := t.TempDir()
	for i, enabled := range []string{"true", "false", "true"} {
		s := start(t, 1, flags{"data": data, "event-exchange": enabled})
		if i == 0 {
			s.admin(t, "PUT", "/api/queues/%2F/events", `{"durable":true}`)
			s.admin(t, "POST", bindings, `{"routing_key":"queue.*"}`)
		}
		if body := s.admin(t, "GET", bindings, ""); !strings.Contains(body, "queue.*") {
			t.Errorf("start %d: %s", i, body)
		}
		s.admin(t, "POST", "/api/definitions", s.admin(t, "GET", "/api/definitions", ""))
		must.Succeed(t, s.Shutdown(t.Context()))
	}
}

func TestDiagnosis(t *testing.T) {
	t.Parallel()
	s := start(t, 1, flags{"metrics-per-queue": "false", "path-prefix": "/mq/"})
	s.admin(t, "PUT", "/api/log-level", `{"level":"error"}`)
	roundTrip(t, must.Get(s.dial("guest"))(t))
	s.admin(t, "PUT", "/api/queues/%2F/payroll", `{"durable":true}`)
	if s.wantLog(t, "module=audit.*queue=payroll"); s.logged("connection open") {
		t.Error("the log level did not change")
	}
	if status, _ := s.request(s.token(nil), "PUT", "/api/log-level", `{"level":"audit=off"}`); status != 400 {
		t.Errorf("audit=off: %d", status)
	}
	for path, want := range map[string]string{
		"/metrics": "rabbitmq_queues", "/metrics/per-object": "disabled", "/mq": `src="ui/app.js"`,
		"/api/pprof/goroutine?debug=1": "goroutine profile", "/api/pprof/profile?seconds=1": "\x1f\x8b",
		"/api/pprof/mutex?seconds=1": "\x1f\x8b",
	} {
		if _, body := s.request(s.token(nil), "GET", path, ""); !strings.Contains(body, want) || strings.Contains(body, "payroll") {
			t.Errorf("%s: %.200q", path, body)
		}
	}
}

func TestAlarmAndParameterEvents(t *testing.T) {
	t.Parallel()
	s := start(t, 1, flags{"event-exchange": "true"})
	c := must.Get(s.dial("guest"))(t)
	defer c.Close()
	ch := must.Get(c.Channel())(t)
	q := must.Get(ch.QueueDeclare("", false, false, true, false, nil))(t)
	for _, key := range []string{"alarm.*", "parameter.cleared"} {
		must.Succeed(t, ch.QueueBind(q.Name, key, "amq.rabbitmq.event", false, nil))
	}
	events := must.Get(ch.Consume(q.Name, "", true, false, false, false, nil))(t)
	want := func(key, header, value string) {
		if e := must.Receive(t, events); e.RoutingKey != key || e.Headers[header] != value {
			t.Errorf("got %s %v, want %s", e.RoutingKey, e.Headers, key)
		}
	}
	s.admin(t, "PUT", "/api/global-parameters/region", `{"value":1}`)
	s.admin(t, "DELETE", "/api/global-parameters/region", "")
	want("parameter.cleared", "name", "region")
	s.Reload(server.Options{DiskFreeLimit: 1 << 60})
	want("alarm.set", "source", "disk")
	s.Reload(server.Options{DiskFreeLimit: 1})
	want("alarm.cleared", "source", "disk")
}
