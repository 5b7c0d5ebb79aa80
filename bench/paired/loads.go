//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/bench"
)

// load is one way of using a broker.
type load struct {
	name, group string
	title       string // in the published tables
	port        port
	durable     bool // it also runs on quorum queues and clusters
	run         func(ctx context.Context, t *turn) error
}

const bodySize = 256

// loads have one publisher, one consumer and bodies of bodySize, unless they say otherwise.
var loads = []load{
	persistent("window-1", "amqp", "Window 1", bench.Options{Window: 1, Prefetch: 1}),
	persistent("window-10", "amqp", "Window 10", bench.Options{Window: 10, Prefetch: 10}),
	persistent("window-1000", "amqp", "Window 1,000", bench.Options{}),
	persistent("paced", "amqp", "Paced at 5,000/s", bench.Options{Rate: 5000}),
	persistent("pairs-50", "amqp", "50 publishers and 50 consumers, window 1",
		bench.Options{Publishers: 50, Consumers: 50, Window: 1, Prefetch: 1}),
	{"amqp091-go", "amqp", "amqp091-go, window 1,000", amqpPort, true, windowed(1000, amqp091("", ""))},
	{"perftest", "amqp", "PerfTest, window 1,000", amqpPort, true, perfTest},
	persistent("fanout", "amqp", "Fanout to 10 queues", bench.Options{ExchangeType: "fanout", Queues: 10, Consumers: 10}),
	persistent("16k", "amqp", "16 KiB, window 100", bench.Options{Size: 16 << 10, Window: 100}),
	persistent("1m", "amqp", "1 MiB, window 8", bench.Options{Size: 1 << 20, Window: 8}),
	{"tls", "amqp", "TLS, window 1,000", tlsPort, true, generate(tlsPort, bench.Options{Persistent: true})},
	transient("transient", "amqp", "Transient, window 1,000", bench.Options{}),
	transient("rpc", "amqp", "Transient RPC, one call at a time", bench.Options{RPC: true, Window: 1}),

	{"go-amqp", "amqp10", "Durable and accepted", amqpPort, true, windowed(200, goAMQP(true))},
	{"go-amqp-settled", "amqp10", "Transient and pre-settled", amqpPort, false, windowed(200, goAMQP(false))},
	{"paho-qos0", "mqtt", "QoS 0", mqttPort, false, windowed(200, pahoMQTT(0))},
	{"paho-qos1", "mqtt", "QoS 1", mqttPort, false, windowed(200, pahoMQTT(1))},
	{"stomp", "stomp", "Transient, automatic acks", stompPort, false, windowed(200, stomp)},
	{"stream-write", "streams", "Confirmed batches of 500", streamPort, false, streamWrite},
	{"stream-replay", "streams", "Replay from the page cache", streamPort, false, streamReplay},
	{"kafka-write", "kafka", "Produce 250 KB batches, 1 partition", kafkaPort, false, largeBatches.produce},
	{"kafka-write-100", "kafka", "Produce 16 KB batches, 100 partitions", kafkaPort, false, manyBatches.produce},
	{"kafka-write-small", "kafka", "Produce 2 KB batches, 1 partition", kafkaPort, false, smallBatches.produce},
	{"kafka-replay", "kafka", "Replay 250 KB batches, 1 partition", kafkaPort, false, largeBatches.replay},
	{"kafka-replay-100", "kafka", "Replay 16 KB batches, 100 partitions", kafkaPort, false, manyBatches.replay},
	{"kafka-replay-small", "kafka", "Replay 2 KB batches, 1 partition", kafkaPort, false, smallBatches.replay},
	{"kafka-transactions", "kafka", "Transactions of one record", kafkaPort, false, transact},
	{shovelLoad, "shovel", "Publisher, shovel and consumer on one broker", amqpPort, false,
		windowed(1000, amqp091(shovelSource, shovelDestination))},

	persistent("paced-20", "other", "Paced at 20/s", bench.Options{Rate: 20}),
	persistent("paced-200", "other", "Paced at 200/s", bench.Options{Rate: 200}),
	persistent("paced-6000", "other", "Paced at 6,000/s", bench.Options{Rate: 6000}),
	persistent("300kb", "other", "300 kB, window 32", bench.Options{Size: 300_000, Window: 32}),
	persistent("reconnect", "other", "A connection per publish", bench.Options{Reconnect: true, Window: 1}),
	persistent("topic", "other", "10,000 topic bindings",
		bench.Options{ExchangeType: "topic", Queues: 10, Keys: 1000, BindKeys: true}),
	transient("transient-10", "other", "Transient, window 10", bench.Options{Window: 10, Prefetch: 10}),
	{"tls-window-1", "other", "TLS, window 1", tlsPort, true, generate(tlsPort, bench.Options{Persistent: true, Window: 1, Prefetch: 1})},
	{"tls-rpc", "other", "TLS, transient RPC", tlsPort, false, generate(tlsPort, bench.Options{RPC: true, Window: 1})},
	{"rpc-beside-paced", "other", "Transient RPC beside a paced publisher", amqpPort, false, rpcBesidePaced},
	{"fmq1", "other", "FMQ1, window 1,000", firePort, true, generate(firePort, bench.Options{Persistent: true})},

	persistent("20kb", "cluster", "20 KB, window 100", bench.Options{Size: 20_000, Window: 100}),
	persistent("48kb", "cluster", "48 KB, window 200", bench.Options{Size: 48_000, Window: 200}),
	persistent("pairs-40", "cluster", "40 pairs on 40 queues, window 1",
		bench.Options{Publishers: 40, Consumers: 40, Queues: 40, Window: 1}),
	persistent("paced-1000", "cluster", "10 pairs on 10 queues at 1,000/s",
		bench.Options{Publishers: 10, Consumers: 10, Queues: 10, Rate: 1000}),
	persistent("paced-2000", "cluster", "10 pairs on 10 queues at 2,000/s",
		bench.Options{Publishers: 10, Consumers: 10, Queues: 10, Rate: 2000}),
	{"beside-bulk", "cluster", "Confirms at window 1 beside 4 bulk publishers", amqpPort, true, besideBulk},

	transient("queues-1", "spread", "4 pairs on one queue", bench.Options{Publishers: 4, Consumers: 4}),
	transient("queues-100", "spread", "4 pairs on 100 queues", bench.Options{Publishers: 4, Consumers: 4, Queues: 100}),
	transient("queues-10000", "spread", "4 pairs on 10,000 queues", bench.Options{Publishers: 4, Consumers: 4, Queues: 10_000}),
	transient("topic-4", "spread", "4 pairs, 10,000 topic bindings",
		bench.Options{Publishers: 4, Consumers: 4, ExchangeType: "topic", Queues: 4, Keys: 2500, BindKeys: true}),
	transient("pairs-1000", "spread", "1,000 pairs", bench.Options{Publishers: 1000, Consumers: 1000, Queues: 1000}),

	persistent("queues-320", "cores", "32 pairs on 320 queues, window 100",
		bench.Options{Publishers: 32, Consumers: 32, Queues: 320, Window: 100}),
	persistent("pairs-64", "cores", "64 pairs on 64 queues, window 1",
		bench.Options{Publishers: 64, Consumers: 64, Queues: 64, Window: 1, Prefetch: 1}),
}

