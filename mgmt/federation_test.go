package mgmt_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
)

// federated has a running link in the vhost "/" and a failing one in "west".
const federated = `{"vhosts": [{"name": "east"}, {"name": "west"}],
"permissions": [{"user": "guest", "vhost": "east", "configure": ".*", "write": ".*", "read": ".*"}],
"exchanges": [{"vhost": "east", "name": "events", "type": "fanout"}, {"vhost": "/", "name": "events", "type": "fanout"},
  {"vhost": "west", "name": "orders", "type": "fanout"}],
"queues": [{"vhost": "/", "name": "audit"}],
"bindings": [{"vhost": "/", "source": "events", "destination": "audit"}],
"parameters": [{"vhost": "/", "component": "federation-upstream", "name": "east", "value": {"uri": "amqp://ADDRESS/east"}},
  {"vhost": "west", "component": "federation-upstream", "name": "east", "value": {"uri": "amqp://app:hunter2@/east"}}],
"policies": [{"vhost": "/", "name": "p", "pattern": "^events$", "definition": {"federation-upstream": "east"}},
  {"vhost": "west", "name": "p", "pattern": "^orders$", "definition": {"federation-upstream": "east"}}]}`

// startFederated returns after the running link has forwarded one message.
func startFederated(t *testing.T) (c *client, running, failing api.FederationLink) {
	t.Helper()
	c = start(t)
	c.want(204, "POST", "/definitions", strings.Replace(federated, "ADDRESS", c.s.AMQPAddr().String(), 1))
	must.Eventually(t, "the message is routed", func() bool {
		return strings.Contains(c.want(200, "POST", "/exchanges/east/events/publish", message("", "x")).body, "true")
	})
	var links []api.FederationLink
	must.Eventually(t, "the link is running", func() bool {
		links = get[[]api.FederationLink](c, "/federation-links")
		// A link can forward a message just before it reports that it is running.
		return len(links) == 2 && links[0].Status == "running" && links[0].Forwarded == 1 && links[1].Status == "error"
	})
	return c, links[0], links[1]
}

func TestFederationLinkLists(t *testing.T) {
	c, running, failing := startFederated(t)
	channel := running.LocalChannel
	if channel == nil || channel.VHost != "/" || channel.Name != running.LocalConnection+" (1)" || !channel.Confirm {
		t.Errorf("the link %+v has the channel %+v", running, channel)
	}
	if failing.LocalChannel != nil || failing.URI != "amqp:///east" || failing.Node != c.node() {
		t.Errorf("the failing link is %+v", failing)
	}
	if body := c.want(200, "GET", "/federation-links", nil).body; strings.Contains(body, "hunter2") {
		t.Errorf("the status has a password: %s", body)
	}
	tenant := c.addUser("tenant", "policymaker").grant("west", ".*", ".*", ".*")
	for _, step := range []struct {
		c    *client
		path string
		want []string
	}{
		{c, "/%2F", []string{running.ID}},
		{c, "/state/down", []string{failing.ID}},
		{c, "/west/state/down", []string{failing.ID}},
		{c, "/%2F/state/down", nil},
		{tenant, "", []string{failing.ID}},
	} {
		var got []string
		for _, l := range get[[]api.FederationLink](step.c, "/federation-links"+step.path) {
			got = append(got, l.ID)
		}
		if !slices.Equal(got, step.want) {
			t.Errorf("%s for %s: got %v, want %v", step.path, step.c.user, got, step.want)
		}
	}
	c.want(404, "GET", "/federation-links/absent", nil)
}

func TestFederationLinkRestart(t *testing.T) {
	c, running, _ := startFederated(t)
	path := func(vhost string) string { return "/federation-links/vhost/" + vhost + "/" + running.ID + "/n/restart" }
	forwarded := func() int64 { return get[[]api.FederationLink](c, "/federation-links/%2F")[0].Forwarded }
	c.addUser("tenant", "policymaker").grant("west", ".*", ".*", ".*").want(404, "DELETE", path("west"), nil)
	if n := forwarded(); n != 1 {
		t.Errorf("a request in another vhost restarted the link: forwarded %d", n)
	}
	c.want(204, "DELETE", path("%2F"), nil)
	must.Eventually(t, "the link has reconnected", func() bool {
		l := get[[]api.FederationLink](c, "/federation-links/%2F")[0]
		return l.Status == "running" && l.LocalConnection != running.LocalConnection
	})
}

func TestFederationMetrics(t *testing.T) {
	c, running, failing := startFederated(t)
	up := `{vhost="/",type="exchange",name="events",upstream="east",id="` + running.ID + `"}`
	down := `{vhost="west",type="exchange",name="orders",upstream="east",id="` + failing.ID + `"}`
	samples, _ := scrape(t, c, "/metrics")
	for series, want := range map[string]string{
		`rabbitmq_federation_links{status="running"}`: "1", `rabbitmq_federation_links{status="error"}`: "1",
		"firemq_federation_link_up" + up: "1", "firemq_federation_link_up" + down: "0",
		"firemq_federation_link_forwarded_total" + up: "1", "firemq_federation_link_pending" + down: "0",
	} {
		if samples[series] != want {
			t.Errorf("%s is %q, want %s", series, samples[series], want)
		}
	}
}

func TestFindingsOfFederation(t *testing.T) {
	c, _, _ := startFederated(t)
	c.finding("federation-link-failing", "orders")
	c.want(204, "DELETE", "/parameters/federation-upstream/%2F/east", nil)
	c.finding("federation-upstream-missing", "p")
	c.want(201, "PUT", "/parameters/federation-upstream-set/%2F/regions", `{"value": [{"upstream": "east"}]}`)
	c.want(201, "PUT", "/policies/%2F/set", `{"pattern": "^events$", "priority": 1, "definition": {"federation-upstream-set": "regions"}}`)
	must.Eventually(t, "the missing upstream is reported", func() bool {
		return found(get[api.Report](c, "/health/report"), "federation-upstream-missing", "set") != nil
	})
	c.finding("federation-upstream-missing 2", "set")
	tenant := c.addUser("tenant", "policymaker").grant("east", ".*", ".*", ".*")
	if body := tenant.want(200, "GET", "/health/report", nil).body; strings.Contains(body, "federation-") {
		t.Errorf("a user of another vhost reads %s", body)
	}
}

func TestFindingsOfBlockedLinks(t *testing.T) {
	c, _, _ := startFederated(t)
	c.want(201, "PUT", "/policies/%2F/full", `{"pattern": "^audit$", "definition": {"max-length": 1, "overflow": "reject-publish"}}`)
	c.want(200, "POST", "/exchanges/east/events/publish", message("", "x"))
	c.finding("federation-message-refused", "events")

	c.want(201, "PUT", "/queues/%2F/dead", object{})
	c.want(201, "PUT", "/queues/%2F/q", `{"arguments": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}}`)
	c.want(200, "POST", "/exchanges/%2F/amq.default/publish", message("q", "x"))
	c.want(201, "PUT", "/parameters/shovel/%2F/s", `{"value": {"src-uri": "amqp://", "src-queue": "q", "dest-uri": "amqp://", "dest-queue": "audit"}}`)
	c.finding("shovel-message-refused", "s")

	c.want(201, "PUT", "/queues/%2F/left", `{"arguments": {"x-internal-purpose": "federation"}}`)
	c.want(200, "POST", "/exchanges/%2F/amq.default/publish", message("left", "x"))
	c.finding("link-queue-without-consumer", "left")
}
