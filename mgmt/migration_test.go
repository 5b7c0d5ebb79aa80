package mgmt_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func startConfigured(t *testing.T, o server.Options) *client {
	t.Helper()
	o.AMQP, o.HTTP, o.Ephemeral = "127.0.0.1:0", "127.0.0.1:0", o.Data == ""
	s, err := server.Start(context.Background(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Shutdown(context.Background()) })
	return &client{t: t, s: s, base: "http://" + s.HTTPAddr().String(), user: "guest", password: "guest"}
}

func (c *client) wantQueues(field string, want object) {
	c.t.Helper()
	for name, value := range want {
		if got := get[object](c, "/queues/%2F/"+name)[field]; got != value {
			c.t.Errorf("queue %s has %s %v, want %v", name, field, got, value)
		}
	}
}

const rankedPolicies = `{
"queues": [{"vhost": "/", "name": "remote"}, {"vhost": "/", "name": "jobs"}, {"vhost": "/", "name": "mail.dlq"},
  {"vhost": "/", "name": "jobs2", "arguments": {"x-queue-type": "quorum"}}],
"parameters": [{"vhost": "/", "component": "operator_policy", "name": "op", "value": {"pattern": "^jobs", "definition": {"delivery-limit": 3}}}],
"policies": [{"vhost": "/", "name": "short", "pattern": "(?<!\\.dlq)$", "definition": {"max-length": 1}},
  {"vhost": "/", "name": "link", "pattern": "^remote", "priority": 1, "definition": {"federation-upstream": "a"}},
  {"vhost": "/", "name": "retries", "pattern": "^jobs", "priority": 1, "definition": {"delivery-limit": 4}}]}`

