package mgmt_test

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func (c *client) publishWith(exchange, key string, properties object) {
	m := message(key, key)
	m["properties"] = properties
	c.want(200, "POST", "/exchanges/%2F/"+exchange+"/publish", m)
}

func TestRetryPolicyIsValidated(t *testing.T) {
	c := start(t)
	for _, kind := range []string{"policies", "operator-policies"} {
		put := func(status int, definition object) {
			t.Helper()
			c.want(status, "PUT", "/"+kind+"/%2F/p", object{"pattern": "q", "apply-to": "queues", "definition": definition})
		}
		put(400, object{"delayed-retry-type": "some", "delayed-retry-min": 1})
		put(400, object{"delayed-retry-type": "all", "delayed-retry-min": 0})
		put(400, object{"delayed-retry-type": "all"})
		put(201, object{"delayed-retry-type": "all", "delayed-retry-min": 1, "delayed-retry-max": 2})
		put(204, object{"delayed-retry-type": "disabled"})
	}
	c.want(204, "PUT", "/policies/%2F/p", object{"pattern": "q", "definition": object{"consumer-disconnected-timeout": 1000}})
}

func TestRetriesAreShownAndReleased(t *testing.T) {
	c := start(t)
	c.responds("POST /definitions", object{
		"rabbit_version": "4.3.6",
		"queues":         []object{{"vhost": "/", "name": "q", "durable": true, "arguments": object{"x-queue-type": "quorum"}}},
		"policies": []object{{
			"vhost": "/", "name": "p", "pattern": "q", "apply-to": "queues",
			"definition": object{"delayed-retry-type": "failed", "delayed-retry-min": 3_600_000},
		}},
	}, 204)
	c.publishWith("amq.default", "q", object{})
	c.publishWith("amq.default", "q", object{"priority": 7})
	c.responds("GET /queues/%2F/q", nil, 200, `"messages_by_priority":{"4":1,"7":1}`, `"messages_active_priorities":2`,
		`"delayed_retry":"failed (min: 3600000ms, max: 3600000ms)"`)
	for _, mode := range []string{"ack_requeue_true", "reject_requeue_true"} {
		c.want(200, "POST", "/queues/%2F/q/get", object{"count": 1, "ackmode": mode, "encoding": "auto"})
	}
	c.responds("GET /queues/%2F/q", nil, 200,
		`"messages":2,`, `"messages_ready":1,`, `"messages_delayed":1,`, `"messages_retrying":1,`, "next_delayed_at", "last_delayed_at")
	c.addUser("writer", "management").grant("/", ".*", ".*", "^$").responds("POST /queues/%2F/q/retries/release", nil, 401)
	c.responds("POST /queues/%2F/missing/retries/release", nil, 404)
	c.responds("POST /queues/%2F/q/retries/release", nil, 200, `"released":1`)
	c.responds("GET /queues/%2F/q", nil, 200, `"messages_ready":2,`)
}

func TestHeldMessagesAreShownAndPurged(t *testing.T) {
	c := start(t)
	c.want(201, "PUT", "/exchanges/%2F/later", object{
		"type": "x-delayed-message", "durable": true, "arguments": object{"x-delayed-type": "topic", "x-delayed-routing": "when-due"},
	})
	for _, key := range []string{"open", "secret"} {
		c.publishWith("later", key, object{"headers": object{"x-delay": 3_600_000}})
	}
	c.responds("GET /exchanges/%2F/later", nil, 200, `"messages_delayed":2`, `"delayed_routing":"when-due"`, "next_delayed_at")
	c.responds("GET /exchanges/%2F/later/messages", nil, 200, `"open"`, `"secret"`)
	for _, path := range []string{"/queues", "/definitions", "//metrics/per-object"} {
		if body := string(c.want(200, "GET", path, nil).body); strings.Contains(body, "amq.firemq.delayed") {
			t.Errorf("%s shows the exchange's internal queue", path)
		}
	}

	reader := c.addUser("reader", "management").grant("/", "^$", "^$", ".*")
	c.want(201, "PUT", "/topic-permissions/%2F/reader", object{"exchange": "later", "read": "^open$", "write": "^$"})
	if body := string(reader.want(200, "GET", "/exchanges/%2F/later/messages", nil).body); !strings.Contains(body, "open") || strings.Contains(body, "secret") {
		t.Errorf("with a topic permission: %s", body)
	}
	reader.responds("DELETE /exchanges/%2F/later/contents", nil, 401)
	c.addUser("writer", "management").grant("/", ".*", ".*", "^$").responds("GET /exchanges/%2F/later/messages", nil, 401)

	c.want(201, "PUT", "/queues/%2F/q", object{"arguments": object{"x-max-length": 0, "x-overflow": "reject-publish"}})
	c.want(201, "POST", "/bindings/%2F/e/later/q/q", object{"routing_key": "full"})
	c.publishWith("later", "full", object{"headers": object{"x-delay": 1}})
	c.finding("delayed-messages-blocked", "later")
	c.responds("DELETE /exchanges/%2F/later/contents", nil, 204)
	c.responds("GET /exchanges/%2F/later", nil, 200, `"messages_delayed":0`)
}

