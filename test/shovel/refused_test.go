package shovel_test

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// awaitRefused returns the message that blocks the only shovel for a reason.
func (n *node) awaitRefused(reason string) (m *api.RefusedMessage) {
	n.t.Helper()
	n.await(reason, func(s api.Shovel) bool {
		m = s.RefusedMessage
		return m != nil && strings.Contains(s.Reason, reason)
	})
	return m
}

func (s *site) awaitRefusedLink(reason string) *api.RefusedMessage {
	s.t.Helper()
	return s.awaitLinks(reason, func(links []api.FederationLink) bool {
		return len(links) == 1 && links[0].RefusedMessage != nil && strings.Contains(links[0].Error, reason)
	})[0].RefusedMessage
}

func setAsidePath(m *api.RefusedMessage) string {
	return "/api/refused-messages/" + m.ID + "/set-aside"
}

// deadLetterAll sends the dead letters of the vhost's other queues to the queue "dead".
func (s *site) deadLetterAll() {
	must.Get(s.ch.QueueDeclare("dead", true, false, false, false, nil))(s.t)
	s.call("PUT", s.path("policies", "dead"), object{"pattern": "^(q|federation: .*)$", "apply-to": "queues",
		"definition": object{"dead-letter-exchange": "", "dead-letter-routing-key": "dead"}})
}

func (s *site) awaitDepth(queue string, count int) {
	s.t.Helper()
	must.Eventually(s.t, "the messages of "+queue, func() bool { return s.depth(queue) == count })
}

func TestOversizedMessageBlocksOnlyItsLink(t *testing.T) {
	t.Parallel()
	a := newSite(*startNamed(t, "east"))
	b := newSite(*startFireMQ(t, "--memory-limit", "128MiB", "--max-message-size", "1MiB"))
	a.deadLetterAll()
	b.subscribe("#")
	b.follow(a, "exchanges", nil)
	a.send("x", "k", amqp.Publishing{Body: make([]byte, 100<<20)})
	a.publish("next")
	m := b.awaitRefusedLink("104857600 bytes exceeds the destination's limit of 1048576 bytes")
	equal(t, "size", m.Size, 100<<20)
	b.publish("local")
	b.expect("local")
	equal(t, "a memory alarm", strings.Contains(b.process.Output(), "memory alarm"), false)

	contains(t, b.run("ctl", "diagnose"), "is blocked at one message", "firemq ctl set-aside "+m.ID)
	contains(t, b.run("ctl", "list", "federation-links", "--all-vhosts"), "REFUSED", m.ID)
	contains(t, b.run("ctl", "set-aside", m.ID), "cannot check on another broker", "--discard")
	contains(t, b.run("ctl", "set-aside", m.ID, "--discard"), "message set aside")
	contains(t, b.run("ctl", "set-aside", m.ID, "--discard"), "no link is blocked by")
	b.expect("next")
	a.awaitDepth("dead", 1)
	equal(t, "set aside", b.awaitRunning(1)[0].SetAside, 1)
}

// setAsideEverywhere blocks each kind of link from source with a message that host cannot accept.
func setAsideEverywhere(t *testing.T, source *node) {
	host := startFireMQ(t, "--max-message-size", "1MiB")
	small := startFireMQ(t, "--max-message-size", "1MiB")
	for name, keys := range map[string]func(a, b *site) object{
		"local destination":    func(a, b *site) object { return object{"dest-uri": "amqp:///" + b.vhost} },
		"remote destination":   func(a, b *site) object { return object{} },
		"AMQP 1.0 source":      func(a, b *site) object { return over10("src", &a.node, "q", object{"dest-uri": "amqp:///" + b.vhost}) },
		"AMQP 1.0 destination": func(a, b *site) object { return over10("dest", &b.node, "in", nil) },
		"federated queue":      nil,
	} {
		t.Run(name, func(t *testing.T) {
			src, runner, dest := *source, *host, *host
			if strings.HasSuffix(name, "destination") && name != "local destination" {
				dest = *small
			}
			src.t, runner.t, dest.t = t, t, t
			a, b := newSite(src), newSite(dest)
			a.deadLetterAll()
			must.Get(a.ch.QueueDeclare("q", true, false, false, false, amqp.Table(fragile)))(t)
			must.Get(b.ch.QueueDeclare("in", true, false, false, false, nil))(t)
			for _, size := range []int{2 << 20, 10 << 20, 1} { // within and beyond a link's budget
				a.send("", "q", amqp.Publishing{Body: make([]byte, size)})
			}
			deliveries := must.Get(b.ch.Consume("in", "", true, false, false, false, nil))(t)
			await := runner.awaitRefused
			if keys == nil {
				b.setUpstream("up", a.amqp, object{"queue": "q"})
				b.call("PUT", b.path("policies", "federate"), object{"pattern": "^in$", "definition": object{"federation-upstream": "up"}})
				await = b.awaitRefusedLink
			} else {
				value := object{"src-uri": a.amqp, "src-queue": "q", "dest-uri": b.amqp, "dest-queue": "in"}
				maps.Copy(value, keys(a, b))
				runner.setShovel(value)
				defer runner.call("DELETE", parameter, nil)
			}
			for i := range 2 {
				runner.call("POST", setAsidePath(await("1048576")), object{"discard": true})
				a.awaitDepth("dead", i+1)
			}
			equal(t, "the last message", len(b.next(deliveries).Body), 1)
			for range 2 {
				d, _, _ := a.ch.Get("dead", true)
				equal(t, "reason", d.Headers["x-first-death-reason"], "rejected")
			}
		})
	}
}

