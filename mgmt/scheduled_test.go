package mgmt_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
)

// schedule publishes a persistent message for each word, which is its routing key and its body.
func (c *client) schedule(exchange, words string) {
	for i, key := range strings.Fields(words) {
		// A restored message would follow one that is due in the same millisecond.
		c.publishWith(exchange, key, object{"delivery_mode": 2, "headers": object{"x-delay": 3_600_000 + i}})
	}
}

func (c *client) wantBodies(path, want string) api.Browse {
	c.t.Helper()
	page := get[api.Browse](c, path)
	if got := bodies(page); got != want {
		c.t.Fatalf("%s has %q, want %q", path, got, want)
	}
	return page
}

// startWithScheduled returns a broker whose queue q has the messages retry, ready, a, b and c. The last
// three are delayed.
func startWithScheduled(t *testing.T, arguments object) *client {
	c := startOn(t, t.TempDir())
	arguments["x-delayed-retry-type"], arguments["x-delayed-retry-min"] = "all", 7_200_000
	c.fillQueue("q", 0, arguments)
	c.fillQueue("other", 0, object{})
	c.want(201, "POST", "/bindings/%2F/e/amq.fanout/q/q", object{})
	c.publishWith("amq.fanout", "retry", object{"delivery_mode": 2})
	c.want(200, "POST", "/queues/%2F/q/get", object{"count": 1, "ackmode": "reject_requeue_true", "encoding": "auto"})
	c.publishWith("amq.fanout", "ready", object{})
	c.schedule("amq.fanout", "a b c")
	return c
}

func TestScheduledMessagesAreSelected(t *testing.T) {
	for _, arguments := range []object{{}, {"x-queue-type": "quorum"}, {"x-group-by": "routing-key"}} {
		c := startWithScheduled(t, arguments)
		const q, other = "/queues/%2F/q/messages", "/queues/%2F/other/messages"
		c.wantBodies(q+"?state=retrying", "retry")
		before := c.wantBodies(q+"?state=delayed", "a b c retry")
		if r := c.transfer(q+"/delete", object{"filter": object{"routing_key": "b"}}); r.Done != 0 {
			t.Errorf("a request without a state has deleted a delayed message: %+v", r)
		}
		p := c.preview("POST", q+"/delete", object{"state": "delayed", "all": true})
		if lost := p.Effects[0].Lost; fmt.Sprint(lost.States) != "map[delayed:3 retrying:1]" {
			t.Errorf("the preview loses %+v", lost)
		}
		undo := c.undoOf("POST", q+"/delete", object{"state": "delayed", "sequences": []uint64{before.Messages[1].Sequence}})
		c.wantBodies(q+"?state=delayed", "a c retry")
		c.follow(undo)
		if restored := c.wantBodies(q+"?state=delayed&routing_key=b", "b"); restored.Messages[0].DueAt != before.Messages[1].DueAt {
			t.Errorf("the restored message is due at %d", restored.Messages[0].DueAt)
		}

		c.transfer(q+"/move", object{"state": "retrying", "all": true, "to": "other"})
		c.transfer(q+"/copy", object{"state": "delayed", "filter": object{"body": "c"}, "to": "other"})
		c.wantBodies(other, "retry")
		if copied := c.wantBodies(other+"?state=delayed", "c"); copied.Messages[0].DueAt != before.Messages[2].DueAt {
			t.Errorf("the copy is due at %d", copied.Messages[0].DueAt)
		}
		c.transfer(q+"/delete", object{"state": "delayed", "all": true, "selection": p.Transfer.Selection})
		c.wantBodies(q+"?state=delayed", "b") // it has arrived after the preview
		c.wantBodies(q, "ready")
	}
}

func TestRefusedScheduledMessageKeepsItsPlace(t *testing.T) {
	c := startWithScheduled(t, object{})
	c.fillQueue("small", 0, object{"x-max-length": 1, "x-overflow": "reject-publish"})
	const q = "/queues/%2F/q/messages"
	if r := c.transfer(q+"/move", object{"state": "delayed", "all": true, "to": "small"}); r.Done != 1 || r.Failed != 3 {
		t.Errorf("%+v", r)
	}
	c.fillQueue("drops", 0, object{"x-max-length": 1})
	if r := c.transfer(q+"/move", object{"state": "delayed", "all": true, "to": "drops"}); r.Done != 1 || r.Failed != 2 {
		t.Errorf("the due messages would exceed the limit: %+v", r)
	}
	c.wantBodies(q+"?state=delayed", "c retry")
	c.wantBodies(q+"?state=retrying", "retry")
	c.responds("POST "+q+"/delete", object{"state": "unacked", "all": true}, 400, "state")
	c.responds("POST "+q+"/delete", object{"all": true, "cursor": get[api.Browse](c, q+"?state=delayed").Cursor}, 400, "cursor")
	c.responds("POST "+q+"/delete", object{"state": "delayed", "filter": object{"newer_than": 5}}, 400, "no age")
	c.responds("POST /trash/%2F/restore", object{"source": "q", "state": "delayed"}, 400, "no state")
}

