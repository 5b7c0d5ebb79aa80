package shovel_test

import (
	"flag"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/mgmt/api"
)

var (
	outage  = flag.Duration("outage", 5*time.Second, "how long a destination fails in the outage tests")
	backlog = flag.Int("backlog", 600, "messages behind each link in the outage tests")
)

const (
	backlogSize = 64 << 10
	warmUp      = 3 // messages after which a link has raised its prefetch count
)

// A passage is a link from a quorum queue with a delivery limit of 1 to the queue q.
type passage struct {
	from, to      *site
	exchange, key string // that lead to the link in from
	awaitBlocked  func()
}

// passages connect from and to over the URI. A shovel runs on host, and a federation link on to.
var passages = map[string]func(from, to *site, host *node, uri string) passage{
	"shovel": func(from, to *site, host *node, uri string) passage {
		return shovelPassage(from, to, host, object{"src-uri": uri + "?heartbeat=1", "src-queue": "q", "dest-uri": to.amqp + "?heartbeat=1", "dest-queue": "q"})
	},
	"AMQP 1.0 shovel": func(from, to *site, host *node, uri string) passage {
		keys := over10("dest", &to.node, "q", object{"src-uri": uri + "?idle_time_out=1500"})
		return shovelPassage(from, to, host, over10("src", &from.node, "q", keys))
	},
	"federated exchange": func(from, to *site, _ *node, uri string) passage {
		must.Succeed(from.t, to.ch.QueueBind("q", "#", "x", false, nil))
		to.setUpstream("up", uri+"?heartbeat=1", object{"queue-type": "quorum"})
		to.federate("exchanges", "federation-upstream", "up")
		from.awaitBindings("#")
		return passage{from, to, "x", "k", func() { to.awaitError("rejects messages") }}
	},
	"federated queue": func(from, to *site, _ *node, uri string) passage {
		to.setUpstream("up", uri+"?heartbeat=1", nil)
		to.federate("queues", "federation-upstream", "up")
		return passage{from, to, "", "q", func() { to.awaitError("rejects messages") }}
	},
}

func shovelPassage(from, to *site, host *node, keys object) passage {
	host.call("PUT", "/api/parameters/shovel/%2F/"+to.vhost, definition(keys))
	return passage{from, to, "", "q", func() {
		host.awaitShovel(to.vhost, "a refusal", func(s api.Shovel) bool { return s.BlockedStatus == "blocked" })
	}}
}

// An outageFault lasts while the destination's queues are full.
type outageFault struct {
	firstSize int  // of the messages that pass beforehand, from which the link estimates the others
	down      bool // the destination is killed
	cut       bool // the connections to the source break again and again
}

var outageFaults = map[string]outageFault{
	"refusing":           {firstSize: backlogSize},
	"down":               {firstSize: backlogSize, down: true},
	"broken connections": {firstSize: backlogSize, cut: true},
	"growing messages":   {firstSize: 16},
}

// surviveOutages needs a source whose acknowledgement timeout is about a second.
func surviveOutages(t *testing.T, source *node) {
	for name, fault := range outageFaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			surviveOutage(t, *source, fault)
		})
	}
}

func surviveOutage(t *testing.T, source node, fault outageFault) {
	source.t = t
	host, dest := startFireMQ(t), startNamed(t, "west")
	proxy := startProxy(t, source.amqp)
	all := map[string]passage{}
	for name, connect := range passages {
		from, to := newSite(source), newSite(*dest)
		t.Cleanup(func() { from.call("DELETE", "/api/vhosts/"+from.vhost, nil) })
		from.call("PUT", from.path("policies", "limit"), object{"pattern": "", "apply-to": "queues", "definition": object{"delivery-limit": 1}})
		must.Get(from.ch.QueueDeclare("q", true, false, false, false, amqp.Table{"x-queue-type": "quorum"}))(t)
		must.Get(to.ch.QueueDeclare("q", true, false, false, false, nil))(t)
		p := connect(from, to, host, proxy.url+"/"+from.vhost)
		all[name] = p
		from.fillExchange(p.exchange, p.key, warmUp, fault.firstSize)
		to.drain("q", warmUp)
		to.setFull("q", true)
		must.Get(to.ch.Consume("q", "demand", false, false, false, false, nil))(t)
		from.fillExchange(p.exchange, p.key, *backlog, backlogSize)
		p.awaitBlocked()
	}
	if fault.down {
		dest.kill()
	}
	for start := time.Now(); time.Since(start) < *outage; {
		source.awaitAckTimeout()
		if fault.cut {
			proxy.cut()
			proxy.restore()
		}
	}
	if fault.down {
		dest.launch()
	}
	for name, p := range all {
		p.to.ch.Close()
		p.to.setFull("q", false)
		t.Logf("%s: all %d messages arrived, with %d duplicates", name, *backlog, p.to.drain("q", *backlog))
	}
}