const shovelLoad, shovelSource, shovelDestination = "shovel", "shovel-source", "shovel-destination"

// findLoads returns the loads with these names or in these groups.
func findLoads(names []string) (found []load, err error) {
	for _, name := range names {
		before := len(found)
		for _, l := range loads {
			if l.name == name || l.group == name {
				found = append(found, l)
			}
		}
		if len(found) == before {
			return nil, fmt.Errorf("unknown load %q; -help lists the loads", name)
		}
	}
	return found, nil
}

func describeLoads() string {
	var text strings.Builder
	text.WriteString("Groups and their loads:\n")
	for _, l := range loads {
		fmt.Fprintf(&text, "  %-8s %-18s %s\n", l.group, l.name, l.title)
	}
	return text.String()
}

func titleOf(name string) string {
	return loads[slices.IndexFunc(loads, func(l load) bool { return l.name == name })].title
}

func persistent(name, group, title string, o bench.Options) load {
	o.Persistent = true
	return load{name, group, title, amqpPort, true, generate(amqpPort, o)}
}

func transient(name, group, title string, o bench.Options) load {
	return load{name, group, title, amqpPort, false, generate(amqpPort, o)}
}

// generate uses the load generator of firemq bench, which verifies every delivery.
// JetStream gets the same load from its own client.
func generate(p port, o bench.Options) func(context.Context, *turn) error {
	return func(ctx context.Context, t *turn) error {
		if t.broker.jetStream {
			return runJetStream(ctx, t, o)
		}
		if t.wholeTurns {
			return runWholeTurn(ctx, t, t.options(p, o))
		}
		report, err := bench.Run(ctx, t.options(p, o))
		if err != nil {
			return err
		}
		t.messages = report.ConsumeRate * report.Measured
		t.setLatency(report.Latency)
		t.confirms = report.ConfirmLatency
		return report.Err()
	}
}

// runWholeTurn measures from the first publish to the last delivery. The cluster of a peer can take
// longer than a turn to deliver a message, and a fixed interval would then charge it for many more
// publishes than deliveries.
func runWholeTurn(ctx context.Context, t *turn, o bench.Options) error {
	if t.broker.cluster && o.Queues > 1 && o.ExchangeType == "" {
		if err := t.broker.prepareSharedQueues(o.Queues); err != nil {
			return err
		}
		o.QueueName = sharedQueueFormat
		o.QueueArguments = nil
		o.Predeclared = true
	}
	o.Patience = patience
	o.Duration += o.Warmup
	o.Warmup = 0
	o.OnEnd = nil
	o.OnDrained = t.end
	report, err := bench.Run(ctx, o)
	if err != nil {
		return err
	}
	t.messages = float64(report.Consumed)
	t.setLatency(report.Latency)
	return report.Err()
}

// options adds the broker and the times of the turn to the options of a load.
func (t *turn) options(p port, o bench.Options) bench.Options {
	scheme := map[port]string{amqpPort: "amqp://", tlsPort: "amqps://", firePort: "fire://"}[p]
	o.URL = scheme + t.broker.address(p)
	o.DeclareAddr = t.broker.nodeAddress(t.broker.leader, p)
	o.Consumers = cmp.Or(o.Consumers, 1)
	o.Warmup, o.Duration = t.warmup, t.turn
	o.OnBegin, o.OnEnd = t.begin, t.end
	if p == tlsPort {
		o.CAFile = t.broker.path(certificateFile)
	}
	if t.broker.quorum {
		o.QueueArguments = map[string]any{"x-queue-type": "quorum"}
	}
	return o
}

func (t *turn) setLatency(l bench.Latency) {
	t.p50 = time.Duration(l.P50 * float64(time.Microsecond))
	t.p99 = time.Duration(l.P99 * float64(time.Microsecond))
}
