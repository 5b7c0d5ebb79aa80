package mgmt_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/server"
)

func startAsProduct(t *testing.T, product string, env map[string]string) *client {
	t.Helper()
	config := must.Get(server.Resolve(server.Sources{
		Flags: map[string]string{
			"amqp": "127.0.0.1:0", "fire": "off", "http": "127.0.0.1:0", "ephemeral": "true", "memory-limit": "0", "product": product,
		},
		Env: func(name string) (string, bool) { return env[name], env[name] != "" },
	}))(t)
	return startWith(t, config.Options)
}

func shortHostname(t *testing.T) string {
	host, _, _ := strings.Cut(must.Get(os.Hostname())(t), ".")
	return host
}

func TestNodeNameFollowsTheProduct(t *testing.T) {
	script := filepath.Join(t.TempDir(), "rabbitmq-env.conf")
	must.Succeed(t, os.WriteFile(script, []byte("NODENAME=hare@$(hostname -s)"), 0o600))
	for _, x := range []struct{ product, variable, value, want string }{
		{"FireMQ", "RABBITMQ_NODENAME", "hare@mq1", mgmt.NodeName()},
		{"RabbitMQ", "RABBITMQ_NODENAME", "hare@mq1", "hare@mq1"},
		{"RabbitMQ", "RABBITMQ_NODENAME", "hare", "hare@" + shortHostname(t)},
		{"RabbitMQ", "RABBITMQ_CONF_ENV_FILE", script, "rabbit@" + shortHostname(t)},
	} {
		c := startAsProduct(t, x.product, map[string]string{x.variable: x.value})
		if got := get[object](c, "/overview")["node"]; got != x.want || c.s.Broker().NodeName() != x.want {
			t.Errorf("%+v: the API reports %s, and events %s", x, got, c.s.Broker().NodeName())
		}
		for _, name := range []string{x.want, mgmt.NodeName(), "rabbit@localhost"} {
			c.responds("GET /nodes/"+name, nil, 200, `"name":"`+x.want+`"`)
		}
		for _, name := range []string{x.want, mgmt.NodeName()} {
			c.want(204, "POST", "/vhosts/%2F/start/"+name, nil)
			c.want(201, "PUT", "/queues/%2F/q", object{"durable": true, "node": name})
			c.want(204, "DELETE", "/queues/%2F/q", nil)
		}
		c.want(404, "GET", "/nodes/rabbit@elsewhere.invalid", nil)
	}
}

// The requests and the filter are those of the template "RabbitMQ node by HTTP", with its default macros.
func TestZabbixDiscoversQueues(t *testing.T) {
	admin := startAsProduct(t, "RabbitMQ", nil)
	admin.want(201, "PUT", "/queues/%2F/orders", object{"durable": true})
	admin.want(201, "PUT", "/queues/%2F/safe", object{"durable": true, "arguments": object{"x-queue-type": "quorum"}})
	admin.want(200, "POST", "/exchanges/%2F/amq.default/publish", object{"routing_key": "orders", "properties": object{}, "payload": "x", "payload_encoding": "string"})
	c := admin.addUser("zbx_monitor", "monitoring").grant("/", "", "", ".*")
	node := "rabbit@" + shortHostname(t) // {$RABBITMQ.CLUSTER.NAME}@{HOST.NAME}

	c.responds("GET /overview", nil, 200, `"management_version":"4.2.5"`, `"node":"`+node+`"`)
	c.responds("GET /nodes/"+node+"?memory=true", nil, 200, `"name":"`+node+`"`, `"running":true`)
	for _, check := range []string{"local-alarms", "certificate-expiration/1/months", "virtual-hosts", "node-is-quorum-critical"} {
		c.want(200, "GET", "/health/checks/"+check, nil)
	}
	backlog := object{}
	for _, q := range get[[]object](c, "/queues") {
		if regexp.MustCompile(node).MatchString(q["node"].(string)) {
			backlog[q["name"].(string)] = q["messages"]
		}
	}
	if backlog["orders"] != 1.0 || backlog["safe"] != 0.0 {
		t.Errorf("the template discovers %v", backlog)
	}
}

func TestNoResponseHasFireMQsNodeName(t *testing.T) {
	const node = "hare@mq1"
	c := startAsProduct(t, "RabbitMQ", map[string]string{"RABBITMQ_NODENAME": node})
	c.responds("GET //metrics", nil, 200, `rabbitmq_node="`+mgmt.NodeName()+`",rabbitmq_cluster="`+mgmt.NodeName()+`"`)
	connection := sample(t, c)
	c.want(204, "POST", "/definitions", accessObjects)
	for _, kind := range []string{"quorum", "stream"} {
		c.want(201, "PUT", "/queues/sales/"+kind, object{"durable": true, "arguments": object{"x-queue-type": kind}})
	}
	c.want(201, "PUT", "/parameters/shovel/sales/s", object{"value": object{
		"src-uri": "amqp:///sales", "src-queue": "from", "dest-uri": "amqp:///sales", "dest-queue": "to",
	}})
	must.Eventually(t, "the shovel is listed", func() bool { return len(get[[]object](c, "/shovels")) > 0 })

	var paths []string
	for _, e := range mgmt.AllEndpoints() {
		if e.Method == "GET" && !strings.Contains(e.Path, "{profile}") { // a profile is binary
			paths = append(paths, e.Path)
		}
	}
	named := map[string]bool{}
	for _, path := range paths {
		for _, queue := range []string{"orders", "quorum", "stream"} {
			fill := strings.NewReplacer(
				"{vhost}", "sales", "{queue}", queue, "{exchange}", "events", "{user}", "guest", "{node}", mgmt.NodeName(), "{name}", "s",
				"{connection}", esc(connection), "{channel}", esc(connection+" (1)"), "{", "", "}", "",
			)
			body := c.do("GET", fill.Replace(path), nil).body
			if old := regexp.MustCompile(`.{0,40}firemq@.{0,20}`).FindString(body); old != "" {
				t.Errorf("%s has %s", path, old)
			}
			named[path] = named[path] || strings.Contains(body, node)
		}
	}
	for path := range strings.FieldsSeq(`/overview /nodes /nodes/{node} /queues /queues/{vhost}/{queue} /connections /channels /consumers
		/vhosts /shovels /federation-links /cluster-name /definitions`) {
		if !named[path] {
			t.Errorf("%s does not name the node", path)
		}
	}
}
