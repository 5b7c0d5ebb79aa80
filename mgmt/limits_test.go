package mgmt_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
)

func TestInvalidLimitsAreRefused(t *testing.T) {
	c := start(t)
	for _, test := range [][3]string{
		{"PUT /vhost-limits/%2F/max-byte", `{"value":1}`, "Unrecognised terms"},
		{"PUT /vhost-limits/%2F/max-bytes", `{"value":"1GB"}`, "should be a number"},
		{"PUT /vhost-limits/%2F/max-bytes:a*", `{"value":1}`, "not a pattern"},
		{"PUT /parameters/vhost-limits/%2F/limits", `{"value":{"max-publish-rate":0}}`, "at least 1"},
		{"PUT /user-limits/guest/max-bytes", `{"value":1}`, "Unrecognised terms"},
		{"PUT /user-limits/guest/max-publish-rate", `{"value":0}`, "at least 1"},
		{"PUT /users/u", `{"tags":"","limits":{"max-bytes":1}}`, "set it on a vhost"},
		{"POST /definitions", `{"users":[{"name":"u","tags":"","limits":{"max-publish-rate":0}}]}`, "at least 1"},
		{"POST /definitions", `{"vhosts":[{"name":"v","limits":{"max-bytes:":1}}]}`, "the prefix"},
		{"POST /check-definitions/%2F", `{"limits":{"max-publish-byte-rate":0}}`, "at least 1"},
	} {
		c.responds(test[0], test[1], 400, test[2])
	}
	c.responds("GET /vhost-limits", nil, 200, "[]")
	c.responds("GET /user-limits", nil, 200, "[]")
	c.responds("GET /vhosts/v", nil, 404)
}

// An earlier release would open the directory and ignore the limit.
func TestStoredLimitsRaiseTheFormat(t *testing.T) {
	const user = `{"name":"u","tags":"","limits":{"max-publish-rate":5}}`
	for _, test := range []struct {
		request, body string
		status        int
		raises        bool
	}{
		{"PUT /user-limits/guest/max-publish-rate", `{"value":5}`, 204, true},
		{"PUT /users/u", user, 201, true},
		{"POST /definitions", `{"users":[` + user + `]}`, 204, true},
		{"POST /check-definitions", `{"users":[` + user + `]}`, 200, false},
		{"POST /definitions/%2F", `{"limits":{"max-queues":5}}`, 204, false},
	} {
		dir := t.TempDir()
		startOn(t, dir).responds(test.request, test.body, test.status)
		marker := string(must.Get(os.ReadFile(filepath.Join(dir, "node.json")))(t))
		if strings.Contains(marker, fmt.Sprint(dataformat.Quotas)) != test.raises {
			t.Errorf("%s: node.json is %s", test.request, marker)
		}
	}
}

func TestOnlyAdministratorsChangeAddedLimits(t *testing.T) {
	const parameter = " /parameters/vhost-limits/%2F/limits"
	c := start(t)
	c.responds("PUT /vhost-limits/%2F/max-bytes", `{"value":9}`, 204)
	team := c.addUser("team", "policymaker", "monitoring").grant("/", ".*", ".*", ".*")
	team.responds("PUT /vhost-limits/%2F/max-bytes", `{"value":10}`, 401)
	team.responds("DELETE /vhost-limits/%2F/max-bytes", nil, 401)
	team.responds("POST /definitions/%2F", `{"limits":{"max-bytes":10}}`, 401)
	team.responds("PUT"+parameter, `{"value":{"max-bytes":-1}}`, 401)
	team.responds("PUT"+parameter, `{"value":{"max-bindings":0}}`, 401)
	for _, body := range []string{`{"value":{"max-queues":2}}`, `{"value":{"max-bytes":9,"max-queues":2}}`} {
		team.responds("PUT"+parameter, body, 204)
		c.responds("GET /vhost-limits", nil, 200, `{"max-bytes":9,"max-queues":2}`)
	}
	team.responds("DELETE"+parameter, nil, 204)
	c.responds("GET /vhost-limits", nil, 200, `{"max-bytes":9}`)
	c.responds("DELETE"+parameter, nil, 204)
	c.responds("GET /vhost-limits", nil, 200, "[]")
}

