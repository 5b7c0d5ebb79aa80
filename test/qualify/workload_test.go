//go:build linux

package qualify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/mgmt/api"
)

// loadExchange is the exchange of MQTT and STOMP topics, so every protocol can reach every queue.
const loadExchange = "amq.topic"

func (s *source) routingKey() string { return "load." + s.name }

type arguments = map[string]any

// workload is the objects and clients of one cycle.
type workload struct {
	*ledger
	*clientErrors
	c          *campaign
	publishers *clients
	consumers  *clients

	pinned   []*source // publish over AMQP 0-9-1, each through one host
	routed   []*source // publish to loadExchange
	active   []*source // must make progress whenever the brokers are healthy
	live     []*sink   // must keep up likewise
	backlog  *sink     // is read only between faults, so that confirmed messages wait on disk
	early    []*sink   // of earlyQueues
	churns   []*churn
	history  *history
	cleanups []func()

	native, idempotent, transactions *source // write to streams directly
	prices, retained                 *source // overwrite values
}

func (c *campaign) newWorkload(cycle int) *workload {
	w := &workload{ledger: newLedger(cycle), clientErrors: &clientErrors{latest: map[string]string{}}, c: c}
	w.publishers = w.newClients()
	w.consumers = w.newClients()
	c.Cleanup(w.publishers.cancel)
	c.Cleanup(w.consumers.cancel)
	return w
}

// startWorkload starts what every release that it upgrades from supports.
func (c *campaign) startWorkload(cycle int) *workload {
	w := c.newWorkload(cycle)
	c.load = w

	publishers := map[*source]client{}
	route := func(name string, transactional bool, publish func(*source) client) {
		s := w.newSource(name, transactional)
		w.routed = append(w.routed, s)
		publishers[s] = publish(s)
	}
	route("amqp-tx", true, transactAMQP)
	route("amqp10", false, publishAMQP10)
	route("fmq1", false, publishFMQ1)
	route("mqtt", false, func(s *source) client { return publishMQTT(s, false) })
	route("stomp", false, publishSTOMP)
	for _, host := range c.hosts {
		w.pinned = append(w.pinned, w.newSource("amqp-"+host.Name, false))
	}
	w.routed = append(w.routed, w.pinned...)
	w.native = w.newSource("stream", false)
	w.idempotent = w.newSource("kafka", false)
	w.transactions = w.newSource("kafka-tx", true)
	w.prices = w.newSource("prices", false)
	w.retained = w.newSource("retained", false)

	w.fillOldBacklog()
	w.startQueues()
	w.startStreams()
	w.startLinks()

	for s, publisher := range publishers {
		w.publish(s, publisher)
	}
	for i, s := range w.pinned {
		w.publishers.run(s.name, c.hosts[i:i+1], publishAMQP(s))
	}
	w.publish(w.native, publishStream("events", w.native))
	w.publish(w.idempotent, produceKafka("orders", w.idempotent))
	w.publish(w.retained, publishMQTT(w.retained, true))
	w.publishers.run("bulk", c.hosts, publishBulk)
	return w
}

