package mgmt_test

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/ops"
	fire "github.com/firemq/firemq/sdk/go"
)

func TestUsageAgreesWithTheLists(t *testing.T) {
	c := startOn(t, t.TempDir())
	for name, size := range map[string]int{"a": 1000, "b": 30_000, "c": 2000} {
		c.fillQueue(name, 0, object{})
		c.responds(publishToQueue, messageOfSize(name, size), 200)
	}
	c.responds("PUT /exchanges/%2F/later", `{"type":"x-delayed-message","durable":true,"arguments":{"x-delayed-type":"fanout","x-delayed-routing":"when-due"}}`, 201)
	c.responds("POST /bindings/%2F/e/later/q/a", `{}`, 201)
	c.publishWith("later", "", object{"headers": object{"x-delay": 3_600_000}})

	v := get[ops.VHostUsageDetails](c, "/usage/%2F?top=1")
	if len(v.Objects) != 1 || v.ObjectsOmitted != 3 || v.Objects[0].Stored+v.Omitted.Stored != v.Stored || v.Objects[0].ByState["ready"] < 30_000 {
		t.Fatalf("the usage is %+v", v)
	}
	queues := get[[]object](c, "/queues?sort=stored_bytes&sort_reverse=true")
	if queues[0]["name"] != v.Objects[0].Name || queues[0]["stored_bytes"] != float64(v.Objects[0].Stored) {
		t.Errorf("the largest queue is %v, want %+v", queues[0], v.Objects[0])
	}
	if got := get[object](c, "/vhosts/%2F")["stored_bytes"]; got != float64(v.Stored) {
		t.Errorf("the vhost stores %v bytes, want %d", got, v.Stored)
	}
	c.responds("GET /vhosts", nil, 200, `"queue_count":3,"exchange_count":1,"binding_count":1`)

	c.responds("POST /definitions", `{"vhosts":[{"name":"small","limits":{"max-queues":0}}]}`, 204)
	c.responds("GET /usage?top=1", nil, 200, `"vhosts":[{"name":"small"`, `"vhosts_omitted":1`)
	c.responds("GET /usage/absent", nil, 404)
}

func TestUsageHidesWhatTheListsHide(t *testing.T) {
	c := startOn(t, t.TempDir())
	c.responds("PUT /vhosts/neighbour", nil, 201)
	c.fillQueue("work", 1, object{})
	c.fillQueue("salaries", 1, object{"x-queue-type": "stream"})
	c.responds("PUT /vhost-limits/%2F/max-bytes:salaries", `{"value":100000}`, 204)
	c.responds("POST /kafka/acls/%2F", denial("team", "describe", "topic", "salaries"), 200)
	defer must.Get(fire.Dial(t.Context(), "fire://"+c.s.FireAddr().String()))(t).Close()
	team := c.addUser("team", "management").grant("/", ".*", ".*", ".*")
	team.publishWith("amq.default", "work", object{})
	watcher := c.addUser("watcher", "monitoring")

	for _, test := range []struct {
		as                  *client
		path, shown, hidden string
	}{
		{c, "/usage/%2F", `work "salaries guest`, ""},
		{team, "/usage", `"/" team`, `neighbour guest "disk" salaries`},
		{team, "/usage/%2F", "work", "salaries guest"},
		{watcher, "/usage", `neighbour guest team "disk"`, ""},
		{watcher, "/usage/%2F", "guest", `work "salaries`},
	} {
		test.as.responds("GET "+test.path, nil, 200, strings.Fields(test.shown)...)
		body := test.as.want(200, "GET", test.path, nil).body
		for word := range strings.FieldsSeq(test.hidden) {
			if strings.Contains(body, word) {
				t.Errorf("%s sees %s in %s: %s", test.as.user, word, test.path, body)
			}
		}
	}
	team.responds("GET /usage/neighbour", nil, 404)
}