func TestHeldMessagesAreSelected(t *testing.T) {
	c := startOn(t, t.TempDir())
	c.fillQueue("q", 0, object{})
	c.want(201, "PUT", "/exchanges/%2F/later", object{
		"type": "x-delayed-message", "durable": true, "arguments": object{"x-delayed-type": "topic", "x-delayed-routing": "when-due"},
	})
	const held = "/exchanges/%2F/later/messages"
	all := object{"all": true}
	c.responds("POST "+held+"/delete", all, 200, `"done":0`)
	c.responds("POST /exchanges/%2F/missing/messages/delete", all, 404)
	c.schedule("later", "open secret moved")
	due := c.wantBodies(held, "open secret moved").Messages[2].DueAt
	c.transfer(held+"/move", object{"filter": object{"body": "moved"}, "to": "q"})
	if moved := c.wantBodies("/queues/%2F/q/messages?state=delayed", "moved"); moved.Messages[0].DueAt != due {
		t.Errorf("the moved message is due at %d, want %d", moved.Messages[0].DueAt, due)
	}
	if lost := c.preview("POST", held+"/delete", all).Effects[0].Lost; lost.States["held"] != 2 || lost.Total != 2 {
		t.Errorf("the preview loses %+v", lost)
	}

	c.addUser("reader", "management").grant("/", "^$", ".*", ".*").responds("POST "+held+"/delete", all, 401)
	c.addUser("blind", "management").grant("/", ".*", ".*", "^$").responds("POST "+held+"/delete", all, 401)
	limited := c.addUser("limited", "management").grant("/", ".*", ".*", ".*")
	c.want(201, "PUT", "/topic-permissions/%2F/limited", object{"exchange": "later", "read": "^open$", "write": ".*"})
	undo := limited.undoOf("POST", held+"/delete", all)
	c.wantBodies(held, "secret")
	c.follow(undo)
	c.wantBodies(held, "open secret")
}

func TestBlockedGroupsAreShown(t *testing.T) {
	c := startOn(t, t.TempDir())
	c.fillQueue("q", 0, object{"x-group-by": "header:customer"})
	for _, key := range []string{"<a>", "<a>", "b"} {
		c.publishWith("amq.default", "q", object{"delivery_mode": 2, "headers": object{"customer": key}})
	}
	undo := c.undoOf("DELETE", "/queues/%2F/q", nil)
	c.follow(undo)
	deliveries := must.Get(dial(t, c).Consume("q", "", false, false, false, false, nil))(t)
	must.Receive(t, deliveries)
	must.Receive(t, deliveries)
	groups := get[api.MessageGroups](c, "/queues/%2F/q/groups")
	if groups.Groups != 2 || groups.Blocked != 1 || groups.List[0].Key != "<a>" || groups.List[0].InProgress != 1 || groups.List[0].OldestAt == 0 {
		t.Errorf("%+v", groups)
	}
	c.responds("GET /queues/%2F/q", nil, 200, `"group_by":"header:customer"`, `"group_concurrency":1`, `"message_groups":2`)
	c.finding("group-blocked", "q")
	c.responds("GET /health/report?patience=0", nil, 200, "The longest, ")
	writer := c.addUser("writer", "management").grant("/", ".*", ".*", "^$")
	writer.responds("GET /queues/%2F/q/groups", nil, 401)
	writer.responds("GET /health/report?patience=0", nil, 200, "The longest has")
	limit := object{"pattern": "^q$", "definition": object{"max-length": 0}}
	if p := c.preview("PUT", "/policies/%2F/p", limit); p.Lost != 1 {
		t.Errorf("a limit of 0 would lose %d messages", p.Lost)
	}
	c.fillQueue("plain", 0, object{})
	c.responds("GET /queues/%2F/plain/groups", nil, 400, "x-group-by")
}

func TestDeliveryLimitsAreDiagnosed(t *testing.T) {
	c := start(t)
	c.fillQueue("rate", 1, object{"x-delivery-rate": 0.001})
	c.fillQueue("unacked", 2, object{"x-max-unacked": 1})
	for _, queue := range []string{"rate", "unacked"} {
		must.Get(dial(t, c).Consume(queue, "", false, false, false, false, nil))(t)
	}
	c.finding("delivery-rate-reached", "rate")
	c.finding("max-unacked-reached", "unacked")
	c.responds("GET /queues/%2F/rate", nil, 200, `"delivery_rate":0.001`, `"delivery_burst":1`)
}

func TestPreviewShowsTheRiskOfARate(t *testing.T) {
	c := start(t)
	c.fillQueue("expires", 1, object{"x-message-ttl": 600_000})
	c.fillQueue("drops", 2, object{"x-max-length": 10})
	c.fillQueue("keeps", 4, object{"x-max-length": 10, "x-overflow": "reject-publish"})
	p := c.preview("PUT", "/policies/%2F/p", object{"pattern": ".*", "apply-to": "queues", "definition": object{"delivery-rate": 1}})
	if p.AtRisk != 3 || p.Lost != 0 {
		t.Errorf("%+v", p)
	}
}

func TestOperatorPolicyDoesNotRaiseTheDefaultsOfWorkQueues(t *testing.T) {
	c := start(t)
	c.fillQueue("default", 0, object{"x-group-by": "routing-key", "x-delivery-rate": 5})
	c.fillQueue("raised", 0, object{"x-group-by": "routing-key", "x-delivery-rate": 5, "x-group-concurrency": 9})
	c.want(201, "PUT", "/policies/%2F/p", object{"pattern": "raised", "definition": object{"delivery-burst": 9}})
	c.want(201, "PUT", "/operator-policies/%2F/cap", object{"pattern": ".", "definition": object{"group-concurrency": 3, "delivery-burst": 3}})
	for name, want := range map[string]int64{"default": 1, "raised": 3} {
		if q := get[api.Queue](c, "/queues/%2F/"+name); q.GroupConcurrency != want || q.DeliveryBurst != want {
			t.Errorf("%s has the concurrency %d and the burst %d, want %d", name, q.GroupConcurrency, q.DeliveryBurst, want)
		}
	}
}