func TestReplacedPolicyKeepsItsMeaning(t *testing.T) {
	value := object{"pattern": ".*", "apply-to": "queues", "definition": object{"delivery-limit": 3, "max-length": 1}}
	for path, imported := range map[string]object{
		"/policies/%2F/p": {"policies": []object{
			{"vhost": "/", "name": "p", "pattern": ".*", "apply-to": "queues", "definition": value["definition"]},
		}},
		"/operator-policies/%2F/p": {"parameters": []object{{"vhost": "/", "component": "operator_policy", "name": "p", "value": value}}},
	} {
		c := start(t)
		delete(value, "firemq_semantics")
		c.want(204, "POST", "/definitions", imported)
		c.want(201, "PUT", "/queues/%2F/q", object{})
		for range 3 {
			c.publishWith("amq.default", "q", object{})
		}
		c.want(204, "PUT", path, value)
		c.responds("GET /queues/%2F/q", nil, 200, `"messages_ready":3,`)
		value["firemq_semantics"] = "other"
		c.want(400, "PUT", path, value)
		value["firemq_semantics"] = "firemq"
		c.want(204, "PUT", path, value)
		c.responds("GET /queues/%2F/q", nil, 200, `"messages_ready":1,`)
	}
}

func TestImportFromRabbitMQ43AdvisesTheFlag(t *testing.T) {
	document := object{"rabbit_version": "4.3.6"}
	start(t).responds("POST /check-definitions", document, 200, "--rabbitmq-compatibility 4.3")
	c := startWith(t, server.Options{AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Ephemeral: true, Compatibility: policy.RabbitMQ43})
	c.responds("POST /check-definitions", document, 200, `"notes":[]`)
	c.responds("GET /overview", nil, 200, `"rabbitmq_version":"4.3.6"`)
}

func TestFeatureFlagsFollowTheSeries(t *testing.T) {
	c := start(t)
	c.responds("GET /feature-flags", nil, 200, `"rabbitmq_4.2.0"`)
	c.want(400, "PUT", "/feature-flags/rabbitmq_4.3.0/enable", object{})
	c = startWith(t, server.Options{AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Ephemeral: true, Compatibility: policy.RabbitMQ43})
	c.responds("GET /feature-flags", nil, 200, `"rabbitmq_4.3.0"`)
	c.want(204, "PUT", "/feature-flags/rabbitmq_4.0.0/enable", object{})
}

func TestQueuesOfAUserAndDefinitionsETag(t *testing.T) {
	c := start(t)
	app := c.addUser("app", "management").grant("/", ".*", ".*", ".*")
	c.want(201, "PUT", "/queues/%2F/other", object{"durable": true})
	tag := c.want(200, "GET", "/definitions", nil).header.Get("ETag")
	unchanged := c.do("GET", "/definitions", nil, "If-None-Match", tag)
	app.want(201, "PUT", "/queues/%2F/own", object{"durable": true})
	changed := c.do("GET", "/definitions", nil, "If-None-Match", tag)
	if unchanged.status != 304 || changed.status != 200 {
		t.Errorf("If-None-Match %s gives %d, and %d after a change", tag, unchanged.status, changed.status)
	}
	if queues := get[[]api.Queue](c, "/users/app/queues"); len(queues) != 1 || queues[0].Name != "own" {
		t.Errorf("queues of app: %v", queues)
	}
	c.responds("GET /users/unknown/queues", nil, 200, "[]")
}
