//go:build linux

package qualify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	maxPadding  = 40_000 // a vhost's reserve must hold 40 of its largest messages
	poisonEvery = 16     // deliveries, of which a retrying consumer never accepts one
)

// lane is the way of one publisher's messages through queues to one consumer. It is built from its end.
type lane struct {
	*tenant
	name   string
	source *source
	sink   *sink
	// settled has the messages that a retrying consumer has acknowledged. It is nil for other lanes.
	settled *sink
	entry   string // the first queue so far
	// needsOperator marks a lane that need not drain by itself. A full vhost may stop a stage that stores
	// as much as it frees, and poison messages of a high priority can take all of a delivery rate.
	needsOperator bool
}

func (l *lane) sinks() []*sink {
	if l.settled == nil {
		return []*sink{l.sink}
	}
	return []*sink{l.sink, l.settled}
}

// newLane returns a lane with one queue and its consumer.
func (t *tenant) newLane() *lane {
	l := t.newLaneWithoutConsumer(false)
	l.declare(l.entry, nil)
	l.consumers.run(l.name, l.nodes, consumeAMQP(l.entry, l.sink))
	return l
}

func (t *tenant) newLaneWithoutConsumer(transactional bool) *lane {
	name := t.newName("lane")
	l := &lane{tenant: t, name: name, entry: name, source: t.load.newSource(name, transactional)}
	l.sink = t.load.newSink(name+" in "+t.name, flagged, l.source)
	t.lanes = append(t.lanes, l)
	return l
}

func (t *tenant) startLane(l *lane, publisher func(*source) client) {
	t.bind(loadExchange, l.entry, l.source.routingKey())
	t.load.publishers.run("publisher "+l.name, t.nodes, publisher(l.source))
}

func (t *tenant) startRandomLane() {
	l := t.newLaneWithoutConsumer(t.uses("transactions") && t.rng.IntN(2) == 0)
	var consumer client
	args := l.randomArguments()
	switch {
	case t.uses("workers"):
		l.source.padding = strings.Repeat("x", maxPadding)
		l.sink.contract = anyOrder
		l.declare(l.entry, args)
		l.note("  %s has a worker that publishes", l.name)
		consumer = work(l.entry, l.sink)
	case t.uses("retry loops"):
		consumer = l.declareRetryLoop(args)
	default:
		l.declare(l.entry, args)
		consumer = pick(t.campaign, consumeAMQP, consumeAMQP10, consumeFMQ1, consumeSTOMP)(l.entry, l.sink)
		if args["x-group-by"] != nil {
			t.consumers.run(l.name+", second", t.nodes, consumeAMQP(l.entry, l.sink))
		}
	}
	if t.uses("early delivery") && supportsEarlyDelivery(t.campaign) {
		for _, s := range l.sinks() {
			s.allowEarly()
		}
		t.put("policies", l.name, arguments{"pattern": "^" + l.name + "$", "definition": arguments{"deliver-early": true}})
	}
	if t.uses("delays") && t.rng.IntN(2) == 0 {
		l.source.maxDelay = pick(t.campaign, 50, 3000)
		l.sink.contract = anyOrder
	}
	if t.uses("stuck consumers") {
		t.load.publishers.run("stuck consumer of "+l.name, t.nodes, holdDeliveries(l.entry))
	}
	l.addStages(stages)
	l.sink.forwarded = l.entry != l.name
	// A queue accepts every dead letter, so only the first can drop duplicates.
	l.source.deduplicated = args["x-message-deduplication"] == true && l.entry == l.name && !l.source.transactional
	t.consumers.run(l.name, t.nodes, consumer)

	if t.uses("large headers") {
		l.source.padding = strings.Repeat("x", t.rng.IntN(maxPadding/2)+maxPadding/2)
	}
	if t.uses("transactions") {
		t.load.publishers.run("open transaction on "+l.name, t.nodes, neverCommit(l.source))
	}
	t.startLane(l, l.randomPublisher())
}

func (l *lane) addStages(choices []stage) {
	for _, i := range l.rng.Perm(len(choices)) {
		if l.uses(choices[i].feature) && l.rng.IntN(2) == 0 {
			l.addStage(choices[i])
		}
	}
}

func (l *lane) addStage(s stage) {
	to := l.entry
	l.entry = l.newName(l.name)
	l.note("  %s leads to %s by %s", l.entry, to, s.feature)
	s.declare(l, to)
}

