package shovel_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// moveUpstream points an upstream at another vhost while the old one holds messages for the link.
func moveUpstream(t *testing.T, old, next, b *site) {
	proxy := startProxy(t, old.amqp)
	b.subscribe("#")
	b.setUpstream("up", proxy.url, nil)
	b.federate("exchanges", "federation-upstream", "up")
	b.awaitRunning(1)
	proxy.cut()
	old.publish("1", "2")
	b.setUpstream("up", next.amqp, nil)
	next.awaitBindings("#")
	proxy.restore()
	old.awaitLinkQueues(0)
	old.awaitBindings()
	next.publish("3")
	b.expect("1", "2", "3")
	b.awaitRunning(1)
}

func TestMovedUpstreamIsDrainedAndDeleted(t *testing.T) {
	t.Parallel()
	up := startNamed(t, "east")
	moveUpstream(t, newSite(*up), newSite(*up), newSite(*startNamed(t, "west")))
}

func TestLinkRemovedWhileDisconnected(t *testing.T) {
	t.Parallel()
	a, b := newSite(*startNamed(t, "east")), newSite(*startNamed(t, "west"))
	proxy := startProxy(t, a.amqp)
	b.subscribe("#")
	b.setUpstream("up", proxy.url, nil)
	remove := func() {
		b.federate("exchanges", "federation-upstream", "up")
		b.awaitRunning(1)
		proxy.cut()
		b.awaitError("source")
		a.publish("1")
		b.call("DELETE", b.path("policies", "federate"), nil)
		b.awaitRunning(0)
	}

	// A link that returns in time keeps its backlog.
	remove()
	b.federate("exchanges", "federation-upstream", "up")
	b.awaitError("source")
	proxy.restore()
	b.expect("1")

	remove()
	must.Eventually(t, "the finding", func() bool {
		return strings.Contains(a.call("GET", "/api/health/report?patience=0", nil), "link-queue-without-consumer")
	})
	proxy.restore()
	a.awaitLinkQueues(0)
}

func TestUpstreamExchangeDeclaredAgain(t *testing.T) {
	t.Parallel()
	a, b := newSite(*startNamed(t, "east")), newSite(*startNamed(t, "west"))
	b.subscribe("#")
	b.follow(a, "exchanges", nil)
	must.Succeed(t, a.ch.ExchangeDelete("x", false, false))
	must.Succeed(t, a.ch.ExchangeDeclare("x", "topic", true, false, false, false, nil))
	a.awaitBindings("#")
	a.publish("1")
	b.expect("1")
}

func TestImportedNumbersMayHaveADecimalPoint(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.call("POST", "/api/definitions", json.RawMessage(`{"parameters": [
		{"vhost": "/", "component": "federation-upstream", "name": "up", "value": {"uri": "amqp://", "max-hops": 2.0}}]}`))
	contains(t, n.call("GET", "/api/parameters/federation-upstream/%2F/up", nil), "max-hops")
}
