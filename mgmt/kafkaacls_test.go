package mgmt_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func denial(user, operation, resource, name string) object {
	return object{"acls": []object{{"principal": "User:" + user, "permission": "deny", "operation": operation, "resource_type": resource, "resource_name": name}}}
}

func TestKafkaACLsAreManagedAndExported(t *testing.T) {
	c, target := start(t), start(t)
	deny := denial("app", "READ", "topic", "orders")
	c.responds("POST /kafka/acls/%2F", deny, 200, `"operation":"read"`, `"host":"*"`, `"pattern_type":"literal"`)
	c.responds("POST /kafka/acls/%2F", deny, 200, `"acls":[]`)
	c.responds("POST /kafka/acls/absent", deny, 404)
	c.responds("POST /kafka/acls/%2F", denial("app", "consume", "topic", "orders"), 400, "ACL 1 of 1: invalid operation")
	c.responds("POST /kafka/acls/%2F", object{"acls": []object{{"pattern": "prefixed"}}}, 400, "unknown field")
	c.responds("GET /kafka/acls?user=app", nil, 200, `"resource_name":"orders"`)
	c.responds("GET /kafka/acls?user=other", nil, 200, "[]")
	c.addUser("app", "policymaker", "monitoring").grant("/", ".*", ".*", ".*").responds("POST /kafka/acls/%2F/delete", deny, 401)

	target.want(201, "PUT", "/vhosts/copy", nil)
	target.want(204, "POST", "/definitions/copy", json.RawMessage(c.want(200, "GET", "/definitions/%2F", nil).body))
	target.want(204, "POST", "/definitions", json.RawMessage(c.want(200, "GET", "/definitions", nil).body))
	target.responds("GET /kafka/acls", nil, 200, `"vhost":"/"`, `"vhost":"copy"`)
	target.want(204, "DELETE", "/vhosts/copy", nil)
	target.want(201, "PUT", "/vhosts/copy", nil)
	target.responds("POST /kafka/acls/%2F/delete", deny, 200, `"resource_name":"orders"`)
	target.responds("GET /kafka/acls", nil, 200, "[]")
}

func TestDenyHoldsInTheAPI(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.fillQueue("work", 1, nil)
	message := object{"routing_key": "orders-0", "payload": "x", "payload_encoding": "string", "properties": object{}}
	app := c.addUser("app", "administrator").grant("/", ".*", ".*", ".*")
	for _, step := range []struct {
		operation, resource, name, request string
		body                               any
	}{
		{"read", "topic", "orders", "GET /queues/%2F/orders-0/messages", nil},
		{"read", "topic", "orders", "POST /bindings/%2F/e/orders/q/work", object{"routing_key": "9"}},
		{"read", "topic", "orders", "POST /kafka/groups/%2F/audit/reset-offsets", object{"to": "earliest"}},
		{"read", "topic", "orders", "POST /backup", nil},
		{"write", "topic", "orders", "POST /exchanges/%2F/amq.default/publish", message},
		{"write", "topic", "orders", "POST /queues/%2F/work/messages/move", object{"to": "orders-1", "all": true}},
		{"write", "topic", "orders", "PUT /queues/%2F/relay", object{"durable": true, "arguments": object{"x-dead-letter-exchange": "orders"}}},
		{"alter-configs", "topic", "orders", "PUT /policies/%2F/p", object{"pattern": "^orders", "definition": object{"max-age": "1D"}}},
		{"alter-configs", "topic", "orders", "POST /definitions", object{}},
		{"describe", "topic", "orders", "GET /queues/%2F/orders-0", nil},
		{"describe", "topic", "orders", "GET /stream/super-streams/%2F/orders", nil},
		{"describe", "topic", "orders", "GET /kafka/topics/%2F/orders", nil},
		{"alter-configs", "topic", "orders", "POST /kafka/topics/%2F/orders/settings", object{"settings": object{"retention.ms": 1e9}}},
		{"alter", "topic", "orders", "POST /kafka/topics/%2F/orders/partitions", object{"partitions": 3}},
		{"create", "topic", "clicks", "PUT /kafka/topics/%2F/clicks", object{}},
		{"delete", "topic", "clicks", "DELETE /kafka/topics/%2F/clicks", nil},
		{"describe", "group", "audit", "GET /kafka/groups/%2F/audit", nil},
		{"describe", "cluster", "", "GET /kafka/acls", nil},
		{"alter", "cluster", "", "POST /kafka/acls/%2F", object{"acls": []object{}}},
		{"create", "topic", "new", "PUT /stream/super-streams/%2F/new", object{"partitions": 2}},
		{"create", "topic", "log", "PUT /queues/%2F/log", object{"durable": true, "arguments": object{"x-queue-type": "stream"}}},
		{"delete", "group", "audit", "DELETE /kafka/groups/%2F/audit", nil},
		{"delete", "topic", "orders", "DELETE /queues/%2F/orders-1", nil},
		{"delete", "topic", "orders", "DELETE /stream/super-streams/%2F/orders", nil},
		{"delete", "topic", "log", "DELETE /vhosts/%2F", nil},
	} {
		deny := denial("app", step.operation, step.resource, step.name)
		method, path, _ := strings.Cut(step.request, " ")
		c.want(200, "POST", "/kafka/acls/%2F", deny)
		denied := app.do(method, path, step.body)
		c.want(200, "POST", "/kafka/acls/%2F/delete", deny)
		if admitted := app.do(method, path, step.body); denied.status/100 != 4 || admitted.status/100 != 2 {
			t.Errorf("%s: %d with the Deny, and %d %.200q without it", step.request, denied.status, admitted.status, admitted.body)
		}
	}
}