func supportsEarlyDelivery(c *campaign) bool {
	return strings.Contains(brokertest.Run(c, "", nil, "--help").Stdout, "--deliver-early")
}

func (l *lane) randomPublisher() func(*source) client {
	switch {
	case l.source.transactional:
		return transactAMQP
	case l.source.deduplicated:
		return publishTwice
	case l.source.padding != "" || l.source.maxDelay > 0 || l.source.keyed:
		return publishAMQP
	}
	mqtt := func(s *source) client { return publishMQTT(s, false) }
	return pick(l.campaign, publishAMQP, publishAMQP10, publishFMQ1, publishSTOMP, mqtt)
}

// randomArguments returns those of a queue that removes no message by itself.
func (l *lane) randomArguments() arguments {
	args := l.randomType()
	switch {
	case l.uses("groups"):
		args["x-group-by"] = pick(l.campaign, "routing-key", "header:"+keyHeader)
		l.source.keyed = args["x-group-by"] != "routing-key"
		l.sink.contract = firstInOrder // also behind a stuck consumer
	case l.uses("priorities"):
		l.source.keyed = true
		if args["x-queue-type"] == nil {
			args["x-max-priority"] = 5
		}
	}
	l.sink.perKey = l.source.keyed
	if l.uses("deduplication") {
		args["x-message-deduplication"] = true
		args["x-cache-size"] = 2000
	}
	if l.uses("delivery rate") {
		args["x-delivery-rate"] = 500
	}
	l.note("  %s in %s has %v", l.name, l.tenant.name, args)
	return args
}

func (l *lane) randomType() arguments {
	if l.uses("quorum") {
		return arguments{"x-queue-type": "quorum", "x-delivery-limit": -1}
	}
	return arguments{}
}

func deadLettersTo(queue string, args arguments) arguments {
	args["x-dead-letter-exchange"] = ""
	args["x-dead-letter-routing-key"] = queue
	return args
}

// stage extends a lane at its start. It declares l.entry, which forwards every message to the given queue.
type stage struct {
	feature string
	declare func(l *lane, to string)
}

var stages = slices.Concat(orderedStages, unorderedStages)

var orderedStages = []stage{
	{"ttl", func(l *lane, to string) {
		args := deadLettersTo(to, l.randomType())
		args["x-message-ttl"] = pick(l.campaign, 0, 200, 3000)
		l.declare(l.entry, args)
	}},
	{"length limit", func(l *lane, to string) {
		args := deadLettersTo(to, l.randomType())
		args["x-max-length"] = pick(l.campaign, 0, 5, 100)
		args["x-message-ttl"] = 3000 // for the last messages
		l.declare(l.entry, args)
	}},
}

var unorderedStages = []stage{
	{"rejects", func(l *lane, to string) {
		l.declare(l.entry, deadLettersTo(to, l.randomType()))
		l.sink.contract = anyOrder // the rejects of two connections overlap
		l.consumers.run(l.entry, l.nodes, rejectAll(l.entry, false))
	}},
	{"delivery limit", func(l *lane, to string) {
		l.declare(l.entry, deadLettersTo(to, arguments{"x-queue-type": "quorum", "x-delivery-limit": 1}))
		l.sink.contract = anyOrder
		l.consumers.run(l.entry, l.nodes, rejectAll(l.entry, true))
	}},
	{"links", func(l *lane, to string) {
		l.declare(l.entry, l.randomType())
		l.sink.contract = anyOrder // a link repeats messages without the redelivered flag
		l.needsOperator = true
		uri := "amqp:///" + l.tenant.name
		l.healthy().call("PUT", "/api/parameters/shovel/"+l.tenant.name+"/"+l.entry, arguments{"value": arguments{
			"src-uri": uri, "src-queue": l.entry, "dest-uri": uri, "dest-queue": to, "reconnect-delay": 1,
		}})
	}},
}

