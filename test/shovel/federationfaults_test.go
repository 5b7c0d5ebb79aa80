package shovel_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/mgmt/api"
)

var federated = flag.Int("federated", 60_000, "messages that cross a link in the fault tests")

// crossWithFaults sends a backlog over a link and causes each fault while messages are moving. The
// proxy holds back a share of the messages for each later fault.
func crossWithFaults(t *testing.T, up, down *node, faults ...func()) {
	const size, wireSize = 100, 160
	a, b := newSite(*up), newSite(*down)
	proxy := startProxy(t, a.amqp)
	b.subscribe("#")
	b.setUpstream("up", proxy.url, nil)
	b.federate("exchanges", "federation-upstream", "up")
	a.awaitBindings("#")
	proxy.cut()
	a.fillExchange("x", "k", *federated, size)

	faults = append(faults, func() {
		proxy.cut()
		proxy.restore()
	})
	share := int64(*federated * wireSize / (len(faults) + 1))
	proxy.allow(proxy.total() + share)
	proxy.restore()
	for _, fault := range faults {
		start := proxy.total()
		proxy.allow(start + share)
		must.Within(t, 5*timeout, "progress", func() bool { return proxy.total() > start+share/2 })
		fault()
	}
	proxy.allow(math.MaxInt64)
	queue := a.awaitLinkQueues(1)[0].Name
	b.awaitRunning(1)
	must.Within(t, 10*timeout, "an empty upstream", func() bool { return a.depth(queue) == 0 })
	t.Logf("all %d messages arrived, with %d duplicates", *federated, b.drain("in", *federated))
}

func crash(n *node) func() {
	return func() {
		n.kill()
		n.launch()
	}
}

func crashLeader(nodes []*node) func() {
	return func() {
		crash(leaderOf(nodes))()
		leaderOf(nodes)
	}
}

func TestFederationSurvivesCrashes(t *testing.T) {
	t.Parallel()
	up, down := startNamed(t, "east"), startNamed(t, "west")
	restart := func() {
		down.process.Stop(t)
		down.launch()
	}
	crossWithFaults(t, up, down, crash(up), crash(down), restart)
}

func TestFederationSurvivesFailovers(t *testing.T) {
	tier.Load(t)
	t.Parallel()
	up, down := startCluster(t), startCluster(t)
	up[0].call("PUT", "/api/cluster-name", object{"name": "east"}) // the downstream keeps its default name
	crossWithFaults(t, up[0], down[0], crashLeader(down), crashLeader(up), crashLeader(down))
}

func TestBlockedDownstreamHoldsLittle(t *testing.T) {
	t.Parallel()
	a, b := newSite(*startNamed(t, "east")), newSite(*startNamed(t, "west"))
	b.subscribe("#")
	b.follow(a, "exchanges", nil)
	a.fillExchange("x", "k", warmUp, 16) // the link then requests more than it can hold
	b.drain("in", warmUp)
	b.process.ForceMemoryAlarm(t, true)
	const count, size = 400, 256 << 10
	a.fillExchange("x", "k", count, size)
	b.awaitError("blocks publishers")

	// The link still propagates bindings, although it has stopped reading.
	b.call("POST", "/api/bindings/"+b.vhost+"/e/x/q/in", object{"routing_key": "new"})
	a.awaitBindings("#", "new")
	b.awaitLinks("a full window", func(links []api.FederationLink) bool { return links[0].Pending*size >= 7<<20 })
	if held := b.awaitLinks("", func([]api.FederationLink) bool { return true })[0].Pending * size; held > 9<<20 {
		t.Errorf("the blocked link holds %d MiB", held>>20)
	}
	b.process.ForceMemoryAlarm(t, false)
	equal(t, "duplicates", b.drain("in", count), 0)
	b.awaitRunning(1)
}

func TestChangedUpstreamKeepsItsBacklog(t *testing.T) {
	t.Parallel()
	changeUpstream(t, newSite(*startNamed(t, "east")), newSite(*startNamed(t, "west")))
}

// changeUpstream changes everything about a link while the upstream holds messages for it.
func changeUpstream(t *testing.T, a, b *site) {
	proxy := startProxy(t, a.amqp)
	b.subscribe("#")
	b.setUpstream("up", proxy.url, nil)
	b.federate("exchanges", "federation-upstream-set", "all")
	name := a.awaitBindings("#")[0].Destination
	b.awaitRunning(1)
	proxy.cut()
	a.publish("1", "2")
	b.subscribe("new")
	b.setUpstream("up", a.amqp, object{"queue-type": "quorum", "expires": 600_000})
	a.awaitBindings("#", "new")
	b.expect("1", "2")
	must.Eventually(t, "the new queue under the old name", func() bool {
		q := a.awaitLinkQueues(1)[0]
		return q.Name+" A" == name && q.Arguments["x-queue-type"] == "quorum"
	})
	a.publish("3")
	b.expect("3")

	// A renamed upstream waits for the old one's queue, and then continues with it.
	b.setUpstream("renamed", a.amqp, object{"queue-type": "quorum", "expires": 600_000})
	b.awaitLinks("the conflict", func(links []api.FederationLink) bool { return len(links) == 2 && links[0].Error != "" })
	b.call("DELETE", b.path("parameters/federation-upstream", "up"), nil)
	a.publish("4")
	b.expect("4")
}

