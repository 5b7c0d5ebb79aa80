//go:build linux

package federationbench

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const links = 1000

var burst = flag.Int("burst", 100, "messages per link in BenchmarkMemory")

// BenchmarkMemory reports the resident memory of a downstream with many exchange links.
func BenchmarkMemory(b *testing.B) {
	upstream := startFireMQ(b, "upstream")
	downstream := startFireMQ(b, "downstream")
	up := upstream.connect(b)
	defer up.close()
	down := downstream.connect(b)
	defer down.close()
	down.declareQueue("sink", nil)
	for i := range links {
		down.declareExchange(fmt.Sprint("link-", i), "sink")
	}
	before := downstream.residentMiB(b)

	downstream.federate(b, upstream, "exchanges", "link-")
	// A faster poll would add the garbage of its large responses to the result.
	poll := time.Tick(time.Second)
	must.Eventually(b, "all links run", func() bool {
		<-poll
		return downstream.runningLinks(b) == links
	})
	idle := downstream.residentMiB(b)

	// Each burst is consumed before the next, so that queued messages do not count as link memory.
	deliveries, err := down.Consume("sink", "", true, false, false, false, nil)
	must.Succeed(b, err)
	deadline := time.AfterFunc(timeout, down.close)
	defer deadline.Stop()
	for i := range links {
		up.publish(fmt.Sprint("link-", i), "", *burst)
		for range *burst {
			_, ok := <-deliveries
			if !ok {
				b.Fatalf("link %d did not deliver its messages", i)
			}
		}
	}
	used := downstream.residentMiB(b)

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(before, "before-MiB")
	b.ReportMetric(idle, "idle-MiB")
	b.ReportMetric(idle-before, "idle-added-MiB")
	b.ReportMetric(used, "used-MiB")
	b.ReportMetric(used-before, "used-added-MiB")
}

func (n *node) runningLinks(b *testing.B) (count int) {
	var all []struct{ Status string }
	n.api.Get(b, "/api/federation-links", &all)
	for _, link := range all {
		if link.Status == "running" {
			count++
		}
	}
	return count
}

func (n *node) residentMiB(b *testing.B) float64 {
	return float64(brokertest.Usage(b, n.pid).Resident) / (1 << 20)
}
