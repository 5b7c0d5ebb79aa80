package mgmt_test

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/queuekey"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func (c *client) importWarnings(document any) string {
	c.t.Helper()
	return strings.Join(api.Warnings(c.want(204, "POST", "/definitions", document).header.Values(api.WarningHeader)), "\n")
}

func policyDocument(key string, value any) (policy, document object) {
	policy = object{"vhost": "/", "name": "x", "pattern": "^p$", "apply-to": "queues", "definition": object{key: value}}
	return policy, object{"policies": []any{policy}}
}

func TestImportNamesEachKeyWithAnInvalidValue(t *testing.T) {
	c := start(t)
	for _, k := range queuekey.All {
		if k.Import != queuekey.Unchecked {
			continue
		}
		policy, document := policyDocument(k.Name, "0,5")
		if warnings := c.importWarnings(document); strings.Count(warnings, k.Name) != 1 {
			t.Errorf("%s: the warnings are %q", k.Name, warnings)
		}
		c.want(400, "PUT", "/policies/%2F/x", policy) // it would replace the imported one
		document["product_name"] = "FireMQ"
		if warnings := c.importWarnings(document); !strings.Contains(warnings, k.Name) {
			t.Errorf("%s in FireMQ's own file: the warnings are %q", k.Name, warnings)
		}
		c.want(204, "DELETE", "/policies/%2F/x", nil)
		c.want(400, "POST", "/definitions", document)
	}
}

func TestImportWarnsOnlyOfKeysWithoutEffect(t *testing.T) {
	c := start(t)
	for _, x := range []struct {
		key   string
		value any
		warns bool
	}{
		{"trash", false, false},
		{"trash", "false", true},
		{"deliver-early", true, false},
		{"deliver-early", "false", true},
		{"delivery-rate", "0.5", false},
		{"group-concurrency", 0, true},
		{"retention-ms", 1000, true},
		{"max-age", "7 days", true},
	} {
		_, document := policyDocument(x.key, x.value)
		if warnings := c.importWarnings(document); (warnings != "") != x.warns {
			t.Errorf("%+v: the warnings are %q", x, warnings)
		}
	}
}

func TestOnlyKnownUserLimitsAreStored(t *testing.T) {
	c := start(t)
	user := object{"name": "app", "password": "secret", "tags": "", "limits": object{"max_connections": 1, "max-channels": 2}}
	if warnings := c.importWarnings(object{"users": []any{user}}); !strings.Contains(warnings, `"max_connections" of user 'app' was skipped`) {
		t.Errorf("the warnings are %q", warnings)
	}
	c.responds("GET /user-limits/app", nil, 200, `"value":{"max-channels":2}`)
	for _, name := range []string{"app", "new"} {
		c.responds("PUT /users/"+name, user, 400, "max-connections, max-channels")
	}

	users := c.s.Broker().Users()
	found, _ := users.User("app")
	stored := *found
	stored.Limits = map[string]int{"max_connections": 1} // as an earlier release has imported it
	must.Get(users.PutUser(stored))(t)
	c.want(204, "PUT", "/users/app", user)
	c.responds("GET /user-limits/app", nil, 200, `"value":{"max-channels":2}`)
}

func TestImportNamesKeysThatNeedASetting(t *testing.T) {
	full := startConfigured(t, server.Options{Data: t.TempDir()})
	bare := startConfigured(t, server.Options{Data: t.TempDir(), Trash: server.TrashOptions{Keep: -1}, NoExtensions: true})
	policy := func(applyTo, definition string) string {
		return `"policies": [{"vhost": "/", "name": "x", "pattern": "^p$", "apply-to": "` + applyTo + `", "definition": {` + definition + `}}]`
	}
	queue := func(name, arguments string) string {
		return `"queues": [{"vhost": "/", "name": "` + name + `", "arguments": {` + arguments + `}}]`
	}
	const (
		fireMQ   = `"product_name": "FireMQ"`
		rabbitMQ = `"rabbit_version": "4.2.5"`
		retry    = `"delayed-retry-type": "all", "delayed-retry-min": 5`
		cache    = `"x-message-deduplication": true, "x-cache-size": 5`
	)
	for _, x := range []struct{ origin, section, key string }{
		{fireMQ, policy("queues", `"keep-acknowledged": 1000`), "keep-acknowledged"},
		{rabbitMQ, policy("queues", `"keep-acknowledged": 1000`), "keep-acknowledged"},
		{fireMQ, policy("queues", `"trash": true`), "trash"},
		{fireMQ, policy("queues", `"trash": false, "keep-acknowledged": 0`), ""},
		{fireMQ, policy("queues", `"delivery-limit": 3`), "delivery-limit"},
		{fireMQ, policy("quorum_queues", `"delivery-limit": 3, `+retry), ""},
		{rabbitMQ, policy("queues", `"delivery-limit": 3`), ""},
		{fireMQ, policy("queues", retry), "delayed-retry-type"},
		{rabbitMQ, policy("queues", retry), ""},
		{fireMQ, policy("quorum_queues", retry+`, "delayed-retry-backoff": "exponential"`), "delayed-retry-backoff"},
		{fireMQ, policy("quorum_queues", retry+`, "delayed-retry-jitter": 10`), "delayed-retry-jitter"},
		{fireMQ, queue("a", `"x-delayed-retry-type": "all", "x-delayed-retry-min": 5`), "x-delayed-retry-type"},
		{fireMQ, queue("b", cache), "x-cache-size"},
		{fireMQ, queue("c", `"x-max-length": 5, "x-own": 1`), ""},
	} {
		document := "{" + x.origin + ", " + x.section + "}"
		if warnings := full.importWarnings(document); warnings != "" {
			t.Errorf("%s with the settings: %s", document, warnings)
		}
		if warnings := bare.importWarnings(document); (warnings == "") != (x.key == "") || x.key != "" && !strings.Contains(warnings, ": "+x.key+" (") {
			t.Errorf("%s without the settings: %q", document, warnings)
		}
		for _, c := range []*client{full, bare} {
			c.do("DELETE", "/policies/%2F/x", nil) // a replacement would keep its meaning
		}
	}
	if warnings := bare.importWarnings("{" + rabbitMQ + ", " + queue("d", cache) + "}"); warnings != "" {
		t.Errorf("RabbitMQ ignores the argument too: %s", warnings)
	}
	for _, section := range []string{policy("streams", `"local-retention-ms": 5`), queue("s", `"x-queue-type": "stream", "x-local-retention-ms": 5`)} {
		if warnings := full.importWarnings("{" + section + "}"); !strings.Contains(warnings, "local-retention-ms") {
			t.Errorf("%s without a bucket: %q", section, warnings)
		}
	}
}