func TestInterruptedBindingReplacement(t *testing.T) {
	t.Parallel()
	a, b := newSite(*startNamed(t, "east")), newSite(*startNamed(t, "west"))
	queue := "federation: x -> west:" + b.vhost + ":x"
	must.Get(a.ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": "classic"}))(t)
	for _, suffix := range []string{" A", " B"} {
		must.Succeed(t, a.ch.ExchangeDeclare(queue+suffix, "fanout", true, true, true, false, nil))
		must.Succeed(t, a.ch.QueueBind(queue, "", queue+suffix, false, nil))
		must.Succeed(t, a.ch.ExchangeBind(queue+suffix, "stale", "x", false, nil))
	}
	b.subscribe("wanted")
	b.follow(a, "exchanges", object{"resource-cleanup-mode": "never"})
	a.awaitBindings("wanted")
	b.call("DELETE", b.path("parameters/federation-upstream", "up"), nil)
	a.publish("wanted")
	equal(t, "kept after the removal", a.depth(queue), 1)
}

func TestDownstreamsWithOneName(t *testing.T) {
	t.Parallel()
	a, first := newSite(*startNamed(t, "hub")), newSite(*startNamed(t, "twin"))
	second := &site{node: *startNamed(t, "twin"), vhost: first.vhost}
	first.subscribe("#")
	first.follow(a, "exchanges", nil)
	second.call("POST", "/api/definitions", json.RawMessage(first.call("GET", "/api/definitions", nil)))
	second.awaitError("its own cluster name")
	a.publish("1", "2")
	first.expect("1", "2")
	second.call("PUT", "/api/cluster-name", object{"name": "other"})
	second.awaitRunning(1)
	a.awaitLinkQueues(2)
	first.call("PUT", "/api/cluster-name", object{"name": "renamed"})
	a.awaitLinkQueues(3)
	contains(t, first.process.Output(), "new cluster name", "federation: x -> twin")
}

func TestFederationPermissions(t *testing.T) {
	t.Parallel()
	a, b := newSite(*startNamed(t, "east")), newSite(*startNamed(t, "west"))
	remote := a.addUser("link", "", "").amqp
	a.call("PUT", a.path("permissions", "link"), object{"configure": "^federation: ", "write": "^federation: ", "read": "^(x$|federation: )"})
	maker := &site{node: *b.addUser("maker", "policymaker", ""), vhost: b.vhost}
	b.call("PUT", b.path("permissions", "maker"), object{"configure": "", "write": "", "read": ""})
	b.subscribe("#")
	maker.federate("exchanges", "federation-upstream", "up")
	maker.setUpstream("up", a.amqp, nil)
	b.awaitError("loopback user")
	status, _ := maker.api.Request("PUT", b.path("parameters/federation-upstream", "up"), object{"value": object{"uri": "amqps://h?keyfile=k"}})
	equal(t, "a policymaker's key file", status, 401)

	maker.setUpstream("up", remote, nil)
	a.awaitBindings("#")
	a.publish("1")
	b.awaitError("refused for user 'maker'")
	b.call("PUT", b.path("permissions", "maker"), object{"configure": "", "write": "^x$", "read": ""})
	contains(t, fmt.Sprint(b.expect("1").Headers), "uri:amqp://127")
	contains(t, b.call("GET", "/api/federation-links", nil)+b.call("GET", "/metrics", nil), `"uri":"amqp://127`)
	b.process.Stop(t)
	contains(t, b.process.Output(), "federation link running", "component=federation")
}

func TestFederationBetweenVHosts(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	a, b := newSite(*n), newSite(*n)
	long := strings.Repeat("é", 120)
	must.Succeed(t, a.ch.ExchangeDeclare(long, "fanout", true, false, false, false, nil))
	b.subscribe("#")
	b.setUpstream("up", "amqp:///"+a.vhost, object{"exchange": long})
	b.federate("all", "federation-upstream", "up")
	b.awaitRunning(1)
	a.send(long, "k", amqp.Publishing{Body: []byte("1")})
	b.expect("1")
	equal(t, "the local channel's vhost", b.awaitRunning(1)[0].LocalChannel.VHost, b.vhost)
	contains(t, n.call("GET", "/api/global-parameters/cluster_name", nil), "firemq@")

	must.Get(b.ch.QueueDeclare("q", true, false, false, false, nil))(t)
	b.awaitRunning(2)
	must.Get(b.ch.QueueDelete("q", false, false, false))(t)
	must.Succeed(t, b.ch.ExchangeDelete("x", false, false))
	a.awaitLinkQueues(0)
	b.awaitRunning(0)
}