func TestSetAsideEverywhere(t *testing.T) {
	t.Parallel()
	setAsideEverywhere(t, startFireMQ(t))
}

func TestSetAsideNeedsPermissionAndConsent(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.declare("a", nil)
	n.declare("dead", nil)
	n.declare("b", object{"x-max-length-bytes": 100, "x-overflow": "reject-publish"})
	n.fill("a", 1, 200)
	n.fill("a", 1, 16)
	n.setShovel(nil)
	path := setAsidePath(n.awaitRefused("rejects messages"))
	refuse := func(user *node, discard bool, want int, part string) {
		t.Helper()
		status, text := user.api.Request("POST", path, object{"discard": discard})
		equal(t, string(text), status, want)
		contains(t, string(text), part)
	}
	refuse(n.addUser("monitor", "monitoring", ".*"), true, 401, "not authorised")
	refuse(n.addUser("other", "policymaker", "^b$"), true, 401, "read permission")
	outsider := n.addUser("outsider", "policymaker", ".*")
	n.call("DELETE", "/api/permissions/%2F/outsider", nil)
	refuse(outsider, true, 404, "no link is blocked")

	maker := n.addUser("maker", "policymaker", "^a$")
	refuse(maker, false, 409, "has no dead-letter exchange")
	n.call("PUT", "/api/policies/%2F/dead", object{"pattern": "^a$", "definition": object{"dead-letter-exchange": "amq.direct"}})
	const binding = "/api/bindings/%2F/e/amq.direct/q/dead"
	n.call("POST", binding, object{"routing_key": "another key"})
	refuse(maker, false, 409, "routes it to no queue")
	n.call("POST", binding, object{"routing_key": "a"})
	maker.call("POST", path, nil)
	n.awaitForwarded(1)
	n.drain("dead", 1)
	refuse(maker, true, 404, "no link is blocked")
}

func TestSetAsideAfterTheSourceRequeued(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.declare("a", nil)
	n.fill("a", 1, 16)
	n.setShovel(object{"src-uri": n.addUser("app", "", ".*").amqp, "dest-predeclared": true})
	first := n.awaitRefused("cannot route")
	n.call("DELETE", "/api/connections/username/app", nil)
	must.Eventually(t, "the lost source", func() bool { return strings.Contains(n.process.Output(), "lost its source") })
	contains(t, n.call("POST", setAsidePath(first), object{"discard": true}), "already requeued")
	contains(t, n.call("POST", setAsidePath(n.awaitRefused("cannot route")), object{"discard": true}), "message set aside")
	n.await("an idle shovel", func(s api.Shovel) bool { return s.SetAside == 1 && s.Reason == "" })
	n.call("DELETE", parameter, nil)
	equal(t, "left", n.depth("a"), 0)
}