func (w *workload) startQueues() {
	leader := w.c.healthy()
	for _, q := range []struct {
		name    string
		args    arguments
		consume func(string, *sink) client
	}{
		{"amqp", arguments{"x-queue-type": "quorum", "x-delivery-limit": -1}, consumeAMQP},
		{"amqp10", nil, consumeAMQP10},
		{"fmq1", arguments{"x-queue-type": "quorum", "x-delivery-limit": -1}, consumeFMQ1},
		{"stomp", nil, consumeSTOMP},
	} {
		w.declare(leader, q.name, true, q.args)
		s := w.newSink("queue "+q.name, flagged, w.routed...)
		w.consume(s, w.c.hosts, q.consume(q.name, s))
		if slices.Contains(earlyQueues, q.name) {
			w.early = append(w.early, s)
		}
	}
	w.declare(leader, "backlog", true, nil)
	w.backlog = w.newSink("queue backlog", flagged, w.routed...)

	// Each message expires in the first queue, and overflows in the second.
	deadLetterTo := func(queue, limit string, value int) arguments {
		return arguments{"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue, limit: value}
	}
	w.declare(leader, "dead", false, nil)
	w.declare(leader, "short", false, deadLetterTo("dead", "x-max-length", 0))
	w.declare(leader, "expiring", true, deadLetterTo("short", "x-message-ttl", 200))
	dead := w.newSink("dead letters", anyOrder, w.routed...)
	w.consume(dead, w.c.hosts, consumeAMQP("dead", dead))

	var subscribed atomic.Bool
	session := w.newSink("MQTT session", flagged, w.routed...)
	w.consume(session, w.c.hosts, consumeMQTT(session, func() { subscribed.Store(true) }))
	w.c.await("the MQTT client has subscribed", func() error {
		if !subscribed.Load() {
			return errors.New("it has no SUBACK")
		}
		return nil
	})
	w.deleteLater(leader, "/api/queues/%2F/mqtt-subscription-subscriberqos1")
	w.cleanups = append(w.cleanups, func() { w.c.firemq("ctl", "delete-retained", "state/#", "--data", w.c.healthy().Options.Data) })
}

// earlyQueues has a classic and a quorum queue. The other queues of both types wait for the commit.
var earlyQueues = []string{"amqp10", "fmq1"}

// startEarlyDelivery follows the upgrade, because earlier releases refuse the policy.
func (w *workload) startEarlyDelivery() {
	for _, s := range w.early {
		s.allowEarly()
	}
	w.put(w.c.healthy(), "/api/policies/%2F/early", arguments{
		"pattern": "^(" + strings.Join(earlyQueues, "|") + ")$", "apply-to": "queues", "definition": arguments{"deliver-early": true},
	})
	for _, name := range earlyQueues {
		w.c.await("the queue "+name+" delivers early", func() error {
			var q api.Queue
			err := w.c.healthy().api().TryGet("/api/queues/%2F/"+name, &q)
			if !q.DeliverEarly {
				return errors.Join(err, errors.New("the API does not show it"))
			}
			return nil
		})
	}
}

func (w *workload) startStreams() {
	leader := w.c.healthy()
	w.declare(leader, "events", true, arguments{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 1 << 20})
	w.declare(leader, "bulk", false, arguments{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 2 << 20, "x-max-length-bytes": 8 << 20})
	w.createTopic("orders", 2, map[string]string{"segment.bytes": "1048576"})
	for _, r := range w.streamReaders("stream") {
		w.consume(r.sink, w.c.hosts, r.client)
	}
}

type reader struct {
	*sink
	client client
}

// streamReaders returns new readers of the streams that keep everything. Each stream is read over the
// protocol that writes it, and over another.
func (w *workload) streamReaders(label string) []reader {
	events := append(slices.Clone(w.routed), w.native)
	sinks := []*sink{
		w.newSink(label+" events", exactlyOnce, events...),
		w.newSink(label+" events, over Kafka", exactlyOnce, events...),
		w.newSink(label+" orders-0", exactlyOnce, w.idempotent, w.transactions),
		w.newSink(label+" orders-1, over AMQP", exactlyOnce, w.transactions),
	}
	return []reader{
		{sinks[0], readStream("events", sinks[0])},
		{sinks[1], readKafka("events", 0, "events", sinks[1])},
		{sinks[2], readKafka("orders", 0, "orders-0", sinks[2])},
		{sinks[3], readStreamAMQP("orders-1", sinks[3])},
	}
}

// startLinks starts a federation link that the downstream runs, and a shovel that the cluster runs.
func (w *workload) startLinks() {
	leader, downstream := w.c.healthy(), w.c.downstream
	var upstreams []string
	for _, host := range w.c.hosts {
		upstreams = append(upstreams, host.url("amqp", "amqp"))
	}
	w.declare(downstream, "federated", true, nil)
	w.put(downstream, "/api/parameters/federation-upstream/%2F/cluster", arguments{"value": arguments{"uri": upstreams, "reconnect-delay": 1}})
	w.put(downstream, "/api/policies/%2F/federate", arguments{
		"pattern": `^amq\.topic$`, "apply-to": "exchanges", "definition": arguments{"federation-upstream": "cluster"},
	})
	w.c.await("the link has copied the binding", func() error {
		var bindings []struct{ Destination string }
		err := leader.api().TryGet("/api/exchanges/%2F/"+loadExchange+"/bindings/source", &bindings)
		if !slices.ContainsFunc(bindings, func(b struct{ Destination string }) bool { return strings.HasPrefix(b.Destination, "federation: ") }) {
			return errors.Join(err, errors.New("the cluster has no binding for the link"))
		}
		return nil
	})

	w.declare(leader, "outbound", true, arguments{"x-queue-type": "quorum"})
	w.declare(downstream, "shoveled", false, nil)
	w.put(leader, "/api/parameters/shovel/%2F/out", arguments{"value": arguments{
		"src-uri": "amqp://", "src-queue": "outbound", "dest-uri": downstream.url("amqp", "amqp"), "dest-queue": "shoveled", "reconnect-delay": 1,
	}})
	for _, queue := range []string{"federated", "shoveled"} {
		s := w.newSink("queue "+queue, firstInOrder, w.routed...)
		s.downstream = true
		w.consume(s, []*node{downstream}, consumeAMQP(queue, s))
	}
}

// startNewerFeatures starts what releases before transactionsVersion lack or get wrong.
func (w *workload) startNewerFeatures() {
	w.churns = []*churn{{list: "/api/queues/%2F", create: createQueue}, {list: "/api/users", create: createUser}}
	for _, h := range w.churns {
		w.publishers.run("churn of "+h.list, w.c.hosts, func(ctx context.Context, n *node) error {
			err := h.step(ctx, n)
			if errors.Is(err, errBlamed) {
				w.violate("%s: %v", n.Name, err)
			}
			return err
		})
	}

	w.createTopic("invoices", 1, nil)
	w.createTopic("prices", 1, map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "1000"})
	w.publish(w.transactions, transactKafka("orders", w.transactions))
	w.publish(w.prices, produceKafka("prices", w.prices))
	w.consumers.run("copier", w.c.hosts, copyKafka("orders", "invoices"))
	invoices := w.newSink("topic invoices", exactlyOnce, w.idempotent, w.transactions)
	w.consume(invoices, w.c.hosts, readKafka("invoices", 0, "invoices", invoices))
}

