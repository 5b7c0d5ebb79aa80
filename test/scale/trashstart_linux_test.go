package scale

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var deletedScale = flag.Float64("deleted-scale", 1, "multiplies the deletions of BenchmarkTrashStart and BenchmarkTrashFailover")

// deletionLoads leave no queue behind.
var deletionLoads = []struct {
	name      string
	deletions int
	run       func(r *bench, deletions int)
}{
	{"large-vhosts", 120, func(r *bench, n int) { r.deleteVHosts(n, 300) }},
	{"small-vhosts", 600, func(r *bench, n int) { r.deleteVHosts(n, 60) }},
	{"reply-queues", 12_000, (*bench).expireReplyQueues},
}

// deleteVHosts creates and deletes vhosts with a number of queues, exchanges and bindings each.
func (r *bench) deleteVHosts(vhosts, objects int) {
	var queues, exchanges, bindings []object
	for i := range objects {
		queue, exchange := fmt.Sprint("queue-", i), fmt.Sprint("exchange-", i)
		queues = append(queues, object{"name": queue, "durable": true})
		exchanges = append(exchanges, object{"name": exchange, "type": "direct", "durable": true})
		bindings = append(bindings, object{"source": exchange, "destination": queue, "destination_type": "queue", "routing_key": "key"})
	}
	for i := range vhosts {
		name := fmt.Sprint("test-", i)
		r.broker.API.Call(r, "PUT", "/api/vhosts/"+name, object{})
		r.broker.API.Call(r, "POST", "/api/definitions/"+name, object{"queues": queues, "exchanges": exchanges, "bindings": bindings})
		r.broker.API.Call(r, "DELETE", "/api/vhosts/"+name, nil)
	}
}

// expireReplyQueues leaves a reply in nine of ten queues.
func (r *bench) expireReplyQueues(count int) {
	conn := r.dial()
	ch := r.channel(conn)
	for i := range count {
		name := fmt.Sprint("reply-", i)
		must.Get(ch.QueueDeclare(name, true, false, false, true, amqp.Table{"x-expires": int32(2000)}))(r)
		if i%10 != 0 {
			must.Succeed(r, ch.Publish("", name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("late")}))
		}
	}
	must.Succeed(r, conn.Close())
	must.Within(r, 20*time.Minute, "the expiry of all queues", func() bool {
		return numberAfter(r.B, "rabbitmq_queues", r.broker.API.Call(r, "GET", "/metrics", nil)) == 0
	})
}

func (r *bench) trashEntries() float64 {
	return numberAfter(r.B, "firemq_trash_entries", r.broker.API.Call(r, "GET", "/metrics", nil))
}

// pairWithoutTrash runs each load with the trash and with --trash-keep 0. For each figure it reports
// both medians, and the median of the ratios.
func pairWithoutTrash(b *testing.B, measure func(b *testing.B, o brokertest.Options, load func(*bench)) figures) {
	for _, load := range deletionLoads {
		b.Run(load.name, func(b *testing.B) {
			run := func(r *bench) { load.run(r, int(float64(load.deletions)**deletedScale)) }
			samples := map[string][]float64{}
			for order := []string{"24h", "0"}; b.Loop(); slices.Reverse(order) {
				results := map[string]figures{}
				for _, keep := range order {
					results[keep] = measure(b, brokertest.Options{Flags: []string{"--trash-keep", keep}}, run)
				}
				for name, value := range results["24h"] {
					samples[name] = append(samples[name], value)
					if off := results["0"][name]; off > 0 {
						samples[name+"-off"] = append(samples[name+"-off"], off)
						samples[name+"-ratio"] = append(samples[name+"-ratio"], value/off)
					}
				}
			}
			reportMedians(b, samples)
		})
	}
}

// recovered adds the figures of a broker that has taken over a number of entries.
func (r *bench) recovered(entries float64, f figures) figures {
	f["entries"] = r.trashEntries()
	if f["entries"] != entries {
		r.Fatalf("the trash has %v of %v entries", f["entries"], entries)
	}
	f["MiB"] = r.memory() / (1 << 20)
	return f
}

func cpuMilliseconds(b *testing.B, broker *brokertest.Broker) float64 {
	return brokertest.Usage(b, broker.Pid()).CPU.Seconds() * 1000
}

// BenchmarkTrashStart measures a start after a clean stop, until the broker serves.
func BenchmarkTrashStart(b *testing.B) {
	pairWithoutTrash(b, func(b *testing.B, o brokertest.Options, load func(*bench)) figures {
		o.Data = b.TempDir()
		defer os.RemoveAll(o.Data)
		r := &bench{B: b, broker: brokertest.Start(b, o)}
		defer r.broker.Kill()
		load(r)
		loaded := r.memory()
		entries := r.trashEntries()
		r.broker.Stop(b)
		took := seconds(func() { r.broker.Start(b) })
		return r.recovered(entries, figures{"ms": took * 1000, "CPU-ms": cpuMilliseconds(b, r.broker), "MiB-before": loaded / (1 << 20)})
	})
}

// BenchmarkTrashFailover measures the new leader from the kill of the old one until it serves. Wall
// time would mostly show the random election timeout.
func BenchmarkTrashFailover(b *testing.B) {
	pairWithoutTrash(b, func(b *testing.B, o brokertest.Options, load func(*bench)) figures {
		nodes := brokertest.StartCluster(b, o)
		for _, n := range nodes {
			defer os.RemoveAll(n.Options.Data)
			defer n.Kill()
		}
		r := &bench{B: b, broker: nodes.Leader(b)}
		load(r)
		loaded := r.memory() // meanwhile the leader saves the definitions, and the followers read them
		entries := r.trashEntries()
		followers := nodes.Followers(b)
		var logged [2]int
		var cpu [2]float64
		for i, n := range followers {
			logged[i] = len(n.Output())
			cpu[i] = cpuMilliseconds(b, n)
		}
		nodes.Leader(b).Kill()
		var leader int
		must.Eventually(b, "a new leader", func() bool {
			leader = 1 - leader
			return strings.Contains(followers[leader].Output()[logged[leader]:], "serving as cluster leader")
		})
		r.broker = followers[leader]
		return r.recovered(entries, figures{"CPU-ms": cpuMilliseconds(b, r.broker) - cpu[leader], "MiB-before": loaded / (1 << 20)})
	})
}