func TestAddedLimitsSurviveExportsAndReplacements(t *testing.T) {
	source, c := start(t), start(t)
	source.responds("PUT /vhost-limits/%2F/max-bytes:a%2Fb", `{"value":10737418240}`, 204)
	source.responds("PUT /users/u", `{"tags":"","limits":{"max-publish-rate":5,"max-channels":1}}`, 201)
	c.responds("POST /definitions", source.want(200, "GET", "/definitions", nil).body, 204)
	c.responds("POST /definitions", `{"users":[{"name":"u","tags":""}],"vhosts":[{"name":"/","limits":{"max-queues":2}}]}`, 204)
	c.responds("PUT /users/u", `{"tags":"","limits":{"max-connections":3}}`, 204)
	c.responds("GET /vhost-limits", nil, 200, `{"max-bytes:a/b":10737418240,"max-queues":2}`)
	c.responds("GET /user-limits", nil, 200, `{"max-connections":3,"max-publish-rate":5}`)
}

func TestExportAboveAnObjectLimitLoads(t *testing.T) {
	from, to := start(t), start(t)
	from.want(201, "PUT", "/vhosts/v", object{})
	from.want(201, "PUT", "/exchanges/v/x", object{"type": "direct", "durable": true})
	from.want(201, "POST", "/bindings/v/e/amq.topic/e/x", object{})
	for _, limit := range []string{"max-exchanges", "max-bindings"} {
		from.want(204, "PUT", "/vhost-limits/v/"+limit, object{"value": 0})
	}
	to.want(204, "POST", "/definitions", get[object](from, "/definitions"))
	to.responds("GET /exchanges/v/x/bindings/destination", nil, 200, "amq.topic")
	to.responds("GET /vhost-limits/v", nil, 200, `{"max-bindings":0,"max-exchanges":0}`)
}

func TestImportChecksObjectLimitsFirst(t *testing.T) {
	const document = `{"limits":{"max-exchanges":%d,"max-bindings":%d},"exchanges":[{"name":"x"},{"name":"x"}],"queues":[{"name":"q"}],
		"bindings":[{"source":"x","destination":"q"},{"source":"x","destination":"q"},{"source":"x","destination":"absent"},
		{"source":"x","destination":"q","arguments":{"a":1}}]}`
	c := start(t)
	c.responds("POST /definitions/%2F", fmt.Sprintf(document, 0, 1), 400, "0 exchanges: cannot add 1 more", "1 bindings: cannot add 2 more")
	c.responds("GET /queues", nil, 200, "[]")
	c.responds("POST /definitions/%2F", fmt.Sprintf(document, 1, 2), 204)
	c.responds("POST /definitions/%2F", fmt.Sprintf(document, 0, 1), 204) // it adds nothing
}

const publishToQueue = "POST /exchanges/%2F/amq.default/publish"

func messageOfSize(queue string, size int) object {
	return object{"routing_key": queue, "payload": strings.Repeat("x", size), "payload_encoding": "string", "properties": object{"delivery_mode": 2}}
}

func TestPublishAtLimitOnBytes(t *testing.T) {
	c := start(t)
	c.fillQueue("full", 1, object{})
	c.fillQueue("other", 0, object{})
	c.responds("PUT /vhost-limits/%2F/max-bytes:fu", `{"value":1}`, 204)
	c.responds(publishToQueue, messageOfSize("full", 1), 503, "its limit max-bytes:fu ")
	c.responds(publishToQueue, messageOfSize("other", 1), 200)
	c.responds("GET /usage/%2F", nil, 200, `"reached":true,"blocked_connections":0`)
	c.responds("PUT /vhost-limits/%2F/max-bytes", `{"value":1}`, 204)
	c.responds(publishToQueue, messageOfSize("other", 1), 503, "its limit max-bytes ")
	c.responds("GET /vhosts/%2F", nil, 200, `"messages":2,`)
}

func TestPublishAtLimitOnRate(t *testing.T) {
	tier.System(t)
	c := start(t)
	c.responds("PUT /user-limits/guest/max-publish-byte-rate", `{"value":10}`, 204)
	c.responds(publishToQueue, messageOfSize("q", 10_000), 200)
	c.responds(publishToQueue, messageOfSize("q", 1), 503, "publish rate")
}
