package mgmt_test

import (
	"maps"
	"testing"

	"github.com/firemq/firemq/mgmt/api"
)

func TestRepublish(t *testing.T) {
	c := start(t)
	const path = "/queues/%2F/q/messages"
	declare := func() {
		c.want(201, "PUT", "/queues/%2F/q", object{"arguments": object{"x-message-deduplication": true}})
		m := message("q", "old")
		m["properties"] = object{"user_id": "guest", "priority": 3, "headers": object{"x-deduplication-header": "1"}}
		for range 2 {
			c.want(200, "POST", "/exchanges/%2F/amq.default/publish", m)
		}
	}
	declare()
	selection := get[api.Browse](c, path).Selection
	send := func(c *client, changes object, status int, text string) {
		t.Helper()
		body := object{"sequence": 1, "selection": selection, "exchange": "", "routing_key": "q"}
		maps.Copy(body, changes)
		c.responds("POST "+path+"/republish", body, status, text)
	}
	send(c, object{"payload": "new", "payload_encoding": "string"}, 200, `"routed":true`)
	send(c, object{"routing_key": "absent"}, 200, `"routed":false`)
	send(c, object{"exchange": "absent"}, 400, "no exchange")
	send(c, object{"sequence": 9}, 404, "browse again")
	send(c, object{"selection": nil}, 400, "name the message")
	send(c, object{"body": "x"}, 400, "body is not known")
	send(c, object{"properties": object{"prority": 1}}, 400, "prority is not known")
	send(c, object{"properties": object{"priority": 256}}, 400, "from 0 to 255")
	send(c, object{"properties": object{"headers": 1}}, 400, "JSON objects")
	app := c.addUser("app", "management")
	send(app.grant("/", "^$", ".*", "^$"), nil, 401, "refused")
	send(app.grant("/", "^$", "^$", ".*"), nil, 401, "refused")
	send(app.grant("/", "^$", ".*", ".*"), nil, 400, "user_id")
	send(app, object{"properties": object{"user_id": nil}}, 200, `"routed":true`)
	if got := bodies(get[api.Browse](c, path+"?property=priority=3")); got != "old new old" {
		t.Errorf("got %q, want the original and two copies, which are no duplicates", got)
	}
	c.want(204, "DELETE", "/queues/%2F/q", nil)
	declare()
	send(c, nil, 404, "browse again")
}

func TestRepublishKeepsRouting(t *testing.T) {
	c := start(t)
	for _, queue := range []string{"q", "bound"} {
		c.fillQueue(queue, 0, object{})
		c.want(201, "POST", "/bindings/%2F/e/amq.topic/q/"+queue, object{"routing_key": "#"})
	}
	c.publishWith("amq.topic", "order.created", object{})
	const path = "/queues/%2F/q/messages"
	body := object{"sequence": 1, "selection": get[api.Browse](c, path).Selection, "exchange": "amq.default", "routing_key": "q", "keep_routing": true}
	c.addUser("app", "management").grant("/", "^$", "^amq.default$", ".*").want(401, "POST", path+"/republish", body)
	c.responds("POST "+path+"/republish", body, 200, `"routed":true`)
	if m := get[api.Browse](c, path).Messages[1]; m.Exchange != "amq.topic" || m.RoutingKey != "order.created" {
		t.Errorf("the copy is %+v", m)
	}
	if n := get[api.Queue](c, "/queues/%2F/bound").Ready; n != 1 {
		t.Errorf("the other bound queue has %d messages", n)
	}
	body["exchange"] = "amq.topic"
	c.responds("POST "+path+"/republish", body, 400, "name a queue")
}
