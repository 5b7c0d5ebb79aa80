package mqttstomp

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/procstat"
	"github.com/firemq/firemq/mgmt/api"
)

const crowd = 10_000

var payload = strings.Repeat("x", 256)

// cpu returns the time that all threads of the broker have run, in µs.
func (b *target) cpu() (total float64) {
	u, _ := procstat.Read(b.pid())
	return float64(u.CPU.Microseconds())
}

func (b *target) residentKiB() (n float64) {
	u, _ := procstat.Read(b.pid())
	return float64(u.Resident) / 1024
}

// BenchmarkFanout also reports the memory of the idle subscribers.
func BenchmarkFanout(t *testing.B) {
	for _, start := range []func(testing.TB) *target{func(t testing.TB) *target { return fireMQ(t) }, mosquitto} {
		b := start(t)
		t.Run(b.name, func(t *testing.B) {
			pub, before := b.device(t, "pub").subscribe("warm", 1), b.residentKiB()
			subs := make([]*device, crowd)
			for i := range subs {
				subs[i] = b.device(t, fmt.Sprint("device", i)).subscribe("all", 1)
			}
			t.ReportMetric((b.residentKiB()-before)/crowd, "KiB/client")
			const rounds = 30
			cpu, began := b.cpu(), time.Now()
			for range rounds {
				pub.send(message("all", payload, 0))
				for _, sub := range subs {
					equal(t, sub.read(), "all="+payload+" q0")
				}
			}
			t.ReportMetric((b.cpu()-cpu)/rounds/crowd, "µs/delivery")
			t.ReportMetric(float64(time.Since(began).Milliseconds())/rounds, "ms/fanout")
			t.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkListRetained pages through 100,000 retained messages beside a client that publishes
// retained messages one at a time. Quiet and busy periods alternate, and the publisher's figures
// are their ratios. The lister pauses as long as each page takes, which leaves the publisher a core.
func BenchmarkListRetained(t *testing.B) {
	b := fireMQ(t)
	pub := b.device(t, "pub")
	pub.SetDeadline(time.Time{})
	retainMany(pub, "devices", 100_000)
	equal(t, fetch[api.Page[api.RetainedMessage]](t, b, "/api/mqtt/retained/%2F").TotalCount, 100_000)
	before, peak := b.residentKiB(), 0.0
	var pages []time.Duration
	var latencies [2][]time.Duration
	for period := range 20 {
		done := make(chan struct{})
		go func() {
			defer close(done)
			for end := time.Now().Add(time.Second / 2); time.Now().Before(end); {
				start := time.Now()
				pub.deliver(retained("live", "1"))
				latencies[period%2] = append(latencies[period%2], time.Since(start))
			}
		}()
		for busy := period%2 == 1; busy; {
			start := time.Now()
			b.api(t, "GET", fmt.Sprint("/api/mqtt/retained/%2F?page_size=500&page=", 1+len(pages)%200), "")
			pages = append(pages, time.Since(start))
			peak = max(peak, b.residentKiB())
			select {
			case <-done:
				busy = false
			case <-time.After(time.Since(start)):
			}
		}
		<-done
	}
	alone, beside := benchstats.P99(latencies[0]), benchstats.P99(latencies[1])
	t.ReportMetric(benchstats.Milliseconds(benchstats.Median(pages)), "ms/page")
	t.ReportMetric((peak-before)/1024, "MiB-growth")
	t.ReportMetric(float64(len(latencies[1]))/float64(len(latencies[0])), "publish-rate-ratio")
	t.ReportMetric(beside.Seconds()/alone.Seconds(), "publish-p99-ratio")
	t.ReportMetric(benchstats.Milliseconds(beside), "ms-publish-p99")
	t.ReportMetric(0, "ns/op")
}