// setFull makes a queue reject every message, or accept messages again.
func (s *site) setFull(queue string, full bool) {
	path := s.path("operator-policies", "full")
	if full {
		s.call("PUT", path, object{"pattern": "^" + queue + "$", "definition": object{"max-length-bytes": 1, "overflow": "reject-publish"}})
	} else {
		s.call("DELETE", path, nil)
	}
}

// awaitAckTimeout holds a delivery until the broker closes the channel.
func (n *node) awaitAckTimeout() {
	n.t.Helper()
	ch := n.channel()
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	q := must.Get(ch.QueueDeclare("", false, false, true, false, nil))(n.t)
	must.Succeed(n.t, ch.Publish("", q.Name, false, false, amqp.Publishing{}))
	must.Get(ch.Consume(q.Name, "", false, false, false, false, nil))(n.t)
	select {
	case err := <-closed:
		contains(n.t, err.Error(), "timed out")
	case <-time.After(timeout):
		n.t.Fatal("no acknowledgement timeout")
	}
}

func TestLinksSurviveOutages(t *testing.T) {
	t.Parallel()
	surviveOutages(t, startFireMQ(t, "--consumer-timeout", "1s"))
}

func TestHeldMessagesDoNotTimeOut(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t, "--consumer-timeout", "1s")
	for _, q := range []string{"a", "a10"} {
		n.declare(q, fragile)
		n.fill(q, 50, 16)
	}
	n.setShovel(object{"dest-predeclared": true})
	n.call("PUT", parameter+"10", definition(over10("src", n, "a10", object{"dest-queue": "b10", "dest-predeclared": true})))
	for _, name := range []string{"s", "s10"} {
		n.awaitShovel(name, "a refusal", func(s api.Shovel) bool { return s.Reason != "" })
	}
	n.awaitAckTimeout()
	n.awaitAckTimeout()
	contains(t, n.call("GET", "/metrics", nil), "firemq_acknowledgement_timeouts_total 2\n")
	for _, q := range []string{"b", "b10"} {
		n.declare(q, nil)
		equal(t, "duplicates", n.drain(q, 50), 0)
	}
}

// The delivery limit is 0, so a single counted requeue would drop a message.
func TestRestartsOfBlockedLinksLoseNothing(t *testing.T) {
	t.Parallel()
	const messages = 50
	source, host := startNamed(t, "east"), startFireMQ(t)
	shovels := map[string]*node{"local": host, "remote": source, "remote10": source}
	for name, n := range shovels {
		n.declare(name, fragile)
		n.fill(name, messages, 16)
		keys := object{"src-queue": name, "dest-queue": name + ".out", "dest-predeclared": true}
		if name == "remote" {
			keys["src-uri"] = source.amqp
		} else if name == "remote10" {
			delete(keys, "src-queue")
			keys = over10("src", source, name, keys)
		}
		host.call("PUT", "/api/parameters/shovel/%2F/"+name, definition(keys))
	}
	awaitBlocked := func() {
		for name := range shovels {
			host.awaitShovel(name, "a refusal", func(s api.Shovel) bool { return s.RefusedMessage != nil })
		}
	}
	awaitBlocked()
	for name := range shovels {
		host.call("DELETE", "/api/shovels/vhost/%2F/"+name+"/restart", nil)
	}
	for _, n := range []*node{host, source} {
		awaitBlocked()
		n.kill()
		n.launch()
	}
	for name := range shovels {
		host.declare(name+".out", nil)
		host.drain(name+".out", messages)
	}
}

// A link that waits with the messages of a lost connection must not let its queue expire.
func TestWaitingLinkKeepsItsQueue(t *testing.T) {
	t.Parallel()
	up := startFireMQ(t, "--consumer-timeout", "1s")
	a, b := newSite(*up), newSite(*startNamed(t, "west"))
	proxy := startProxy(t, a.amqp)
	b.subscribe("old")
	b.setFull("in", true)
	b.setUpstream("up", proxy.url, object{"expires": 5000})
	b.federate("exchanges", "federation-upstream", "up")
	a.awaitBindings("old")
	a.publish("old")
	b.awaitError("rejects messages")
	proxy.cut()
	proxy.restore()
	b.subscribe("new")
	a.awaitBindings("new", "old")
	a.publish("new")
	for start := time.Now(); time.Since(start) < 7*time.Second; {
		up.awaitAckTimeout()
	}
	a.awaitConsumers(a.awaitLinkQueues(1)[0].Name, 0)
	b.setFull("in", false)
	b.expect("old", "old", "new")
}