func TestMigrationKeepsPolicyMeaning(t *testing.T) {
	check := func(c *client) {
		t.Helper()
		c.wantQueues("policy", object{"remote": "link", "jobs": "short", "jobs2": "retries", "mail.dlq": nil})
		c.wantQueues("delivery_limit", object{"jobs": nil, "jobs2": 3.0})
	}
	viaExport := func(from *client) *client {
		to := start(t)
		to.want(204, "POST", "/definitions", from.want(200, "GET", "/definitions", nil).body)
		return to
	}
	o := server.Options{Data: t.TempDir()}
	snapshot := filepath.Join(o.Data, "definitions.json")
	startConfigured(t, o).s.Shutdown(t.Context())
	before, err := os.ReadFile(snapshot)
	if err != nil {
		t.Fatal(err)
	}
	c := startConfigured(t, o)
	c.want(204, "POST", "/definitions", rankedPolicies)
	check(c)
	check(viaExport(c))
	for _, replay := range []bool{true, false} {
		c.s.Shutdown(t.Context())
		if replay { // as after a crash, only the journal has the policies
			if err := os.WriteFile(snapshot, before, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		c = startConfigured(t, o)
		check(c)
	}

	native := `{"product_name": "FireMQ", "rabbit_version": "3.13.7",` + rankedPolicies[1:]
	c = startConfigured(t, server.Options{Product: "RabbitMQ"})
	c.want(204, "POST", "/definitions", native)
	viaExport(c).wantQueues("delivery_limit", object{"jobs": 3.0})

	c = startConfigured(t, server.Options{NoExtensions: true})
	c.want(204, "POST", "/definitions", native)
	check(c)
	check(viaExport(c))
}

func TestMigrationSkipsUnsupportedObjects(t *testing.T) {
	const document = `{"vhosts": [{"name": "v"}],
"exchanges": [{"vhost": "v", "name": ""}, {"vhost": "v", "name": "link", "type": "x-recent-history"}],
"queues": [{"vhost": "v", "name": "q"}, {"vhost": "v", "name": "log", "arguments": {"x-queue-type": "rabbit_mqtt_qos0_queue"}}],
"bindings": [{"vhost": "v", "source": "amq.topic", "destination": "q"}, {"vhost": "v", "source": "amq.topic", "destination": "log"}],
"parameters": [{"vhost": "v", "component": "shovel", "name": "s", "value": {"src-uri": "amqp://u:hidden@h", "src-queue": "q", "dest-exchange": "x"}}]}`
	c := start(t)
	var report api.ImportReport
	text := c.want(200, "POST", "/check-definitions", document).body
	if err := json.Unmarshal([]byte(text), &report); err != nil || len(report.Warnings) != 4 || report.Objects["bindings"] != 1 ||
		!strings.Contains(text, "from queue 'q' to exchange 'x'") || strings.Contains(text, "hidden") {
		t.Errorf("%v: %s", err, text)
	}
	c.want(400, "POST", "/definitions?strict=true", document)
	c.want(404, "GET", "/vhosts/v", nil)
	a := c.want(204, "POST", "/definitions", document)
	if got := api.Warnings(a.header.Values(api.WarningHeader)); !slices.Equal(got, report.Warnings) {
		t.Errorf("the import warns %q, the dry run %q", got, report.Warnings)
	}
	if got := get[[]object](c, "/bindings/v/e/amq.topic/q/q"); len(got) != 1 {
		t.Errorf("bindings: %v", got)
	}
}

func TestMigrationImportsDirectory(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(".swap", "not JSON")
	write("1.json", "\ufeff{\r\n\t\"vhosts\" :[ {\"name\":\"v\"} ]\r\n}\r\n\r\n")
	write("2.json", `{"queues": [{"vhost": "v", "name": "q"}]}`)
	startConfigured(t, server.Options{Import: dir}).want(200, "GET", "/queues/v/q", nil)
	write("3.json", "{\r\n// comment\r\n}")
	if _, err := server.Start(t.Context(), server.Options{AMQP: "127.0.0.1:0", Ephemeral: true, Import: dir}); err == nil || !strings.Contains(err.Error(), "3.json: line 2") {
		t.Errorf("got %v, want the file and line of the comment", err)
	}
}

func TestMigrationPatterns(t *testing.T) {
	c := start(t)
	const slow = `^(?!(a+)+b)`
	name := strings.Repeat("a", 80)
	c.want(201, "PUT", "/policies/%2F/keep", object{"pattern": slow, "priority": 1, "definition": object{"overflow": "reject-publish"}})
	c.want(201, "PUT", "/policies/%2F/drop", object{"pattern": "", "definition": object{"max-length": 0}})
	for _, q := range []string{name, "b"} {
		c.want(201, "PUT", "/queues/%2F/"+q, object{"durable": true, "arguments": object{"x-queue-type": "quorum"}})
	}
	c.wantQueues("policy", object{name: nil, "b": "keep"})
	c.wantQueues("delivery_limit", object{name: "unlimited", "b": 20.0})
	c.want(400, "GET", "/queues?use_regex=true&name="+url.QueryEscape(slow), nil)
	if got := names(get[[]object](c, "/queues?use_regex=true&name="+url.QueryEscape(`^(?!.*A$).*`))); got != "b" {
		t.Errorf("the filter keeps %q", got)
	}
	user := c.addUser("limited", "management").grant("/", slow, "", "")
	user.want(401, "DELETE", "/queues/%2F/"+name, nil)
	user.want(204, "DELETE", "/queues/%2F/b", nil)
}

func (c *client) channelAs(product string) (*amqp.Connection, *amqp.Channel) {
	c.t.Helper()
	conn, err := amqp.DialConfig("amqp://guest:guest@"+c.s.AMQPAddr().String(), amqp.Config{Properties: amqp.Table{"product": product}})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	if err != nil {
		c.t.Fatal(err)
	}
	return conn, ch
}

func TestMigrationSettings(t *testing.T) {
	c := startConfigured(t, server.Options{NoExtensions: true, Product: "RabbitMQ"})
	conn, ch := c.channelAs("test")
	if p := conn.Properties; p["product"] != "RabbitMQ" || p["version"] != "4.2.5" {
		t.Errorf("server properties: %v", p)
	}
	if flags := names(get[[]object](c, "/feature-flags")); !strings.Contains(flags, "quorum_queue") || !strings.Contains(flags, "stream_queue") {
		t.Errorf("feature flags: %s", flags)
	}
	c.want(204, "POST", "/definitions/%2F", `{"queues": [{"name": "q"}], "bindings": [{"source": "later", "destination": "q"}, {"source": "amq.fanout", "destination": "q"}],
"exchanges": [{"name": "later", "type": "x-delayed-message", "arguments": {"x-delayed-type": "fanout"}}]}`)
	headers := amqp.Table{"x-delay": int32(600000)}
	for _, x := range []string{"later", "amq.fanout"} {
		c.want(200, "POST", "/exchanges/%2F/"+x+"/publish", object{"routing_key": "", "payload": "", "payload_encoding": "string", "properties": object{"headers": headers}})
		for _, size := range []int{1, 300000} {
			if err := ch.Publish(x, "", false, false, amqp.Publishing{Headers: headers, Body: make([]byte, size)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for range 3 {
		if d, _, err := ch.Get("q", true); err != nil || d.Exchange != "amq.fanout" || fmt.Sprint(d.Headers["x-delay"]) != "600000" {
			t.Errorf("exchange %q, headers %v, error %v", d.Exchange, d.Headers, err)
		}
	}
	c.responds("GET /exchanges/%2F/later", nil, 200, `"messages_delayed":3`)
}

func TestMigrationPrefetchOfRunningConsumers(t *testing.T) {
	for product, want := range map[string][]int{"py-amqp": {8, 6, 6, 6, 5, 0}, "other": {8, 8, 8, 7, 6, 6}} {
		c := start(t)
		c.want(201, "PUT", "/queues/%2F/q", object{})
		_, ch := c.channelAs(product)
		for range 9 {
			ch.Publish("", "q", false, false, amqp.Publishing{})
		}
		ch.Qos(1, 0, false)
		var ready []int
		step := func(stepErr error) {
			q, err := ch.QueueDeclarePassive("q", false, false, false, false, nil)
			if err = errors.Join(stepErr, err); err != nil {
				t.Fatal(err)
			}
			ready = append(ready, q.Messages)
		}
		_, err := ch.Consume("q", "", false, false, false, false, nil)
		step(err)
		step(ch.Qos(3, 0, false))
		step(ch.Qos(2, 0, false))
		step(ch.Ack(1, false))
		step(ch.Ack(2, false))
		step(ch.Qos(0, 0, false))
		if !slices.Equal(ready, want) {
			t.Errorf("%s: ready messages %v, want %v", product, ready, want)
		}
	}
}

// The expected queues are those that RabbitMQ 4.2.5 creates from such entries.
func TestMigrationAcceptsIrregularEntries(t *testing.T) {
	c := start(t)
	a := c.want(204, "POST", "/definitions", `{
"users": [{"name": "u", "tags": "management", "password_hash": "", "hashing_algorithm": "custom"}],
"exchanges": [{"vhost": "/", "name": "x", "internal": null}],
"policies": [{"vhost": "/", "name": "p", "pattern": "", "definition": {"queue-version": 2, "stream-filter-size-bytes": 32}}],
"queues": [{"vhost": "/", "name": "a", "type": "quorum"},
  {"vhost": "/", "name": "b", "arguments": {"x-queue-type": "undefined"}},
  {"vhost": "/", "name": "c", "arguments": {"x-queue-type": "quorum"}},
  {"vhost": "/", "name": "d", "durable": false, "arguments": {"x-queue-type": "quorum"}}]}`)
	if got := a.header.Values(api.WarningHeader); len(got) != 2 {
		t.Errorf("warnings: %q", got)
	}
	c.wantQueues("type", object{"a": "classic", "b": "classic", "c": "quorum"})
	c.wantQueues("policy", object{"a": "p", "c": "p"})
	c.want(404, "GET", "/queues/%2F/d", nil)
	c.as("u", "").want(401, "GET", "/whoami", nil)
}

func TestNamesThatAutomationExpects(t *testing.T) {
	c := start(t)
	c.responds("GET /feature-flags", nil, 200, `"maintenance_mode_status"`)
	c.responds("PUT /feature-flags/feature_flags_v2/enable", object{}, 204)
	node := get[object](c, "/overview")["node"].(string)
	for _, name := range []string{strings.Replace(node, "firemq@", "rabbit@", 1), "rabbit@localhost"} {
		c.responds("GET /nodes/"+name, nil, 200, node, `"mem_alarm":false`)
		c.responds("GET /healthchecks/node/"+name, nil, 200, `"ok"`)
	}
	c.responds("GET /nodes/rabbit@elsewhere", nil, 404)
}
