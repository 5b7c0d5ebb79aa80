package shovel_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// A scenario gets three sites. Messages flow from a to b, and c is on the same kind of broker as a.
var scenarios = map[string]func(t *testing.T, a, b, c *site){
	"bindings": func(t *testing.T, a, b, _ *site) {
		b.subscribe("eu.*")
		b.follow(a, "exchanges", nil)
		bound := a.awaitBindings("eu.*")[0].Arguments["x-bound-from"].([]any)[0].(object)
		equal(t, "x-bound-from", fmt.Sprintln(bound["hops"], bound["vhost"]), fmt.Sprintln(1, b.vhost))
		a.publish("us.1", "eu.1")
		b.expect("eu.1")

		// Two local bindings with one key are one binding upstream, which outlives the first.
		must.Get(b.ch.QueueDeclare("other", true, false, false, false, nil))(t)
		must.Succeed(t, b.ch.QueueBind("other", "eu.*", "x", false, nil))
		must.Succeed(t, b.ch.QueueBind("other", "asia.#", "x", false, nil))
		a.awaitBindings("asia.#", "eu.*")
		must.Get(b.ch.QueueDelete("other", false, false, false))(t)
		b.subscribe("us.*")
		a.awaitBindings("eu.*", "us.*")
		must.Succeed(t, b.ch.QueueUnbind("in", "eu.*", "x", nil))
		a.awaitBindings("us.*")
		a.publish("eu.2", "us.2")
		b.expect("us.2")

		b.call("DELETE", b.path("policies", "federate"), nil)
		b.awaitRunning(0)
		a.awaitLinkQueues(0)
		a.awaitBindings()
	},

	"random bindings": func(t *testing.T, a, b, _ *site) {
		b.follow(a, "exchanges", nil)
		random, queues := rand.New(rand.NewPCG(1, 2)), []string{"0", "1", "2"}
		for _, q := range queues {
			must.Get(b.ch.QueueDeclare(q, true, false, false, false, nil))(t)
		}
		bound := map[[2]string]bool{}
		for range 5 {
			for range 30 {
				k := [2]string{queues[random.IntN(len(queues))], fmt.Sprint("k", random.IntN(10))}
				if bound[k] {
					must.Succeed(t, b.ch.QueueUnbind(k[0], k[1], "x", nil))
					delete(bound, k)
				} else {
					must.Succeed(t, b.ch.QueueBind(k[0], k[1], "x", false, nil))
					bound[k] = true
				}
			}
			keys := map[string]bool{}
			for k := range bound {
				keys[k[1]] = true
			}
			a.awaitBindings(slices.Sorted(maps.Keys(keys))...)
		}
	},

	"policies that match everything": func(t *testing.T, a, b, _ *site) {
		for s, other := range map[*site]*site{a: b, b: a} {
			s.setUpstream("up", other.amqp, nil)
			s.call("PUT", s.path("policies", "all"), object{"pattern": "", "definition": object{"federation-upstream-set": "all"}})
		}
		const exchanges = 6 // x and the predeclared ones, but none of the links' own objects
		for _, s := range []*site{a, b} {
			s.awaitLinkQueues(exchanges)
			s.awaitRunning(exchanges)
		}
	},

	"message": func(t *testing.T, a, b, _ *site) {
		b.subscribe("#")
		for _, trust := range []bool{false, true} {
			b.follow(a, "exchanges", object{"trust-user-id": trust})
			a.awaitBindings("#")
			a.send("x", "k", amqp.Publishing{UserId: "guest", MessageId: "m", Headers: amqp.Table{"n": int16(7)}, Body: []byte("body")})
			d := b.expect("body")
			equal(t, "user_id kept", d.UserId == "guest", trust)
			equal(t, "message", fmt.Sprintf("%s %s %s %d %#v", d.Exchange, d.RoutingKey, d.MessageId, d.DeliveryMode, d.Headers["n"]), "x k m 2 7")
			hop := hopsOf(d)[0]
			equal(t, "hop", fmt.Sprintln(len(hop), hop["uri"], hop["exchange"], hop["redelivered"], hop["vhost"], hop["cluster-name"] != nil),
				fmt.Sprintln(5, withoutCredentials(a.amqp), "x", false, a.vhost, true))
			b.call("DELETE", b.path("parameters/federation-upstream", "up"), nil)
			a.awaitLinkQueues(0)
		}
	},

	"headers exchange": func(t *testing.T, a, b, _ *site) {
		must.Succeed(t, a.ch.ExchangeDelete("x", false, false)) // the link declares it like its own
		must.Succeed(t, b.ch.ExchangeDelete("x", false, false))
		must.Succeed(t, b.ch.ExchangeDeclare("x", "headers", true, false, false, false, nil))
		must.Get(b.ch.QueueDeclare("in", true, false, false, false, nil))(t)
		must.Succeed(t, b.ch.QueueBind("in", "", "x", false, amqp.Table{"x-match": "all", "region": "eu"}))
		b.follow(a, "exchanges", nil)
		a.awaitBindings("")
		for _, region := range []string{"us", "eu"} {
			a.send("x", "", amqp.Publishing{Headers: amqp.Table{"region": region}, Body: []byte(region)})
		}
		b.expect("eu")
	},

	"pair": func(t *testing.T, a, b, _ *site) { ring(5, a, b) },
	"ring": func(t *testing.T, a, b, c *site) { ring(5, a, b, c) },

	"hop limit": func(t *testing.T, a, b, c *site) {
		b.subscribe("#")
		c.subscribe("#")
		b.follow(a, "exchanges", nil)
		c.follow(b, "exchanges", nil)
		a.awaitBindings("#")
		b.awaitBindings("#")
		a.publish("from a")
		b.expect("from a")
		b.publish("from b")
		c.expect("from b")
	},

	"two hops": func(t *testing.T, a, b, c *site) {
		c.subscribe("far")
		b.follow(a, "exchanges", nil)
		c.follow(b, "exchanges", object{"max-hops": 2})
		a.awaitBindings("far")
		a.publish("far")
		hops := hopsOf(c.expect("far"))
		equal(t, "path", fmt.Sprintln(len(hops), hops[0]["vhost"], hops[1]["vhost"]), fmt.Sprintln(2, b.vhost, a.vhost))
		must.Succeed(t, c.ch.QueueUnbind("in", "far", "x", nil))
		a.awaitBindings()
	},

	"sets and patterns": func(t *testing.T, a, b, c *site) {
		b.subscribe("#")
		b.setUpstream("eu-1", a.amqp, object{"ack-mode": "on-publish", "expires": 600_000})
		b.setUpstream("us-1", c.amqp, object{"ack-mode": "no-ack", "channel-use-mode": "single", "bind-nowait": true})
		b.federate("exchanges", "federation-upstream-set", "all")
		b.awaitRunning(2)
		for _, s := range []*site{a, c} {
			s.awaitBindings("#")
			s.publish(s.vhost)
			b.expect(s.vhost)
		}
		b.federate("exchanges", "federation-upstream-pattern", "^us-")
		equal(t, "upstream", b.awaitRunning(1)[0].Upstream, "us-1")
		a.awaitLinkQueues(0)

		members := []object{{"upstream": "eu-1", "exchange": "amq.topic", "message-ttl": 300_000}, {"upstream": "absent"}}
		b.call("PUT", b.path("parameters/federation-upstream-set", "some"), object{"value": members})
		b.federate("exchanges", "federation-upstream-set", "some")
		c.awaitLinkQueues(0)
		equal(t, "exchange", b.awaitRunning(1)[0].UpstreamExchange, "amq.topic")
		q := a.awaitLinkQueues(1)[0]
		contains(t, q.Name, "federation: amq.topic -> ", ":"+b.vhost+":x")
		equal(t, "arguments", fmt.Sprint(q.Arguments), "map[x-expires:600000 x-internal-purpose:federation x-message-ttl:300000 x-queue-type:classic]")
	},

	"reconnection": func(t *testing.T, a, b, _ *site) {
		proxy := startProxy(t, a.amqp)
		b.subscribe("#")
		unused := "amqp://" + brokertest.FreeAddress(t)
		b.setUpstream("up", []string{unused, proxy.url}, object{"queue-type": "quorum", "prefetch-count": 2})
		b.federate("exchanges", "federation-upstream", "up")
		b.awaitRunning(1)
		a.awaitBindings("#")
		proxy.cut()
		a.publish("1", "2", "3")
		proxy.restore()
		b.expect("1", "2", "3")
	},

	"queue": func(t *testing.T, a, b, _ *site) {
		must.Get(b.ch.QueueDeclare("q", true, false, false, false, nil))(t)
		b.follow(a, "queues", object{"prefetch-count": 5})
		must.Succeed(t, a.ch.QueueBind("q", "#", "x", false, nil)) // the link has declared q
		a.send("x", "k", amqp.Publishing{Headers: amqp.Table{"CC": []any{"elsewhere"}}})
		a.fill("q", 300, 16)
		equal(t, "messages upstream without a consumer", a.depth("q"), 301)

		ch := b.channel()
		must.Succeed(t, ch.Qos(1, 0, false))
		d := b.next(must.Get(ch.Consume("q", "", false, false, false, false, nil))(t))
		equal(t, "headers", fmt.Sprintln(d.Exchange, d.RoutingKey, d.Headers["x-original-exchange"], d.Headers["x-original-routing-key"],
			d.Headers["x-original-cc"], d.Headers["CC"]), " q x k [elsewhere] <nil>\n")
		equal(t, "hop", fmt.Sprint(hopsOf(d)), fmt.Sprintf("[map[queue:q redelivered:false uri:%s visit-count:1]]", withoutCredentials(a.amqp)))
		a.awaitConsumers("q", 0)
		if left := a.depth("q"); left < 200 {
			t.Errorf("the link has moved %d messages for a busy consumer", 301-left)
		}
		must.Succeed(t, d.Ack(false))
		must.Succeed(t, ch.Close())
		equal(t, "duplicates", b.drain("q", 300), 0)
		a.awaitConsumers("q", 0)
	},

	"quorum queue and a slow consumer": func(t *testing.T, a, b, _ *site) {
		const count = 2000
		must.Get(b.ch.QueueDeclare("q", true, false, false, false, amqp.Table{"x-queue-type": "quorum"}))(t)
		b.follow(a, "queues", object{"prefetch-count": 50})
		a.fill("q", count, 16)
		ch, seen := b.channel(), map[string]bool{}
		must.Succeed(t, ch.Qos(20, 0, false)) // the link stops and resumes many times
		deliveries := must.Get(ch.Consume("q", "", false, false, false, false, nil))(t)
		for len(seen) < count {
			d := b.next(deliveries)
			seen[string(d.Body)] = true
			must.Succeed(t, d.Ack(false))
		}
	},

	"queue pair": func(t *testing.T, a, b, _ *site) {
		for _, s := range []*site{a, b} {
			must.Get(s.ch.QueueDeclare("q", true, false, false, false, nil))(t)
		}
		a.follow(b, "queues", nil)
		b.follow(a, "queues", nil)
		a.send("", "q", amqp.Publishing{})
		var d amqp.Delivery
		for _, s := range []*site{b, a, b} { // the message follows the consumer, who requeues it
			ch := s.channel()
			d = s.next(must.Get(ch.Consume("q", "", false, false, false, false, nil))(t))
			must.Succeed(t, ch.Close())
			a.awaitConsumers("q", 0)
			b.awaitConsumers("q", 0)
		}
		hops := hopsOf(d)
		equal(t, "visits", fmt.Sprintln(len(hops), hops[0]["visit-count"], hops[1]["visit-count"]), "2 2 1\n")
	},
}

