//go:build linux

package cluster

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var baseline = flag.String("baseline", "", "binary of an earlier release, for BenchmarkForwarding")

func (n *node) residentKiB() (kib float64) {
	return float64(brokertest.Usage(n.c.t, n.process.Pid()).Anonymous) / 1024
}

// cpuSeconds returns the user and system time of all nodes.
func (c *cluster) cpuSeconds() (sum float64) {
	for _, n := range c.nodes {
		sum += processSeconds(c.t, n.process.Pid())
	}
	return sum
}

func processSeconds(t testing.TB, pid int) float64 {
	return brokertest.Usage(t, pid).CPU.Seconds()
}

// idleCost returns the resident KiB that an idle connection to entry adds there and on the leader.
func idleCost(b *testing.B, entry, leader *node) (onEntry, onLeader float64) {
	const connections = 3000
	onEntry, onLeader = entry.residentKiB(), leader.residentKiB()
	for range connections {
		conn, err := amqp.Dial(entry.url())
		must.Succeed(b, err)
		b.Cleanup(func() { conn.Close() })
	}
	return (entry.residentKiB() - onEntry) / connections, (leader.residentKiB() - onLeader) / connections
}

// BenchmarkForwarding measures clients of a follower. With -baseline it also reports each figure as
// a ratio to that binary's.
func BenchmarkForwarding(b *testing.B) {
	measure := func(binary string) map[string]float64 {
		c := newCluster(b)
		for _, n := range c.nodes {
			n.binary = binary
		}
		nodes, figures := c.start().healthy(), map[string]float64{}
		figures["entry-KiB"], figures["leader-KiB"] = idleCost(b, nodes[1], nodes[0])
		loads := map[string][]string{
			"small": {"--count=300000", "--size=256"},
			"large": {"--count=3000", "--size=65536"},
			"many":  {"--count=150000", "--size=256", "--publishers=50", "--consumers=50"},
		}
		// The loads share a cluster, so both binaries must run them in the same order.
		for _, name := range slices.Sorted(maps.Keys(loads)) {
			args := loads[name]
			start, cpu := time.Now(), c.cpuSeconds()
			if r := brokertest.Run(b, "", nil, append([]string{"bench", "--quiet", "--url", nodes[2].url()}, args...)...); r.Code != 0 {
				b.Fatalf("firemq bench: %+v", r)
			}
			figures[name+"-s"], figures[name+"-cpu-s"] = time.Since(start).Seconds(), c.cpuSeconds()-cpu
		}
		for _, n := range nodes {
			n.kill()
		}
		return figures
	}
	current := measure(brokertest.Binary(b))
	for unit, value := range current {
		b.ReportMetric(value, unit)
	}
	if *baseline == "" {
		return
	}
	for unit, value := range measure(*baseline) {
		b.ReportMetric(current[unit]/value, unit+"/baseline")
	}
}

func TestStalledForwardedClientDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	c := newCluster(t).start()
	follower := c.healthy()[1]
	stalled, other := follower.connect(), follower.connect()
	_, err := other.QueueDeclare("q", true, false, false, false, nil)
	must.Succeed(t, err)
	blocked := stalled.conn.NotifyBlocked(make(chan amqp.Blocking, 2))
	leader := c.healthy()[0]
	alarm := func(on bool) {
		if got := leader.api("PUT", "/nodes/firemq@"+leader.name+"/limits", fmt.Sprintf(`{"memory_alarm":%t}`, on), nil); got != 204 {
			t.Fatalf("alarm: status %d", got)
		}
	}
	alarm(true)
	published := make(chan error, 1)
	go func() { published <- publish(stalled.Channel, "q", make([]byte, 15<<20)) }()
	must.Receive(t, blocked)
	for range 100 {
		other.isOpen()
	}
	alarm(false)
	must.Succeed(t, must.Receive(t, published))
}