// declareRetryLoop returns the lane's consumer. A rejected message returns through a fanout exchange,
// which multiplies it if the exchange has several queues.
func (l *lane) declareRetryLoop(args arguments) client {
	retries := l.name + "-retries"
	l.put("exchanges", retries, arguments{"type": "fanout", "durable": true})
	l.declare(retries, arguments{"x-message-ttl": 50, "x-dead-letter-exchange": retries})
	l.sink.contract = anyOrder
	l.needsOperator = l.source.keyed && args["x-group-by"] == nil && args["x-delivery-rate"] != nil
	l.settled = l.load.newSink("the acks of "+l.sink.name, anyOrder, l.source)
	queues := []string{l.entry, l.name + "-copy"}[:1+l.rng.IntN(2)]
	l.note("  %s retries through %d queues", l.name, len(queues))
	for _, queue := range queues {
		l.declare(queue, deadLettersTo(retries, args))
		l.bind(retries, queue, "")
	}
	for _, queue := range queues[1:] {
		l.consumers.run(queue, l.nodes, l.retry(queue))
	}
	return l.retry(l.entry)
}

func (l *lane) retry(queue string) client {
	return onDeliveries(queue, func(d amqp.Delivery) error {
		l.sink.deliver(d.Body, d.Redelivered)
		if l.poisoned.Load() && (d.DeliveryTag%poisonEvery == 0 || hasDiedIn(d, l.name+"-retries")) {
			return d.Reject(false)
		}
		l.settled.deliver(d.Body, d.Redelivered)
		return d.Ack(false)
	})
}

func hasDiedIn(d amqp.Delivery, queue string) bool { return d.Headers["x-last-death-queue"] == queue }

func rejectAll(queue string, requeue bool) client {
	return onDeliveries(queue, func(d amqp.Delivery) error { return d.Reject(requeue) })
}

// work replaces each job with a small result in the same queue, which it publishes on a second connection.
func work(queue string, s *sink) client {
	return func(ctx context.Context, n *node) error {
		results, err := openChannel(ctx, n.url("amqp", "amqp"))
		if err != nil {
			return err
		}
		if err := results.Confirm(false); err != nil {
			return err
		}
		return onDeliveries(queue, func(d amqp.Delivery) error {
			if d.Headers[paddingHeader] == nil {
				s.deliver(d.Body, d.Redelivered)
				return d.Ack(false)
			}
			result := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: d.Body}
			pending, err := results.PublishWithDeferredConfirm("", queue, false, false, result)
			if err != nil || !pending.Wait() {
				return errors.Join(err, errors.New("the result is not confirmed"))
			}
			return d.Ack(false)
		})(ctx, n)
	}
}

// holdDeliveries acknowledges nothing.
func holdDeliveries(queue string) client {
	return onChannel(func(_ context.Context, ch *amqp.Channel) error {
		return consumeWith(ch, queue, 5, nil, func(amqp.Delivery) error { return nil })
	})
}

// neverCommit publishes messages that no sink accepts, until the broker closes its connection.
func neverCommit(s *source) client {
	body := fmt.Appendf(nil, "%-10000s", "uncommitted")
	return onChannel(func(ctx context.Context, ch *amqp.Channel) error {
		if err := ch.Tx(); err != nil {
			return err
		}
		for range ticks(ctx) {
			if err := ch.Publish(loadExchange, s.routingKey(), false, false, amqp.Publishing{Body: body}); err != nil {
				return err
			}
		}
		return nil
	})
}

func (t *tenant) startStreamLanes() {
	native, kafka := t.newLaneWithoutConsumer(false), t.newLaneWithoutConsumer(false)
	for _, l := range []*lane{native, kafka} {
		l.sink.contract = exactlyOnce
		t.declare(l.name, arguments{"x-queue-type": "stream"})
	}
	t.load.publishers.run("publisher "+native.name, t.nodes, publishStream(native.name, native.source))
	t.load.publishers.run("publisher "+kafka.name, t.nodes, produceKafka(kafka.name, kafka.source))
	t.consumers.run(native.name, t.nodes, readKafka(native.name, 0, native.name, native.sink))
	t.consumers.run(kafka.name, t.nodes, readStreamAMQP(kafka.name, kafka.sink))
}

// startDrops keeps the trash busy with a queue that drops messages all the time.
func (t *tenant) startDrops() {
	s := t.load.newSource("drops", false)
	s.padding = strings.Repeat("x", maxPadding/4)
	t.drops = s
	t.declare(s.name, arguments{"x-max-length": 10})
	t.bind(loadExchange, s.name, s.routingKey())
	t.load.publishers.run("publisher "+s.name, t.nodes, publishAMQP(s))
}
