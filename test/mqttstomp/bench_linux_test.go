package mqttstomp

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const crowd = 10_000

var payload = strings.Repeat("x", 256)

// cpu returns the time that all threads of the broker have run, in µs.
func (b *target) cpu() (total float64) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", b.pid))
	for _, name := range threads {
		var ns float64
		text, _ := os.ReadFile(name)
		fmt.Sscan(string(text), &ns)
		total += ns / 1000
	}
	return total
}

func (b *target) residentKiB() (n float64) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.pid))
	_, rest, _ := strings.Cut(string(text), "VmRSS:")
	fmt.Sscan(rest, &n)
	return n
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
