package mgmt_test

import (
	"fmt"
	"net/url"
	"testing"
)

func TestBindingIsFoundByItsListedKey(t *testing.T) {
	const path = "/bindings/%2F/e/amq.topic/q/q"
	c := start(t)
	c.want(201, "PUT", "/queues/%2F/q", object{"durable": true})
	unchanged := func(key string) string { return key }
	for _, key := range []string{"", "#", "a b", "# b", "a+b", "a~b", "100%", "%23", "a/b"} {
		for _, arguments := range []object{{}, {"x-match": "all"}} {
			for _, encode := range []func(string) string{unchanged, url.QueryEscape} {
				c.want(201, "POST", path, object{"routing_key": key, "arguments": arguments})
				binding := path + "/" + encode(get[[]object](c, path)[0]["properties_key"].(string))
				c.want(200, "GET", binding, nil)
				c.want(204, "DELETE", binding, nil)
			}
		}
	}
	c.want(201, "POST", path, object{"routing_key": "#"})
	c.want(201, "POST", path, object{"routing_key": "%23"})
	for listed, want := range map[string]string{"%23": "#", "%2523": "%23"} {
		if got := get[object](c, path+"/"+esc(listed))["routing_key"]; got != want {
			t.Errorf("%s names the binding %q, want %q", listed, got, want)
		}
	}
}

func TestNegativeVHostLimitReadsBack(t *testing.T) {
	c, limits := start(t), object{"max-queues": -1}
	for _, write := range []func(){
		func() { c.want(204, "PUT", "/vhost-limits/%2F/max-queues", object{"value": -1}) },
		func() { c.want(201, "PUT", "/parameters/vhost-limits/%2F/limits", object{"value": limits}) },
		func() { c.want(204, "POST", "/definitions/%2F", object{"limits": limits}) },
	} {
		write()
		if got := fmt.Sprint(get[[]object](c, "/vhost-limits")); got != "[map[value:map[max-queues:-1] vhost:/]]" {
			t.Errorf("limits: %s", got)
		}
		c.want(201, "PUT", "/queues/%2F/q", object{"durable": true})
		c.want(204, "DELETE", "/queues/%2F/q", nil)
		c.want(204, "DELETE", "/vhost-limits/%2F/max-queues", nil)
	}
}