func TestRaisedLimitLetsASkippedMessagePass(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "firemq.toml")
	must.Succeed(t, os.WriteFile(config, []byte("[limits]\nmessage_size = '1MiB'\n"), 0o600))
	src, dest := startFireMQ(t), startFireMQ(t, "--config", config)
	src.declare("a", nil)
	src.fill("a", 2, 10<<20)
	dest.setShovel(object{"src-uri": src.amqp, "src-delete-after": 2})
	dest.awaitRefused("raise the limit")
	must.Succeed(t, os.WriteFile(config, []byte("[limits]\nmessage_size = '16MiB'\n"), 0o600))
	must.Succeed(t, must.Get(os.FindProcess(dest.process.Pid()))(t).Signal(syscall.SIGHUP))
	dest.awaitDeleted()
	equal(t, "duplicates", dest.drain("b", 2), 0)
}

func TestHeadersAtTheFrameLimit(t *testing.T) {
	t.Parallel()
	a, b, c := newSite(*startNamed(t, "east")), newSite(*startNamed(t, "west")), newSite(*startNamed(t, "north"))
	c.subscribe("#")
	b.follow(a, "exchanges", nil)
	c.follow(b, "exchanges", object{"max-hops": 2}) // it receives a frame beyond the limit
	a.awaitBindings("#")
	a.send("x", "k", amqp.Publishing{Headers: amqp.Table{"h": strings.Repeat("x", 130_990)}})
	a.publish("next")
	c.awaitDepth("in", 2)
}

func TestUnroutableMessagesCanBeDiscarded(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	b := newSite(*n)
	b.subscribe("eu.#")
	keys := object{"src-queue": nil, "src-exchange": "amq.topic", "src-exchange-key": "#", "dest-uri": b.amqp, "dest-queue": nil, "dest-exchange": "x"}
	parameters := []object{{"vhost": "/", "component": "shovel", "name": "s", "value": definition(keys)["value"]}}
	export := string(must.Get(json.Marshal(object{"parameters": parameters}))(t))
	result := brokertest.Run(t, export, []string{"FIREMQ_HTTP_URL=" + n.http}, "ctl", "import")
	contains(t, result.Stdout+result.Stderr, "cannot route", "dest-discard-unroutable")

	keys["dest-discard-unroutable"] = true
	n.setShovel(keys)
	n.awaitForwarded(0)
	ch := n.channel()
	for _, key := range append([]string{"eu.1", "us.1"}, slices.Repeat([]string{"eu.2"}, 10)...) {
		must.Succeed(t, ch.Publish("amq.topic", key, false, false, amqp.Publishing{}))
	}
	n.awaitForwarded(11)
	equal(t, "routed", b.depth("in"), 11)
	contains(t, n.call("GET", "/metrics", nil), `firemq_shovel_discarded_total{vhost="/",shovel="s"} 1`+"\n")

	n.declare("a", nil)
	n.fill("a", 3, 16)
	n.setShovel(over10("dest", &b.node, "", object{"dest-address": "/exchanges/x/us", "dest-discard-unroutable": true}))
	n.await("three discards", func(s api.Shovel) bool { return s.Discarded == 3 && s.Forwarded == 0 && s.Reason == "" })
}

func TestRetryOmitsTheQueuesThatAccepted(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	for name, connect := range map[string]func(a, b *site){
		"federation": func(a, b *site) { b.follow(a, "exchanges", nil) },
		"shovel": func(a, b *site) {
			n.setShovel(object{"src-uri": a.amqp, "src-queue": nil, "src-exchange": "x", "src-exchange-key": "#",
				"dest-uri": "amqp:///" + b.vhost, "dest-queue": nil})
			n.awaitForwarded(0)
		},
	} {
		a, b := newSite(*n), newSite(*n)
		b.subscribe("#")
		for _, q := range []string{"full", "unbound"} {
			must.Get(b.ch.QueueDeclare(q, true, false, false, false, amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"}))(t)
			must.Succeed(t, b.ch.QueueBind(q, "#", "x", false, nil))
		}
		connect(a, b)
		a.fillExchange("x", "k", 20, 16)
		must.Eventually(t, "a refused message", func() bool {
			return strings.Contains(n.call("GET", "/api/shovels", nil)+n.call("GET", "/api/federation-links", nil), "rejects messages")
		})
		must.Succeed(t, b.ch.QueueUnbind("unbound", "#", "x", nil))
		equal(t, name+": duplicates in the full queue", b.drain("full", 20), 0)
		equal(t, name+": duplicates in the other queue", b.drain("in", 20), 0)
		b.call("DELETE", "/api/vhosts/"+b.vhost, nil)
	}
}
