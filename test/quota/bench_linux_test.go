package quota

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// saturate publishes to q without waiting for confirms, until the connections close.
func (r rig) saturate(connections, size int) {
	for range connections {
		_, ch := r.dial("")
		startFlood(func(body []byte) error {
			return ch.Publish("", "q", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
		}, size)
	}
}

func (r rig) cpuTime() time.Duration { return brokertest.Usage(r.t, r.Pid()).CPU }

// BenchmarkRate reports the stored rate over its limit.
func BenchmarkRate(b *testing.B) {
	for _, c := range []struct {
		limit             string
		value, size, unit int
	}{{quota.MaxRate, 100, 1000, 1}, {quota.MaxRate, 10_000, 1000, 1}, {quota.MaxByteRate, 10_000_000, bodySize, bodySize}} {
		for _, connections := range []int{1, 500} {
			b.Run(fmt.Sprintf("%s=%d/connections=%d", c.limit, c.value, connections), func(b *testing.B) {
				r := start(b, 1)
				r.declare("q", nil)
				r.setLimit(c.limit, c.value)
				r.saturate(connections, c.size)
				time.Sleep(3 * time.Second) // the clients fill their socket buffers
				before, begun, cpu := r.usage().Messages, time.Now(), r.cpuTime()
				for b.Loop() {
					time.Sleep(time.Second) // the measured interval
				}
				amount, seconds := (r.usage().Messages-before)*int64(c.unit), time.Since(begun).Seconds()
				b.ReportMetric(float64(amount)/seconds/float64(c.value), "rate/limit")
				b.ReportMetric((r.cpuTime()-cpu).Seconds()/seconds, "cores")
				b.ReportMetric(float64(r.PeakResident(b)>>20), "peak-MiB")
			})
		}
	}
}

// BenchmarkNeighbour reports the p99 of a vhost's confirms beside 20 flooding connections, over its p99
// without them. The two cases alternate.
func BenchmarkNeighbour(b *testing.B) {
	for _, c := range []struct {
		limit string
		value int
	}{{quota.MaxBytes, 50_000_000}, {quota.MaxByteRate, 5_000_000}, {quota.MaxByteRate, -1}} {
		b.Run(fmt.Sprint(c.limit, "=", c.value), func(b *testing.B) {
			r := start(b, 1, "--trash-keep", "0")
			_, ch := r.dial("payments")
			invoice := confirmed(ch, "", "invoices", nil)
			var alone, beside []time.Duration
			for b.Loop() {
				r.API.Call(b, "PUT", "/api/vhosts/%2F", "{}")
				r.declare("q", nil)
				r.setLimit(c.limit, c.value)
				alone = append(alone, latencies(b, invoice)...)
				r.saturate(20, bodySize)
				beside = append(beside, latencies(b, invoice)...)
				r.API.Call(b, "DELETE", "/api/vhosts/%2F", nil)
			}
			b.ReportMetric(benchstats.Milliseconds(benchstats.P99(alone)), "alone-ms")
			b.ReportMetric(benchstats.P99(beside).Seconds()/benchstats.P99(alone).Seconds(), "p99-ratio")
		})
	}
}

func latencies(b *testing.B, publish publisher) (list []time.Duration) {
	time.Sleep(time.Second) // a flood reaches its limit, or the broker frees its messages
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Second); time.Now().Before(end); <-tick.C {
		begun := time.Now()
		must.Succeed(b, publish(make([]byte, 256)))
		list = append(list, time.Since(begun))
	}
	return list
}

// BenchmarkIdleVHosts compares the CPU time of two idle brokers with 10,000 vhosts, with and without limits.
func BenchmarkIdleVHosts(b *testing.B) {
	var brokers []rig
	for _, limits := range []map[string]int{{}, {quota.MaxBytes: limit, quota.MaxRate: 100, quota.MaxBindings: 100}} {
		var vhosts, queues []map[string]any
		for i := range 10_000 {
			vhosts = append(vhosts, map[string]any{"name": fmt.Sprint(i), "limits": limits})
			queues = append(queues, map[string]any{"vhost": fmt.Sprint(i), "name": "q", "durable": true})
		}
		r := start(b, 1)
		r.API.Call(b, "POST", "/api/definitions", map[string]any{"vhosts": vhosts, "queues": queues})
		brokers = append(brokers, r)
	}
	time.Sleep(15 * time.Second) // the brokers save and sample the new definitions
	plain, limited := brokers[0].cpuTime(), brokers[1].cpuTime()
	for b.Loop() {
		time.Sleep(5 * time.Second) // one interval of the statistics
	}
	b.ReportMetric(100*float64(brokers[0].cpuTime()-plain)/float64(b.Elapsed()), "plain-%core")
	b.ReportMetric(100*float64(brokers[1].cpuTime()-limited)/float64(b.Elapsed()), "limited-%core")
}
