//go:build linux

package federationbench

import (
	"crypto/rand"
	"flag"
	"math"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

var backlog = flag.Int("backlog", 40_000, "messages per turn of BenchmarkRate")

// turn fills a queue of upstream, drains it with a link that runs in host, and returns the messages
// per second. name is unique, because a broker may still be removing the previous turn's link.
type turn func(b *testing.B, upstream, host *node, name string) float64

// BenchmarkRate compares the links of FireMQ and RabbitMQ. One iteration is a turn of each.
func BenchmarkRate(b *testing.B) {
	fire := startFireMQ(b, "firemq")
	rabbit := startRabbitMQ(b, "rabbit")
	hosts := [2]*node{startFireMQ(b, "host-f"), startRabbitMQ(b, "host-r")}
	b.Run("exchange/from-rabbitmq", func(b *testing.B) { compare(b, exchangeTurn, rabbit, hosts) })
	b.Run("exchange/from-firemq", func(b *testing.B) { compare(b, exchangeTurn, fire, hosts) })
	b.Run("queue/from-rabbitmq", func(b *testing.B) { compare(b, queueTurn, rabbit, hosts) })
	b.Run("queue/from-firemq", func(b *testing.B) { compare(b, queueTurn, fire, hosts) })
	b.Run("limit/rabbitmq", func(b *testing.B) { measureLimit(b, rabbit) })
	b.Run("shovel/same-endpoints", func(b *testing.B) { compare(b, shovelTurn, fire, hosts) })
}

// compare forms a ratio within each round, which removes the drift that both hosts share.
func compare(b *testing.B, run turn, upstream *node, hosts [2]*node) {
	var rates [2][]float64
	var ratios []float64
	for b.Loop() {
		round := len(ratios)
		for _, i := range []int{round % 2, 1 - round%2} {
			rates[i] = append(rates[i], run(b, upstream, hosts[i], rand.Text()[:8]))
		}
		ratios = append(ratios, rates[0][round]/rates[1][round])
	}
	ratio, relativeError := geometricMean(ratios)
	fire, _ := geometricMean(rates[0])
	rabbit, _ := geometricMean(rates[1])
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(fire, "firemq-msg/s")
	b.ReportMetric(rabbit, "rabbitmq-msg/s")
	b.ReportMetric(ratio, "ratio")
	b.ReportMetric(100*relativeError, "±%")
}

// measureLimit reports how fast an upstream delivers a backlog to a consumer that does nothing else.
func measureLimit(b *testing.B, upstream *node) {
	up := upstream.connect(b)
	defer up.close()
	var rates []float64
	for b.Loop() {
		name := rand.Text()[:8]
		up.declareQueue(name, nil)
		up.publish("", name, *backlog)
		rates = append(rates, upstream.consume(b, name, *backlog))
		up.deleteQueue(name)
	}
	rate, relativeError := geometricMean(rates)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(rate, "msg/s")
	b.ReportMetric(100*relativeError, "±%")
}

// geometricMean also returns two standard errors, as a fraction of the mean.
func geometricMean(values []float64) (mean, relativeError float64) {
	n := float64(len(values))
	var squares float64
	for _, v := range values {
		mean += math.Log(v) / n
	}
	for _, v := range values {
		squares += math.Pow(math.Log(v)-mean, 2)
	}
	return math.Exp(mean), math.Expm1(2 * math.Sqrt(squares/(n-1)/n))
}

// exchangeTurn fills the queue that the link will declare, as if the downstream had been offline.
// The link deletes that queue when it stops.
func exchangeTurn(b *testing.B, upstream, host *node, name string) float64 {
	up := upstream.connect(b)
	defer up.close()
	linkQueue := "federation: " + name + " -> " + host.name
	up.declareQueue(linkQueue, amqp.Table{"x-internal-purpose": "federation"})
	up.publish("", linkQueue, *backlog)

	down := host.connect(b)
	defer down.close()
	down.declareQueue(name, nil)
	defer down.deleteQueue(name)
	down.declareExchange(name, name)
	stop := host.federate(b, upstream, "exchanges", name)
	defer stop()
	return down.watch(name, *backlog)
}

// queueTurn includes a consumer, because a queue link moves messages only on demand.
func queueTurn(b *testing.B, upstream, host *node, name string) float64 {
	up := upstream.connect(b)
	defer up.close()
	up.declareQueue(name, nil)
	defer up.deleteQueue(name)
	up.publish("", name, *backlog)

	down := host.connect(b)
	defer down.close()
	down.declareQueue(name, nil)
	defer down.deleteQueue(name)
	stop := host.federate(b, upstream, "queues", name)
	defer stop()
	return host.consume(b, name, *backlog)
}

// shovelTurn has both queues on the upstream, so the host contributes only the link.
func shovelTurn(b *testing.B, upstream, host *node, name string) float64 {
	up := upstream.connect(b)
	defer up.close()
	target := name + "-target"
	for _, queue := range []string{name, target} {
		up.declareQueue(queue, nil)
		defer up.deleteQueue(queue)
	}
	up.publish("", name, *backlog)

	parameter := "/api/parameters/shovel/%2F/" + name
	host.api.Call(b, "PUT", parameter, object{"value": object{
		"src-uri": upstream.amqpURL, "src-queue": name, "dest-uri": upstream.amqpURL, "dest-queue": target,
		"ack-mode": "on-confirm", "src-prefetch-count": prefetch,
	}})
	defer host.api.Call(b, "DELETE", parameter, nil)
	return up.watch(target, *backlog)
}
