package stream

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	client "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/must"
)

// writeAMQP publishes to the streams in turn, with at most 1,000 messages unconfirmed.
func writeAMQP(b *testing.B, g *target, streams []string, count, size int) {
	const window = 1000
	ch := g.channel(b)
	defer ch.Close()
	must.Succeed(b, ch.Confirm(false))
	confirms, body := ch.NotifyPublish(make(chan amqp.Confirmation, window)), make([]byte, size)
	for i := range count + window {
		if i >= window && !(<-confirms).Ack {
			b.Fatal("a message was not confirmed")
		}
		if i < count {
			must.Succeed(b, ch.Publish("", streams[i%len(streams)], false, false, amqp.Publishing{DeliveryMode: 2, Body: body}))
		}
	}
}

func declareStreams(b *testing.B, g *target, n int) (names []string) {
	ch := g.channel(b)
	defer ch.Close()
	for i := range n {
		names = append(names, fmt.Sprint(n, "-", i))
		_, err := ch.QueueDeclare(names[i], true, false, false, false, amqp.Table{"x-queue-type": "stream"})
		must.Succeed(b, err)
	}
	return names
}

// BenchmarkManyStreams compares broker CPU per 256-byte message for one stream and for 1,000. Each
// load has its own broker, so that it pays for its deferred writes. The brokers take turns, and
// each figure is the median of three rounds.
func BenchmarkManyStreams(b *testing.B) {
	const count, size = 250_000, 256
	one, many, bulk := startFireMQ(b, b.TempDir()), startFireMQ(b, b.TempDir()), startFireMQ(b, b.TempDir())
	single, thousand, env := declareStreams(b, one, 1), declareStreams(b, many, 1000), bulk.connect(b)
	must.Succeed(b, env.DeclareStream("s", client.NewStreamOptions().SetMaxLengthBytes(client.ByteCapacity{}.MB(200))))
	loads := []struct {
		unit  string
		g     *target
		count int
		run   func(n int)
		costs []float64
	}{
		{"one-µs/msg", one, count, func(n int) { writeAMQP(b, one, single, n, size) }, nil},
		{"many-µs/msg", many, count, func(n int) { writeAMQP(b, many, thousand, n, size) }, nil},
		{"bulk-µs/msg", bulk, 4 * count, func(n int) { write(b, env, "s", n, size) }, nil},
	}
	for range 3 {
		for i := range loads {
			l := &loads[i]
			before := cpu(b, l.g.pid)
			l.run(l.count)
			l.costs = append(l.costs, (cpu(b, l.g.pid)-before)/float64(l.count))
		}
	}
	for _, l := range loads {
		b.ReportMetric(benchstats.Median(l.costs), l.unit)
	}
	b.ReportMetric(benchstats.Median(loads[1].costs)/benchstats.Median(loads[0].costs), "many/one")
}
