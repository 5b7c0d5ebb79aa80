package mgmt_test

import (
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func (c *client) preview(method, path string, body any) (p api.Preview) {
	c.t.Helper()
	a := c.want(200, method, api.PreviewPrefix+path, body)
	if err := json.Unmarshal([]byte(a.body), &p); err != nil || a.header.Get(api.PreviewHeader) == "" {
		c.t.Fatalf("%v: %v", a, err)
	}
	return p
}

func (c *client) fillQueue(name string, n int, arguments object) {
	c.want(201, "PUT", "/queues/%2F/"+name, object{"durable": true, "arguments": arguments})
	for range n {
		c.publishWith("amq.default", name, object{})
	}
}

func lengthPolicy(name string, priority, limit int) object {
	return object{"vhost": "/", "name": name, "pattern": "^q$", "priority": priority, "definition": object{"max-length": limit}}
}

// startWithAllStates returns a broker with 16 messages.
func startWithAllStates(t *testing.T) *client {
	c := start(t)
	c.want(201, "PUT", "/policies/%2F/wide", lengthPolicy("wide", 2, 100))
	c.want(201, "PUT", "/policies/%2F/narrow", lengthPolicy("narrow", 1, 2))
	c.want(201, "PUT", "/operator-policies/%2F/cap", lengthPolicy("cap", 0, 100))
	c.fillQueue("q", 5, object{})
	c.fillQueue("small", 0, object{"x-max-length": 1})
	c.fillQueue("states", 5, object{
		"x-queue-type": "quorum", "x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once",
		"x-overflow": "reject-publish", "x-delayed-retry-type": "all", "x-delayed-retry-min": 3600_000,
	})
	ch := dial(t, c)
	for _, settle := range []string{"reject", "reject", "requeue", "keep"} {
		d, _, err := ch.Get("states", false)
		if err == nil && settle != "keep" {
			err = d.Reject(settle == "requeue")
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	later := object{"headers": object{"x-delay": 3600_000}}
	c.publishWith("amq.default", "states", later)
	c.want(201, "PUT", "/exchanges/%2F/later", object{
		"type": "x-delayed-message", "arguments": object{"x-delayed-type": "fanout", "x-delayed-routing": "when-due"},
	})
	c.fillQueue("target", 0, object{})
	c.want(201, "POST", "/bindings/%2F/e/later/q/target", object{})
	for range 3 {
		c.publishWith("later", "", later)
	}
	c.want(204, "PUT", "/stream/super-streams/%2F/topic", object{"partitions": 2})
	c.publishWith("topic", "0", object{})
	c.publishWith("topic", "1", object{})
	const want = "6 ready, 1 unacknowledged, 1 delayed, 1 waiting for a retry, 2 retained as dead letters, 3 held until due, 2 stored"
	must.Eventually(t, want, func() bool { return get[api.Contents](c, "/inventory/%2F").Summary == want })
	return c
}

var destructiveActions = []struct {
	request string
	body    any
	lost    int
	says    string
}{
	{"DELETE /queues/%2F/states/contents", nil, 5, "2 retained as dead letters). It keeps 1 message"},
	{"DELETE /queues/%2F/states", nil, 6, "is deleted with 6 messages"},
	{"DELETE /exchanges/%2F/later/contents", nil, 3, "loses 3 messages"},
	{"DELETE /exchanges/%2F/later", nil, 3, "is deleted with 3 messages (3 held until due)"},
	{"DELETE /stream/super-streams/%2F/topic", nil, 2, "Stream 'topic-0' in vhost '/' is deleted with 1 message"},
	{"DELETE /kafka/topics/%2F/topic", nil, 2, "Stream 'topic-0' in vhost '/' is deleted with 1 message"},
	{"POST /kafka/topics/%2F/topic/settings", object{"settings": object{"cleanup.policy": "compact"}}, 0, "Compaction will keep"},
	{"DELETE /bulk/%2F/queues?pattern=^(q|states)$", nil, 11, "is deleted with 6 messages"},
	{"DELETE /bulk/%2F/queues/contents?pattern=^(q|states)$", nil, 10, "loses 5 messages"},
	{"DELETE /vhosts/%2F", nil, 16, "Queue 'states'"},
	{"POST /mqtt/retained/%2F/delete", object{"topic_filter": "#"}, 0, "loses no messages"},
	{"POST /queues/%2F/q/messages/delete", object{"all": true, "limit": 4}, 4, "loses 4 messages"},
	{"POST /queues/%2F/q/messages/move", object{"all": true, "to": "small", "allow_drops": true}, 4, "Queue 'small'"},
	{"POST /queues/%2F/q/messages/copy", object{"all": true, "to": "small"}, 0, "loses no messages"},
	{"POST /queues/%2F/q/messages/replay", object{"all": true}, 0, "passes on 0 messages"},
	{"POST /exchanges/%2F/later/messages/delete", object{"all": true, "limit": 2}, 2, "2 held until due"},
	{"POST /exchanges/%2F/later/messages/move", object{"all": true, "to": "target"}, 0, "passes on 3 messages"},
	{"POST /exchanges/%2F/later/messages/copy", object{"all": true, "to": "target"}, 0, "loses no messages"},
	{"DELETE /policies/%2F/wide", nil, 3, "Policy 'narrow' takes over from 'wide'."},
	{"PUT /policies/%2F/wide", lengthPolicy("wide", 2, 1), 4, "Policy 'wide' applies."},
	{"DELETE /operator-policies/%2F/cap", nil, 0, "Operator policy 'cap' no longer applies."},
	{"DELETE /parameters/operator_policy/%2F/cap", nil, 0, "Operator policy 'cap' no longer applies."},
	{"DELETE /bindings/%2F/e/later/q/target/~", nil, 3, "They are dropped when they are due"},
	{"DELETE /connections/{connection}", nil, 0, "requeues 1 message"},
	{"DELETE /connections/username/guest", nil, 0, "requeues 1 message"},
	{"DELETE /stream/connections/%2F/{connection}", nil, 0, "requeues 1 message"},
	{"PUT /operator-policies/%2F/cap", lengthPolicy("cap", 0, 4), 1, "loses 1 message"},
	{"POST /definitions", object{"vhosts": []object{{"name": "new"}}, "policies": []object{lengthPolicy("new", 3, 3)}}, 2, "'new' takes over"},
	{"POST /all-configuration", object{"policies": []object{lengthPolicy("new", 3, 3)}}, 2, "'new' takes over"},
	{"POST /definitions/%2F", object{"policies": []object{lengthPolicy("low", 3, 1), lengthPolicy("high", 4, 4)}}, 1, "'high' takes over"},
}

func withMaxLost(path string, n int) string {
	path, query, _ := strings.Cut(path, "?")
	return path + "?max-lost=" + strconv.Itoa(n) + "&" + query
}

func TestPreviewsAndExceededLimitsChangeNothing(t *testing.T) {
	previews := slices.DeleteFunc(mgmt.AllEndpoints(), func(e mgmt.Endpoint) bool {
		ofTrash := strings.Contains(e.Path, "/trash/") || strings.Contains(e.Path, "/deleted-vhosts/") // see trash_test.go
		return !strings.HasPrefix(e.Path, api.PreviewPrefix) || ofTrash
	})
	if len(previews) != len(destructiveActions) {
		t.Errorf("each of these needs a row in destructiveActions: %v", previews)
	}
	c := startWithAllStates(t)
	observer := c.addUser("observer", "management").grant("/", "^$", "^$", "^$")
	state := func() string { return c.do("GET", "/definitions", nil).body + c.do("GET", "/inventory/%2F", nil).body }
	before := state()
	connection := url.PathEscape(get[[]api.Connection](c, "/connections")[0].Name)
	for _, a := range destructiveActions {
		method, path, _ := strings.Cut(a.request, " ")
		path = strings.Replace(path, "{connection}", connection, 1)
		p := c.preview(method, path, a.body)
		if p.Lost != a.lost || !strings.Contains(p.Effects[0].Description, a.says) {
			t.Errorf("%s: %+v, want a loss of %d and %q", a.request, p, a.lost, a.says)
		}
		observer.want(401, method, api.PreviewPrefix+path, a.body)
		if p.Transfer != nil {
			c.want(400, method, path+"?max-lost=0", a.body)
		} else if a.lost > 0 {
			c.want(409, method, withMaxLost(path, a.lost-1), a.body)
		}
		if after := state(); after != before {
			t.Fatalf("%s changed\n%s\nto\n%s", a.request, before, after)
		}
	}
	c.want(400, "DELETE", "/preview/queues/%2F/q?if-empty=true", nil)
	c.want(400, "DELETE", "/queues/%2F/q?max_lost=0", nil)
	c.want(400, "DELETE", "/queues/%2F/q?dry_run=true", nil)
	c.want(404, "DELETE", "/preview/users/observer", nil)
	c.want(405, "PUT", "/preview/queues/%2F/new", object{})
	c.want(400, "DELETE", "/users/observer?max-lost=0", nil)
}

func TestActionsLoseWhatTheirPreviewsSaid(t *testing.T) {
	for _, a := range destructiveActions {
		if a.lost == 0 {
			continue
		}
		t.Run(a.request, func(t *testing.T) {
			c := startWithAllStates(t)
			method, path, _ := strings.Cut(a.request, " ")
			lost := ""
			if !strings.Contains(path, "/messages/") {
				lost = strconv.Itoa(a.lost)
				path = withMaxLost(path, a.lost)
			}
			if strings.Contains(path, "policies") || method == "POST" { // a prediction is not reported as a result
				lost = ""
			}
			if r := c.do(method, path, a.body); r.status >= 300 || r.header.Get(api.LostHeader) != lost {
				t.Fatal(r)
			}
			want := 16 - a.lost
			if a.request == "DELETE /exchanges/%2F/later" || strings.HasPrefix(path, "/bindings") { // held messages stay until they are due
				want = 16
			}
			c.do("PUT", "/vhosts/%2F", object{})
			if left := get[api.Contents](c, "/inventory/%2F"); left.Total != want {
				t.Errorf("%s are left, want %d", left.Summary, want)
			}
		})
	}
}

func TestImportDeclaresDeadLetterQueueBeforeItAppliesLimits(t *testing.T) {
	c := start(t)
	c.fillQueue("q", 5, object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	c.want(204, "POST", "/definitions/%2F", object{"policies": []object{lengthPolicy("p", 0, 2)}, "queues": []object{{"name": "dead"}}})
	if n := get[api.Queue](c, "/queues/%2F/dead").Ready; n != 3 {
		t.Errorf("%d dead letters arrived, want 3", n)
	}
}

func TestImportPreviewDoesNotTrustRoutesThatItChanges(t *testing.T) {
	c := start(t)
	c.fillQueue("q", 3, object{"x-dead-letter-exchange": "amq.fanout"})
	c.fillQueue("dead", 0, object{})
	c.fillQueue("full", 2, object{"x-max-length": 2})
	c.want(201, "POST", "/bindings/%2F/e/amq.fanout/q/dead", object{})
	for queue, lost := range map[string]int{"dead": 0, "full": 2} {
		document := object{"policies": []object{lengthPolicy("p", 0, 1)}, "bindings": []object{{"source": "amq.fanout", "destination": queue}}}
		if p := c.preview("POST", "/definitions/%2F", document); p.Lost != lost {
			t.Errorf("with a binding to %s: %+v", queue, p)
		}
	}
}

func TestActionCoversOnlyTheMessagesOfItsPreview(t *testing.T) {
	c := start(t)
	c.fillQueue("q", 3, object{})
	const path = "/queues/%2F/q/messages/delete"
	selection := c.preview("POST", path, object{"all": true}).Transfer.Selection
	c.publishWith("amq.default", "q", object{})
	first := c.transfer(path, object{"all": true, "selection": selection, "limit": 1})
	if rest := c.transfer(path, object{"all": true, "cursor": first.Cursor}); rest.Done != 2 || rest.More {
		t.Errorf("%+v, then %+v", first, rest)
	}
	c.want(204, "DELETE", "/queues/%2F/q", nil)
	c.fillQueue("q", 3, object{})
	c.want(400, "POST", path, object{"all": true, "selection": selection})
	c.want(400, "POST", path, object{"all": true, "selection": ""})
}

func TestStreamOfKafkaGroupIsInUse(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.want(400, "DELETE", "/queues/%2F/orders-0?if-unused=true", nil)
	if _, err := dial(t, c).QueueDelete("orders-1", true, false, false); err == nil {
		t.Error("AMQP deleted a stream that a group reads")
	}
	c.fillQueue("unread", 0, object{"x-queue-type": "stream"})
	c.want(204, "DELETE", "/queues/%2F/unread?if-unused=true", nil)
}