// ring checks that every site receives every message once, although the hop limit allows more.
func ring(maxHops int, all ...*site) {
	for i, s := range all {
		s.subscribe("#")
		s.follow(all[(i+len(all)-1)%len(all)], "exchanges", object{"max-hops": maxHops})
	}
	for _, s := range all {
		s.awaitBindings(slices.Repeat([]string{"#"}, len(all)-1)...)
	}
	// Links keep their order, so a copy that came around again would precede the next round.
	for range 2 {
		for _, from := range all {
			from.publish(from.vhost)
			for _, s := range all {
				s.expect(from.vhost)
			}
		}
	}
}

func runScenarios(t *testing.T, upstream, downstream *node) {
	for name, scenario := range scenarios {
		t.Run(name, func(t *testing.T) {
			at := func(n node) *site {
				n.t = t
				s := newSite(n)
				t.Cleanup(func() { s.call("DELETE", "/api/vhosts/"+s.vhost, nil) }) // ends its links
				return s
			}
			scenario(t, at(*upstream), at(*downstream), at(*upstream))
		})
	}
}

// startNamed starts a FireMQ with its own cluster name.
func startNamed(t testing.TB, name string) *node {
	n := startFireMQ(t)
	n.call("PUT", "/api/cluster-name", object{"name": name})
	return n
}

func TestFederation(t *testing.T) {
	t.Parallel()
	runScenarios(t, startNamed(t, "east"), startNamed(t, "west"))
}