func (w *workload) publish(s *source, publisher client) {
	w.active = append(w.active, s)
	w.publishers.run("publisher "+s.name, w.c.hosts, publisher)
}

func (w *workload) consume(s *sink, nodes []*node, consumer client) {
	w.live = append(w.live, s)
	w.consumers.run(s.name, nodes, consumer)
}

// put creates an object for this cycle.
func (w *workload) put(n *node, path string, body any) {
	n.call("PUT", path, body)
	w.deleteLater(n, path)
}

func (w *workload) deleteLater(n *node, path string) {
	w.cleanups = append(w.cleanups, func() {
		if n.clustered() {
			n = w.c.healthy() // the node may have been replaced
		}
		n.call("DELETE", path, nil)
	})
}

// declare creates a durable queue. If it is bound, it gets the messages of the routed sources.
func (w *workload) declare(n *node, name string, bound bool, args arguments) {
	w.put(n, "/api/queues/%2F/"+name, arguments{"durable": true, "arguments": args})
	if bound {
		n.call("POST", "/api/bindings/%2F/e/"+loadExchange+"/q/"+name, arguments{"routing_key": "load.#"})
	}
}

func (w *workload) createTopic(name string, partitions int32, settings map[string]string) {
	configs := map[string]*string{}
	for key, value := range settings {
		configs[key] = &value
	}
	// An error can hide a success, so the outcome of a repeated request counts as success too.
	admin := func(repeated error, request func(context.Context, *kadm.Client) error) {
		w.c.await("the request for the topic "+name+" succeeds", func() error {
			ctx, cancel := context.WithTimeout(w.c.Context(), *patience)
			defer cancel()
			err := onKafka(fixed(), func(ctx context.Context, c *kgo.Client) error { return request(ctx, kadm.NewClient(c)) })(ctx, w.c.members[0])
			if errors.Is(err, repeated) {
				return nil
			}
			return err
		})
	}
	admin(kerr.TopicAlreadyExists, func(ctx context.Context, a *kadm.Client) error {
		_, err := a.CreateTopic(ctx, partitions, -1, configs, name)
		return err
	})
	w.cleanups = append(w.cleanups, func() {
		admin(kerr.UnknownTopicOrPartition, func(ctx context.Context, a *kadm.Client) error {
			_, err := a.DeleteTopic(ctx, name)
			return err
		})
	})
}

// remove stops the consumers and deletes the cycle's objects. No queue may be left after that.
func (w *workload) remove() {
	w.consumers.stop(w.c)
	for _, cleanup := range slices.Backward(w.cleanups) {
		cleanup()
	}
	leader := w.c.healthy()
	for _, h := range w.churns {
		for number := h.deleted; number <= h.created; number++ {
			leader.call("DELETE", h.list+"/"+churnName(number), nil)
		}
	}
	for _, n := range []*node{leader, w.c.downstream} {
		w.c.await(n.Name+" has no queues", func() error {
			var queues []struct{ Name string }
			err := n.api().TryGet("/api/queues", &queues)
			if len(queues) > 0 {
				return fmt.Errorf("these are left: %v", queues)
			}
			return err
		})
	}
}