// adaptPrefetch checks that the replacement of a consumer requeues, reorders and deletes nothing.
func adaptPrefetch(t *testing.T, source, host *node) {
	for name, q := range map[string]struct {
		args       amqp.Table
		autoDelete bool
		headers    amqp.Table
	}{
		"quorum":                 {args: amqp.Table(fragile)},
		"single active consumer": {args: amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0, "x-single-active-consumer": true}},
		"auto-delete":            {autoDelete: true},
		"copied from a stream":   {args: amqp.Table(fragile), headers: amqp.Table{"x-stream-offset": 5}},
		"stream":                 {args: amqp.Table{"x-queue-type": "stream"}},
	} {
		t.Run(name, func(t *testing.T) {
			src, dest := *source, *host
			src.t, dest.t = t, t
			a, b := newSite(src), newSite(dest)
			must.Get(a.ch.QueueDeclare("q", true, q.autoDelete, false, false, q.args))(t)
			must.Get(b.ch.QueueDeclare("in", true, false, false, false, nil))(t)
			b.setFull("in", true)
			dest.setShovel(object{"src-uri": a.amqp, "src-queue": "q", "dest-uri": b.amqp, "dest-queue": "in", "src-prefetch-count": 200})
			dest.awaitForwarded(0)
			var sizes []int
			for _, run := range [][2]int{{20, 8}, {220, 100 << 10}, {300, 8}} {
				for range run[0] {
					a.send("", "q", amqp.Publishing{Headers: q.headers, MessageId: fmt.Sprint(len(sizes)), Body: make([]byte, run[1])})
					sizes = append(sizes, run[1])
				}
			}
			b.setFull("in", false)
			deliveries := must.Get(b.ch.Consume("in", "", true, false, false, false, nil))(t)
			for i := range sizes {
				if got := b.next(deliveries).MessageId; got != fmt.Sprint(i) {
					t.Fatalf("got message %s, want %d", got, i)
				}
			}
			must.Eventually(t, "one consumer with the shovel's tag", func() bool {
				var consumers []object
				a.api.Get(a.t, "/api/consumers/"+a.vhost, &consumers)
				return len(consumers) == 1 && consumers[0]["consumer_tag"] == "shovel"
			})
			dest.call("DELETE", parameter, nil)
		})
	}
}

func TestPrefetchAdapts(t *testing.T) {
	tier.Load(t)
	t.Parallel()
	adaptPrefetch(t, startFireMQ(t), startFireMQ(t))
}

func TestBlockedShovelRequestsOnlyWhatItReads(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.declare("a", nil)
	n.declare("b", object{"x-max-length": warmUp, "x-overflow": "reject-publish"})
	n.fill("a", 300, backlogSize)
	n.setShovel(nil)
	// Pending omits the deliveries that arrive after the first refusal, so the source must show them.
	n.await("a full window", func(s api.Shovel) bool {
		var source struct {
			Unacked int `json:"messages_unacknowledged"`
		}
		n.api.Get(n.t, "/api/queues/%2F/a", &source)
		return s.Reason != "" && source.Unacked > 1
	})
	var consumers []api.Consumer
	n.api.Get(n.t, "/api/consumers", &consumers)
	for _, c := range consumers {
		if c.PrefetchCount*backlogSize > 8<<20 {
			t.Errorf("the consumer %s has a prefetch count of %d", c.ConsumerTag, c.PrefetchCount)
		}
	}
	equal(t, "duplicates", n.drain("b", 300), 0)
}

// followDemand starts and stops a federated queue's link many times while the upstream has a backlog.
func followDemand(t *testing.T, a, b *site) {
	const count = 3000
	must.Get(a.ch.QueueDeclare("q", true, false, false, false, amqp.Table(fragile)))(t)
	must.Get(b.ch.QueueDeclare("q", true, false, false, false, nil))(t)
	a.fill("q", count, 16)
	b.follow(a, "queues", object{"prefetch-count": 100})
	seen := map[string]bool{}
	for len(seen) < count {
		ch := b.channel()
		must.Succeed(t, ch.Qos(20, 0, false))
		deliveries := must.Get(ch.Consume("q", "", false, false, false, false, nil))(t)
		for range min(250, count-len(seen)) {
			d := b.next(deliveries)
			seen[string(d.Body)] = true
			must.Succeed(t, d.Ack(false))
		}
		must.Succeed(t, ch.Close())
		a.awaitConsumers("q", 0)
	}
}

func TestChangingDemandRequeuesNothing(t *testing.T) {
	t.Parallel()
	followDemand(t, newSite(*startNamed(t, "east")), newSite(*startNamed(t, "west")))
}
