package mgmt_test

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/mgmt/api"
)

func TestSearchConnectionsAndChannels(t *testing.T) {
	c := start(t)
	conn, err := amqp.DialConfig("amqp://guest:guest@"+c.s.AMQPAddr().String(),
		amqp.Config{Properties: amqp.Table{"connection_name": "orders-worker"}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Channel(); err != nil {
		t.Fatal(err)
	}
	other := c.addUser("other", "management")
	for query, want := range map[string]int{
		"search=ORDERS": 1, "search=guest": 1, "search=127.0.0.1": 1, "search=absent": 0,
		"search=%5Eguest$&use_regex=true": 1, "name=orders": 0, "name=absent&search=guest": 0,
		"vhost=%2F": 1, "vhost=absent": 0,
	} {
		for _, path := range []string{"/connections?" + query, "/channels?" + query} {
			if got := len(get[[]object](c, path)); got != want {
				t.Errorf("%s: %d items, want %d", path, got, want)
			}
			if len(get[[]object](other, path)) != 0 {
				t.Errorf("%s shows another user's client", path)
			}
		}
	}
}

func TestBindingPages(t *testing.T) {
	c := start(t)
	c.want(201, "PUT", "/queues/%2F/q", object{"durable": true})
	for i := range 12 {
		c.want(201, "POST", "/bindings/%2F/e/amq.topic/q/q", object{"routing_key": fmt.Sprint("k", i)})
	}
	const path = "/queues/%2F/q/bindings?page=2&page_size=2"
	if got := len(get[[]object](c, path)); got != 13 {
		t.Errorf("%d bindings without paginate, want all 13", got)
	}
	p := get[api.Page[api.Binding]](c, path+"&paginate=true&search=k1")
	if p.TotalCount != 12 || p.FilteredCount != 3 || len(p.Items) != 1 || p.Items[0].RoutingKey != "k11" {
		t.Errorf("page: %+v", p)
	}
}