func TestDenyHidesStreamsAndHonoursTheHost(t *testing.T) {
	c := start(t)
	c.want(204, "PUT", "/stream/super-streams/%2F/orders", object{"partitions": 2})
	c.publishWith("orders", "0", object{})
	deny := denial("*", "all", "topic", "orders")
	for _, step := range []struct {
		host            string
		streams, status int
	}{{"192.0.2.1", 2, 200}, {"127.0.0.0/8", 0, 401}} {
		deny["acls"].([]object)[0]["host"] = step.host
		c.want(200, "POST", "/kafka/acls/%2F", deny)
		c.want(step.status, "GET", "/queues/%2F/orders-0/messages", nil)
		if listed := get[[]api.QueueBasics](c, "/queues?columns=name"); len(listed) != step.streams {
			t.Errorf("with a Deny for %s: %v", step.host, listed)
		}
	}
	c.responds("GET /queues/%2F/orders-0", nil, 401, "a Kafka ACL denies describe on topic")
	c.responds("GET /inventory/%2F", nil, 200, `"total":0`)
	c.want(201, "PUT", "/policies/%2F/p", object{"pattern": "^work", "definition": object{"max-length": 1}})
}

func TestLikelyMistakesInACLsAreReported(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.want(201, "PUT", "/vhosts/other", nil)
	correct := denial("*", "write", "topic", "orders")
	c.responds("POST /kafka/acls/%2F", correct, 200, `"deny"}],"notes"`)
	c.responds("POST /kafka/acls/other", correct, 200, "Kafka clients use the vhost")
	for want, request := range map[string]object{
		"neither a pattern": denial("*", "read", "topic", "orders*"),
		"not a stored user": denial("ANONYMOUS", "read", "topic", "orders"),
		"no request needs":  denial("*", "write", "group", "billing"),
		"and not a topic":   denial("*", "read", "topic", "orders-1"),
	} {
		c.responds("POST /kafka/acls/%2F", request, 200, want)
	}
	mgmt.CheckFinding(t, get[api.Report](c, "/health/report"), "kafka-deny-unused", "/")
}

func TestDenyNamesItsEffects(t *testing.T) {
	c := start(t)
	c.addUser("app").grant("/", ".*", ".*", ".*")
	c.addUser("only-acls")
	c.responds("POST /kafka/acls/%2F", denial("only-acls", "write", "topic", "archive"), 200, `"deny"}]}`)
	c.responds("POST /kafka/acls/%2F", denial("app", "read", "group", "g"), 200, "affects 'app'. The broker refuses: the denied operations on groups")
	deny := denial("*", "write", "topic", "archive")
	c.responds("POST /kafka/acls/%2F", deny, 200, "all users, including 'app', 'guest'.", "dead-letters to the default exchange")
	mgmt.CheckFinding(t, get[api.Report](c, "/health/report"), "kafka-deny-other-protocols", "/")

	deny["acls"].([]object)[0]["vhost"] = "/"
	c.responds("POST /check-definitions?strict=true", object{
		"kafka_acls":  deny["acls"],
		"users":       []object{{"name": "new", "password": "secret", "tags": ""}},
		"permissions": []object{{"user": "new", "vhost": "/", "configure": "", "write": ".*", "read": ""}},
	}, 200, "'app', 'guest', 'new'.")
}

func TestDenyHoldsForAnotherSpellingOfTheUser(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	app := c.addUser("EMAILADDRESS=a@b,CN=app", "administrator").grant("/", ".*", ".*", ".*")
	deny := denial("1.2.840.113549.1.9.1=#1603614062,CN=app", "read", "topic", "orders")
	c.responds("POST /kafka/acls/%2F", deny, 200, `"deny"}],"notes"`, "affects 'EMAILADDRESS=a@b,CN=app'")
	app.want(401, "GET", "/queues/%2F/orders-0/messages", nil)
	app.want(401, "POST", "/backup", nil)
}

func TestDenyAllowsHarmlessPolicies(t *testing.T) {
	c := start(t)
	app := c.addUser("app", "policymaker").grant("/", ".*", ".*", ".*")
	c.want(200, "POST", "/kafka/acls/%2F", denial("*", "write", "topic", "archive"))
	policy := func(applyTo, key string, value any) object {
		return object{"pattern": ".*", "apply-to": applyTo, "definition": object{key: value}}
	}
	limit, route := policy("all", "max-length", 5), policy("queues", "dead-letter-exchange", "archive")
	app.responds("PUT /policies/%2F/p", limit, 201)
	app.responds("PUT /policies/%2F/p", policy("classic_queues", "max-length-bytes", 5), 204)
	app.responds("PUT /policies/%2F/p", policy("queues", "max-length-bytes", 5), 401, "can apply to streams")
	app.responds("PUT /policies/%2F/p", policy("exchanges", "alternate-exchange", "archive"), 401, "has alternate-exchange")
	app.responds("PUT /policies/%2F/p", route, 401, "has dead-letter-exchange")
	app.responds("DELETE /policies/%2F/p", nil, 204)

	c.want(201, "PUT", "/policies/%2F/route", route)
	app.responds("PUT /policies/%2F/route", limit, 401)
	app.responds("DELETE /policies/%2F/route", nil, 401)
	app.responds("PUT /policies/%2F/p", limit, 201)
	app.responds("PUT /policies/%2F/p", policy("all", "max-length", 6), 204)
	app.responds("PUT /policies/%2F/p", policy("quorum_queues", "max-length", 6), 401, "can override the dead-letter-exchange")
	app.responds("DELETE /policies/%2F/p", nil, 401)
	c.want(200, "POST", "/kafka/acls/%2F", denial("app", "read", "topic", "archive"))
	app.responds("PUT /policies/%2F/q", limit, 401, "can override")
}
